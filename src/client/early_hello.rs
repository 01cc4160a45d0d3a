//! Says `hello` to a distant node in the websocket's upgrade request, which saves a round trip.
//!
//! Requests still wait for the reply to `hello`, so no write is sent before its session is known.

use std::sync::OnceLock;
use std::time::Duration;

use quorate_protocol::client::Config;
use tokio_tungstenite::tungstenite::http::header::AUTHORIZATION;
use tokio_tungstenite::tungstenite::http::{HeaderMap, HeaderValue};

const HEADER: &str = "quorate-hello";
/// A node is distant if connecting to it, before the upgrade, takes longer than this.
const DISTANT: Duration = Duration::from_millis(3);
/// How long the other connections wait for the one with the `hello`, in addition to two round
/// trips.
const HEAD_START: Duration = Duration::from_millis(200);

/// The first `hello` of a client. Of the connections that race, at most one carries it, because
/// each would open a session.
#[derive(Debug)]
pub(crate) struct EarlyHello {
    headers: HeaderMap,
    /// Whether the first connection to reach its node has sent the headers.
    is_sent: OnceLock<bool>,
}

impl EarlyHello {
    /// Returns `None` if headers cannot express the client's `hello`.
    pub(crate) fn new(config: &Config) -> Option<Self> {
        if config.resume.is_some() {
            return None;
        }
        let mut headers = HeaderMap::new();
        let mut words = vec![if config.sessionless { "sessionless" } else { "session" }];
        if config.relay.is_some() && !config.pinned {
            words.push("relay");
        }
        if let Some(token) = &config.token {
            if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                return None;
            }
            let mut value = HeaderValue::from_str(&format!("Bearer {token}")).ok()?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
            words.push("token");
        }
        headers.insert(HEADER, words.join(", ").parse().ok()?);
        Some(Self { headers, is_sent: OnceLock::new() })
    }

    /// The extra headers for a connection that took `dialing` to reach its node.
    pub(crate) async fn headers(&self, dialing: Duration) -> HeaderMap {
        let is_distant = dialing > DISTANT;
        if self.is_sent.set(is_distant).is_ok() && is_distant {
            return self.headers.clone();
        }
        if self.is_sent.get() == Some(&true) {
            // Let the connection with the session win the race, unless its node hangs.
            tokio::time::sleep(dialing * 2 + HEAD_START).await;
        }
        HeaderMap::new()
    }

    /// Whether the node's response says that it will answer the `hello`.
    pub(crate) fn is_accepted(response: &HeaderMap) -> bool {
        response.get(HEADER).is_some_and(|value| value == "accepted")
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::client::Resume;
    use quorate_protocol::wire::client::Relay;

    use super::*;

    #[tokio::test]
    async fn only_the_first_connection_of_a_race_opens_a_session() {
        let token = Some("qt_a".to_owned());
        let config = Config { token, relay: Some(Relay::Near), ..Config::default() };
        let hello = EarlyHello::new(&config).expect("headers");
        let first = hello.headers(DISTANT * 2).await;
        assert_eq!(first[HEADER], "session, relay, token");
        assert_eq!(first[AUTHORIZATION], "Bearer qt_a");
        assert!(hello.headers(DISTANT * 2).await.is_empty());
        assert!(!format!("{hello:?}").contains("qt_a"));
    }

    #[tokio::test]
    async fn no_session_is_opened_far_away_once_a_near_node_is_reached() {
        let hello = EarlyHello::new(&Config::default()).expect("headers");
        assert!(hello.headers(Duration::ZERO).await.is_empty());
        assert!(hello.headers(DISTANT * 2).await.is_empty());
    }

    #[test]
    fn a_resumed_session_and_an_unusual_token_use_the_ordinary_hello() {
        let resume = Some(Resume { session: 7, next_id: 1 });
        assert!(EarlyHello::new(&Config { resume, ..Config::default() }).is_none());
        let token = Some(" two words".to_owned());
        assert!(EarlyHello::new(&Config { token, ..Config::default() }).is_none());
    }
}
