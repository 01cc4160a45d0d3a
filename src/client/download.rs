//! Downloads a backup from one node and verifies it. The `quorate` command shares this.
//!
//! Backups travel over HTTP, not the session, and their decoder blocks. So all of this blocks, and
//! must run outside any runtime.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use quorate_net::https;
use quorate_net::tls::{self, Security};
use quorate_protocol::wire::client::Consistency;
use ureq::Body;
use ureq::config::{AutoHeaderValue, Config};
use ureq::http::Response;

use crate::http::refusal::{message_of, of_status};

/// The bytes of a backup, as they arrive.
pub type Download = Box<dyn Read + Send>;

/// How to ask nodes for a backup.
pub struct Request {
    /// The TLS settings.
    pub security: Security,
    /// The access token.
    pub token: Option<String>,
    /// The time limit of each step, since a whole download can take arbitrarily long.
    pub patience: Duration,
    /// With `Stale` the node sends its own state, which needs no quorum.
    pub consistency: Consistency,
}

/// Why a backup was not copied.
#[derive(Debug)]
pub enum NotCopied {
    /// The input is damaged or incomplete.
    Damaged(String),
    /// An operation on a local file failed.
    File(io::Error),
}

impl From<io::Error> for NotCopied {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

impl Request {
    /// Asks the node at `address`, and returns the bytes of its backup.
    ///
    /// # Errors
    /// If the node refuses, or does not answer.
    pub fn send(&self, address: &str) -> Result<Download, ureq::Error> {
        let is_stale = self.consistency == Consistency::Stale;
        self.send_query(address, if is_stale { "?consistency=stale" } else { "" })
    }

    /// Like [`send`](Self::send), with this query in place of the consistency.
    ///
    /// # Errors
    /// If the node refuses, or does not answer.
    pub fn send_query(&self, address: &str, query: &str) -> Result<Download, ureq::Error> {
        let (head, mut body) = self.get(&format!("{address}/v1/backup{query}"))?.into_parts();
        match head.status.as_u16() {
            200 => Ok(Box::new(body.into_reader())),
            status => Err(of_status(status, message_of(&mut body))),
        }
    }

    /// Requests a URL that has no scheme yet.
    fn get(&self, target: &str) -> Result<Response<Body>, ureq::Error> {
        let call = |scheme, keyring| {
            let mut request =
                https::agent(self.config(), keyring).get(format!("{scheme}://{target}"));
            if let Some(token) = &self.token {
                request = request.header("authorization", format!("Bearer {token}"));
            }
            request.call()
        };
        let Security::Tls { keyring, or_clear } = &self.security else { return call("http", None) };
        match call("https", Some(Arc::clone(keyring))) {
            Err(ureq::Error::Io(error)) if *or_clear && tls::speaks_no_tls(&error) => {
                call("http", None)
            }
            answer => answer,
        }
    }

    /// A proxy from the environment would see all data, and a redirect may lead to another cluster.
    fn config(&self) -> Config {
        let patience = Some(self.patience);
        Config::builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(AutoHeaderValue::None)
            .timeout_resolve(patience)
            .timeout_connect(patience)
            .timeout_send_request(patience)
            .timeout_recv_response(patience)
            .timeout_per_read(patience)
            .build()
    }
}

/// Copies the bytes of a backup while `verify` reads them.
///
/// # Errors
/// If `verify` fails, or the copy cannot be written.
pub fn copy_while<T>(
    from: impl Read,
    mut to: impl Write,
    verify: impl FnOnce(&mut dyn FnMut(&mut [u8]) -> Result<(), String>) -> Result<T, String>,
) -> Result<T, NotCopied> {
    let mut read = exact_reader(from);
    let mut written = Ok(());
    let verified = verify(&mut |buffer: &mut [u8]| {
        read(buffer)?;
        written = to.write_all(buffer);
        written.as_ref().copied().map_err(ToString::to_string)
    });
    written?;
    verified.map_err(NotCopied::Damaged)
}

/// Adapts a reader to the callback that the backup decoder reads from.
pub fn exact_reader(mut from: impl Read) -> impl FnMut(&mut [u8]) -> Result<(), String> {
    move |buffer| {
        from.read_exact(buffer).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => "it is cut short".to_owned(),
            _ => error.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    use super::*;

    const BEGUN: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";

    /// Asks a node that sends `answer`, and then stays silent until the client leaves.
    fn ask(answer: &'static str, patience: Duration) -> Result<Download, ureq::Error> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        std::thread::spawn(move || {
            let (stream, _) = listener.accept()?;
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.find(String::is_empty);
            (&stream).write_all(answer.as_bytes()).map(|()| lines.count())
        });
        let consistency = Consistency::Linearizable;
        Request { security: Security::Clear, token: None, patience, consistency }.send(&address)
    }

    #[test]
    fn a_redirect_is_a_refusal_with_the_nodes_reason() {
        let answer = "HTTP/1.1 307 Temporary Redirect\r\nLocation: /elsewhere\r\n\
                      Content-Length: 16\r\n\r\n{\"message\":\"no\"}";
        let refusal = ask(answer, Duration::from_secs(60)).err().expect("it is not followed");
        assert_eq!(crate::http::refusal::plain(&refusal), "no (HTTP 307)");
    }

    #[test]
    fn a_node_that_falls_silent_ends_the_download() {
        let patience = Duration::from_millis(200);
        let silence = ask("", patience).err();
        assert_matches!(silence, Some(ureq::Error::Timeout(_)));
        // On a busy machine, even the headers may come too late.
        let body = std::iter::repeat_with(|| ask(BEGUN, patience)).take(100).find_map(Result::ok);
        let error = io::read_to_string(body.expect("the headers")).expect_err("it has no end");
        assert!(error.to_string().contains("timeout"), "{error}");
    }
}
