//! Executes requests through the leader, for browsers and for clients that ask for it. Others are
//! redirected. A browser would follow a redirect to another node without its token and with
//! `Origin: null`, which is refused.

use actix_http::RequestHead;
use actix_web::http::header::{HeaderName, ORIGIN};
use bytes::BytesMut;
use quorate_actors::forward::Call;
use quorate_actors::messages::reply::Outcome;
use quorate_core::kv::Command;
use quorate_core::levels::V0_3;
use quorate_core::wire::client::Failure;

use super::params::bad_request;
use super::{Permit, Web};
use crate::browsers::is_browser;

/// The header by which a client asks not to be redirected.
static RELAY: HeaderName = HeaderName::from_static("quorate-relay");

pub(super) fn check_header(request: &RequestHead) -> Result<(), Failure> {
    if request.headers().get_all(&RELAY).all(|value| value == "always") {
        return Ok(());
    }
    Err(bad_request("`Quorate-Relay` must be `always`, or be left out"))
}

impl Web {
    /// Whether this node answers the request in the leader's place.
    pub(super) fn should_forward(&self, request: &RequestHead) -> bool {
        let headers = request.headers();
        (headers.contains_key(&RELAY) || headers.contains_key(ORIGIN) || is_browser(headers))
            && !self.shared.view.leads()
            && !self.has_old_leader()
    }

    /// Whether the leader is known to be of a version that accepts no forwarded requests.
    fn has_old_leader(&self) -> bool {
        let view = &self.shared.view;
        let status = view.raft();
        let levels = view.levels.rows(&status.membership);
        let leader = levels.iter().find(|row| Some(row.id) == status.leader);
        leader.is_some_and(|row| row.level < V0_3)
    }

    pub(super) async fn forward(
        &self,
        permit: &Permit<'_>,
        command: Command,
    ) -> Result<Outcome, Failure> {
        let token = permit.token();
        let call = match command {
            Command::Write { session: 0, op, .. } => Call::Write { token, op },
            Command::Write { session, id, acked, op, .. } => {
                Call::SessionWrite { token, session, id, acked, op }
            }
            other => {
                let mut encoded = BytesMut::new();
                other.encode_by(token, &mut encoded);
                return self.shared.relay(encoded.freeze()).await;
            }
        };
        Ok(self.shared.execute(call).await)
    }
}
