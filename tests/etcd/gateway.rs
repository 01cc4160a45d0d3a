//! A blocking client of the JSON gateway.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_harness::wait_until;
use serde_json::Value;
use ureq::Agent;
use ureq::http::Request;

pub(crate) fn b64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// A node's address, and the headers to send to it.
#[derive(Clone)]
pub(crate) struct Gateway {
    address: String,
    headers: Vec<(String, String)>,
}

impl Gateway {
    pub(crate) fn at(address: &str) -> Self {
        Self { address: address.to_owned(), headers: Vec::new() }
    }

    /// A client that also sends this header.
    pub(crate) fn with(&self, name: &str, value: &str) -> Self {
        let mut gateway = self.clone();
        gateway.headers.push((name.to_owned(), value.to_owned()));
        gateway
    }

    /// Makes the call at a path below `/v3`. Returns the status and the body.
    pub(crate) fn post(&self, path: &str, request: &Value) -> (u16, Value) {
        self.send("POST", &format!("/v3{path}"), &request.to_string()).unwrap()
    }

    /// Makes a call that must succeed.
    #[track_caller]
    pub(crate) fn ok(&self, path: &str, request: &Value) -> Value {
        let (status, response) = self.post(path, request);
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    pub(crate) fn get(&self, path: &str) -> (u16, Value) {
        self.send("GET", path, "").unwrap()
    }

    pub(crate) fn wait_until_healthy(&self) {
        wait_until("a healthy node", || matches!(self.send("GET", "/health", ""), Ok((200, _))));
    }

    /// Sends any request on a new connection. A body that is not JSON is returned as a string.
    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<(u16, Value), ureq::Error> {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .timeout_global(Some(Duration::from_secs(30)));
        let agent = Agent::from(config.build());
        let mut request =
            Request::builder().method(method).uri(format!("http://{}{path}", self.address));
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let mut response = match body {
            "" => agent.run(request.body(())?)?,
            body => agent.run(request.body(body)?)?,
        };
        let text = response.body_mut().with_config().read_to_string()?;
        let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
        Ok((response.status().as_u16(), body))
    }
}
