//! Reads commands from standard input and from the web UI. The nodes forward the page's commands
//! over a socket in the playground's folder, unless the page is connected to `websocket`.

use std::io::BufRead;
use std::path::Path;
use std::sync::Arc;

use quorate_server::ui::{PROOF, PlaygroundReply, SOCKET};
use quorate_sync::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

use super::active_faults::Faults;
use super::checker::Checker;
use super::commands::{Action, parse};
use crate::Error;

/// The page's request for the URL of the playground's own websocket.
const REMOTE: &str = "remote";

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

/// What a page can see and do.
#[derive(Clone)]
pub(super) struct Controls {
    pub(super) checker: Arc<Checker>,
    pub(super) faults: Arc<Mutex<Faults>>,
    pub(super) sender: Sender,
}

impl Controls {
    /// The results of the checks, and the faults that are in effect.
    pub(super) fn state(&self) -> Value {
        let mut state = self.checker.to_json();
        state["faults"] = json!(*self.faults.lock());
        state
    }

    /// Executes one command.
    pub(super) async fn execute(&self, line: &str) -> PlaygroundReply {
        let action = match parse(line) {
            Ok(Some(action)) => action,
            Ok(None) => return PlaygroundReply::new(String::new(), true),
            Err(why) => return PlaygroundReply::new(why, false),
        };
        let (reply, answer) = oneshot::channel();
        let _ = self.sender.send(Request { action: Ok(action), reply: Some(reply) });
        // If the playground ends first, the reply is dropped. That is a success only for `quit`.
        let said = "the playground is stopping".to_owned();
        answer.await.unwrap_or(PlaygroundReply::new(said, action == Action::Quit))
    }
}

/// Accepts the page's commands through the nodes. On request, sends the page the `url` of the
/// playground's own websocket.
pub(super) fn listen_to_pages(folder: &Path, controls: Controls, url: String) -> Result<(), Error> {
    let path = folder.join(SOCKET);
    let listener = UnixListener::bind(&path)
        .map_err(|error| Error::file(&path.display().to_string(), &error))?;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(answer(socket, controls.clone(), url.clone()));
        }
    });
    Ok(())
}

async fn answer(socket: UnixStream, controls: Controls, remote_url: String) {
    let mut socket = BufReader::new(socket);
    let mut line = String::new();
    if socket.read_line(&mut line).await.is_err() {
        return;
    }
    let answer = match line.trim() {
        PROOF => PlaygroundReply {
            said: controls.checker.line(),
            ok: controls.checker.holds(),
            state: Some(controls.state()),
        },
        REMOTE => PlaygroundReply::new(remote_url, true),
        command => controls.execute(command).await,
    };
    // The command may have killed the node that sent it.
    let _ = socket.write_all(json!(answer).to_string().as_bytes()).await;
}
