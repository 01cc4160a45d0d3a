//! Forwards commands from the page to the `quorate playground` process that started this node.

use std::path::PathBuf;
use std::time::Duration;

use quorate_protocol::wire::client::{ErrorCode, Failure};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// The socket's name in the playground's folder.
pub const SOCKET: &str = "words";
/// The request for the counts of lost writes, doubled writes and stale reads.
pub const PROOF: &str = "proof";
/// How long to wait for the playground's reply.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The playground's reply to a command or to [`PROOF`], sent as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PlaygroundReply {
    /// The text to show to the user.
    pub said: String,
    /// Whether the command succeeded. For [`PROOF`], whether nothing was lost, doubled or stale.
    pub ok: bool,
    /// The results of the checks as numbers, and the faults that are in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<serde_json::Value>,
}

impl PlaygroundReply {
    /// A reply without the playground's state.
    #[must_use]
    pub fn new(said: String, ok: bool) -> Self {
        Self { said, ok, state: None }
    }
}

/// A playground, identified by its folder.
#[derive(Clone, Debug)]
pub struct Playground(pub PathBuf);

impl Playground {
    /// Sends one command and returns the reply.
    pub(crate) async fn send(&self, line: &str) -> Result<PlaygroundReply, Failure> {
        let said = async {
            let mut socket = UnixStream::connect(self.0.join(SOCKET)).await?;
            // Only the first line is sent: a request is one command.
            let line = line.lines().next().unwrap_or_default();
            socket.write_all(format!("{line}\n").as_bytes()).await?;
            let mut answer = String::new();
            socket.read_to_string(&mut answer).await?;
            std::io::Result::Ok(serde_json::from_str(&answer)?)
        };
        let said = timeout(TIMEOUT, said).await.unwrap_or_else(|late| Err(late.into()));
        said.map_err(|error| {
            let text = format!("the playground does not answer: {error}");
            Failure::new(ErrorCode::Timeout, text)
        })
    }
}
