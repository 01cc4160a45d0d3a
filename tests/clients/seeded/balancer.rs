//! A load balancer, which is the only address that its client is given.

use std::sync::Arc;

use quorate_sync::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

const REFUSAL: &[u8] = b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n";

/// Forwards connections to the nodes in turn. It has its own thread, because the test's may block.
pub(super) struct Balancer {
    pub(super) address: String,
    state: Arc<Mutex<State>>,
    /// Ends the thread when it is dropped.
    _stop: oneshot::Sender<()>,
}

#[derive(Default)]
struct State {
    /// The first gets the next connection.
    nodes: Vec<String>,
    /// How many of the next connections are refused.
    refusals: u64,
    connections: Vec<AbortHandle>,
}

impl Balancer {
    pub(super) fn start(nodes: Vec<String>) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(Mutex::new(State { nodes, ..State::default() }));
        let (stop, stopped) = oneshot::channel();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || serve(listener, &shared, stopped));
        Self { address, state, _stop: stop }
    }

    /// Changes which nodes get new connections, as a health check does.
    pub(super) fn set_nodes(&self, nodes: Vec<String>) {
        self.state.lock().nodes = nodes;
    }

    /// Refuses the next `count` connections, as a balancer does while it still picks a dead node.
    pub(super) fn refuse(&self, count: u64) {
        self.state.lock().refusals = count;
    }

    /// The open connections. Aborting one closes it.
    pub(super) fn connections(&self) -> Vec<AbortHandle> {
        let mut state = self.state.lock();
        state.connections.retain(|connection| !connection.is_finished());
        state.connections.clone()
    }
}

impl State {
    fn accept(&mut self, client: TcpStream) {
        if self.refusals > 0 {
            self.refusals -= 1;
            tokio::spawn(refuse(client));
            return;
        }
        self.connections.push(tokio::spawn(forward(client, self.nodes[0].clone())).abort_handle());
        self.nodes.rotate_left(1);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn serve(
    listener: std::net::TcpListener,
    state: &Mutex<State>,
    mut stopped: oneshot::Receiver<()>,
) {
    let listener = TcpListener::from_std(listener).unwrap();
    loop {
        tokio::select! {
            accepted = listener.accept() => state.lock().accept(accepted.unwrap().0),
            _ = &mut stopped => return,
        }
    }
}

async fn refuse(mut client: TcpStream) -> std::io::Result<()> {
    client.read_buf(&mut Vec::with_capacity(4_096)).await?;
    client.write_all(REFUSAL).await
}

async fn forward(mut client: TcpStream, node: String) -> std::io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut node).await.map(drop)
}
