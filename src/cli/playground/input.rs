//! Reads commands from standard input and from the web UI. The nodes forward the page's commands
//! over a socket in the playground's folder.

use std::io::BufRead;
use std::path::Path;
use std::sync::Arc;

use quorate_actors::ui::{PROOF, PlaygroundReply, SOCKET};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

use super::proof::Proof;
use super::words::{Action, parse};
use crate::cli::output::Failed;

/// A command from the user.
pub(super) struct Request {
    /// The parsed action, or the parse error.
    pub(super) action: Result<Action, String>,
    /// Receives the result if the command came from the page.
    pub(super) reply: Option<oneshot::Sender<PlaygroundReply>>,
}

pub(super) type Sender = mpsc::UnboundedSender<Request>;

/// Reads standard input on a separate thread, because a terminal read cannot be cancelled. The end
/// of the input quits the playground if at least one command was read.
pub(super) fn listen_to_stdin(sender: Sender) {
    std::thread::spawn(move || {
        let mut heard = false;
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if let Some(action) = parse(&line).transpose() {
                heard = true;
                if sender.send(Request { action, reply: None }).is_err() {
                    return;
                }
            }
        }
        if heard {
            let _ = sender.send(Request { action: Ok(Action::Quit), reply: None });
        }
    });
}

/// Accepts the commands that nodes forward from the page.
pub(super) fn listen_to_pages(
    folder: &Path,
    proof: &Arc<Proof>,
    sender: Sender,
) -> Result<(), Failed> {
    let path = folder.join(SOCKET);
    let listener = UnixListener::bind(&path)
        .map_err(|error| Failed::file(&path.display().to_string(), &error))?;
    let proof = Arc::clone(proof);
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(answer(socket, Arc::clone(&proof), sender.clone()));
        }
    });
    Ok(())
}

async fn answer(socket: UnixStream, proof: Arc<Proof>, sender: Sender) {
    let mut socket = BufReader::new(socket);
    let mut line = String::new();
    if socket.read_line(&mut line).await.is_err() {
        return;
    }
    let answer = match parse(&line) {
        _ if line.trim() == PROOF => PlaygroundReply { said: proof.line(), ok: proof.holds() },
        Ok(None) => PlaygroundReply { said: String::new(), ok: true },
        Err(why) => PlaygroundReply { said: why, ok: false },
        Ok(Some(action)) => {
            let (reply, answer) = oneshot::channel();
            let _ = sender.send(Request { action: Ok(action), reply: Some(reply) });
            // The reply is dropped if the playground ends first, which only `quit` intends.
            let said = "the playground is stopping".to_owned();
            answer.await.unwrap_or(PlaygroundReply { said, ok: action == Action::Quit })
        }
    };
    // The command may have killed the node that sent it.
    let _ = socket.write_all(serde_json::json!(answer).to_string().as_bytes()).await;
}
