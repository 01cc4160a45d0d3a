//! The HTTP API.

use quorate_harness::json::Gateway;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use serde_json::Value;

use crate::protocols::gateway::client::{Answer, MAX_AGE_MS, Own, Protocol, Request, Target};
use crate::protocols::gateway::native::refusal;

pub(crate) struct Http(pub(crate) Own);

/// A request's method, what follows the key in its URL, and the size of its body.
fn parts(request: Request) -> Result<(&'static str, String, usize), &'static str> {
    Ok(match request {
        Request::Read => ("GET", String::new(), 0),
        Request::StaleRead => ("GET", "?consistency=stale".to_owned(), 0),
        Request::RecentRead => ("GET", format!("?consistency=stale&max_age_ms={MAX_AGE_MS}"), 0),
        Request::Put(bytes) => ("PUT", String::new(), bytes),
        Request::PutLongerKey => ("PUT", "x".to_owned(), 1),
        Request::Delete => ("DELETE", String::new(), 0),
        Request::Operate => ("POST", String::new(), 0),
        Request::ReadInTransaction
        | Request::PutInTransaction(_)
        | Request::DeleteInTransaction => {
            return Err("HTTP has no transactions");
        }
        Request::DeleteRange => return Err("HTTP deletes single keys"),
        Request::RenewLease | Request::RevokeLease => return Err("HTTP only grants leases"),
        Request::Watch | Request::NextEvent => return Err("HTTP has no watches"),
    })
}

impl Protocol for Http {
    fn lacks(&self, request: Request) -> Option<&'static str> {
        parts(request).err()
    }

    fn send(&mut self, to: &Target, request: Request) -> Answer {
        let mut node = Gateway::at(&to.address);
        if let Some(token) = &to.token {
            node = node.with("Authorization", &format!("Bearer {token}"));
        }
        let (method, rest, bytes) = parts(request).unwrap();
        let path = format!("/v1/kv/{}{rest}", self.0.key);
        let (status, body) = match request {
            Request::Operate => node.send(method, "/ui/operate", r#"{"promote": 1}"#).unwrap(),
            _ => node.send(method, &path, &"v".repeat(bytes)).unwrap(),
        };
        match (status, body["code"].as_str().and_then(ErrorCode::parse), &body) {
            (200, _, Value::String(value)) => Answer::of_value(value.as_bytes()),
            (200, ..) => Answer::Done,
            // Without a session, a write is not safe to send again.
            (504, ..) | (_, None, _) => Answer::Other(format!("{status} {body}")),
            (_, Some(code), _) => refusal(&Failure::new(code, body["message"].to_string())),
        }
    }
}
