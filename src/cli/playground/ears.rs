//! Who says what is to happen: whoever types, and whoever uses the page. The nodes hand on what is said there,
//! over a socket in the playground's folder.

use std::io::BufRead;
use std::path::Path;
use std::sync::Arc;

use quorate_actors::ui::{PROOF, SOCKET};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

use super::proof::Proof;
use super::words::{Deed, parse};
use crate::cli::output::Failed;

/// Something that was said.
pub(super) struct Said {
    /// What it means, or why it means nothing.
    pub(super) deed: Result<Deed, String>,
    /// Who is told what came of it, beside the terminal.
    pub(super) reply: Option<oneshot::Sender<String>>,
}

pub(super) type Sender = mpsc::UnboundedSender<Said>;

/// Listens to what is typed, on a thread of its own: nothing can end a read of a terminal. Where something was
/// said, its end ends the playground.
pub(super) fn listen_to_keys(sender: Sender) {
    std::thread::spawn(move || {
        let mut heard = false;
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if let Some(deed) = parse(&line).transpose() {
                heard = true;
                if sender.send(Said { deed, reply: None }).is_err() {
                    return;
                }
            }
        }
        if heard {
            let _ = sender.send(Said { deed: Ok(Deed::Quit), reply: None });
        }
    });
}

/// Listens to the nodes' pages.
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
    let told = match parse(&line) {
        _ if line.trim() == PROOF => proof.line(),
        Ok(None) => String::new(),
        Err(why) => why,
        Ok(Some(deed)) => {
            let (reply, told) = oneshot::channel();
            let _ = sender.send(Said { deed: Ok(deed), reply: Some(reply) });
            told.await.unwrap_or_default()
        }
    };
    // Whoever asked may have gone.
    let _ = socket.write_all(told.as_bytes()).await;
}
