//! The way to the playground that a node is a part of: what somebody does on a page is done there.

use std::path::PathBuf;
use std::time::Duration;

use quorate_core::wire::client::{ErrorCode, Failure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// The socket's name in the playground's folder.
pub const SOCKET: &str = "words";
/// The word that asks for the line that is always true.
pub const PROOF: &str = "proof";
/// Whatever is asked for has begun by then.
const PATIENCE: Duration = Duration::from_secs(20);

/// A playground, by its folder.
#[derive(Clone, Debug)]
pub struct Stage(pub PathBuf);

impl Stage {
    /// Says a line, and hears what came of it.
    pub(crate) async fn say(&self, line: &str) -> Result<String, Failure> {
        let said = async {
            let mut socket = UnixStream::connect(self.0.join(SOCKET)).await?;
            // One line is one thing to do.
            let line = line.lines().next().unwrap_or_default();
            socket.write_all(format!("{line}\n").as_bytes()).await?;
            let mut answer = String::new();
            socket.read_to_string(&mut answer).await?;
            std::io::Result::Ok(answer)
        };
        let said = timeout(PATIENCE, said).await.unwrap_or_else(|late| Err(late.into()));
        said.map_err(|error| {
            let text = format!("the playground does not answer: {error}");
            Failure::new(ErrorCode::Timeout, text)
        })
    }
}
