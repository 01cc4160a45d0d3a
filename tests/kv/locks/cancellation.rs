//! A call that was given up undoes only what it did itself, whether its requests arrive before or
//! after those of the retry.

use std::sync::Arc;

use futures_util::{SinkExt, StreamExt};
use quorate_client::{KeyRange, KeyValue};
use quorate_protocol::wire::client::{Decoded, Limits, Replies, Requests};
use quorate_sync::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, oneshot};
use tokio_tungstenite::tungstenite::Message;

use super::*;

/// A relay in front of a node. It holds back the first message that contains a word.
struct Detour {
    address: String,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    word: Mutex<Option<&'static str>>,
    is_holding: Notify,
    lets_go: Notify,
    is_answered: Notify,
}

impl Detour {
    async fn to(node: &str, word: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(State { word: Mutex::new(Some(word)), ..State::default() });
        let shared = Arc::clone(&state);
        let url = format!("ws://{node}/v1/session");
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(relay(stream, url.clone(), Arc::clone(&shared)));
            }
        });
        Self { address, state }
    }

    /// Delivers the message, and waits until the node has answered it.
    async fn deliver(&self) {
        self.state.lets_go.notify_one();
        self.state.is_answered.notified().await;
    }
}

async fn relay(stream: TcpStream, url: String, state: Arc<State>) -> Option<()> {
    let mut client = tokio_tungstenite::accept_async(stream).await.ok()?;
    let (mut node, _) = tokio_tungstenite::connect_async(url).await.ok()?;
    let mut held: Option<Bytes> = None;
    let mut awaited = None;
    let mut is_open = true;
    while is_open || held.is_some() || awaited.is_some() {
        tokio::select! {
            message = client.next(), if is_open => match message {
                Some(Ok(Message::Binary(frame))) if state.takes(&frame) => held = Some(frame),
                Some(Ok(message @ Message::Binary(_))) => node.send(message).await.ok()?,
                Some(Ok(_)) => {}
                Some(Err(_)) | None => is_open = false,
            },
            () = state.lets_go.notified(), if held.is_some() => {
                let frame = held.take()?;
                let last = Requests::new(&frame, &Limits::default()).last()?.ok()?;
                let Decoded::Request(request) = last else { panic!("{last:?}") };
                awaited = Some(request.id);
                node.send(Message::Binary(frame)).await.ok()?;
            }
            message = node.next() => {
                let Message::Binary(frame) = message?.ok()? else { continue };
                let answers = |id: &mut u64| Replies::new(&frame).flatten().any(|it| it.id == *id);
                if awaited.take_if(answers).is_some() {
                    state.is_answered.notify_one();
                }
                is_open &= client.send(Message::Binary(frame)).await.is_ok();
            }
        }
    }
    Some(())
}

impl State {
    fn takes(&self, frame: &[u8]) -> bool {
        let is_in = |word: &mut &str| frame.windows(word.len()).any(|it| it == word.as_bytes());
        let takes = self.word.lock().take_if(is_in).is_some();
        if takes {
            self.is_holding.notify_one();
        }
        takes
    }
}

#[derive(Clone, Copy, Debug)]
enum Recipe {
    Lock,
    Election,
    Queue,
}

const RECIPES: [Recipe; 3] = [Recipe::Lock, Recipe::Election, Recipe::Queue];

impl Recipe {
    /// A word that occurs only in the request that joins the wait queue or claims an item.
    fn word(self) -> &'static str {
        match self {
            Recipe::Lock | Recipe::Election => "contender",
            Recipe::Queue => "queue_take",
        }
    }

    /// Acquires in a task, which reports its fencing token and holds on until it is aborted.
    fn start(self, client: &Client) -> (tokio::task::JoinHandle<()>, oneshot::Receiver<u64>) {
        let client = client.clone();
        let (report, fence) = oneshot::channel();
        let hold = async move |held: &Held| {
            let _ = report.send(held.fence());
            held.lost().await;
        };
        let task = tokio::spawn(async move {
            match self {
                Recipe::Lock => {
                    let lock = client.lock("job").ttl(LONG).holder("contender");
                    hold(&lock.acquire().await.unwrap()).await;
                }
                Recipe::Election => {
                    let election = client.election("job").ttl(LONG);
                    hold(&election.campaign("contender").await.unwrap()).await;
                }
                Recipe::Queue => {
                    hold(client.queue("job").ttl(LONG).take().await.unwrap().held()).await;
                }
            }
        });
        (task, fence)
    }
}

/// The places and claims in the store.
async fn leased(direct: &Client) -> Vec<KeyValue> {
    let entries = direct.range(KeyRange::prefix("")).await.unwrap().entries;
    entries.into_iter().filter(|entry| entry.lease != 0).collect()
}

async fn leased_reach(direct: &Client, count: usize) -> Vec<KeyValue> {
    let found = async || Some(leased(direct).await).filter(|found| found.len() == count);
    wait_for("the places and claims", TIMEOUT, found).await
}

async fn set_up(cluster: &Cluster, word: &'static str) -> (Client, Detour, Client) {
    let direct = cluster.client().await;
    direct.queue("job").put("item").await.unwrap();
    let detour = Detour::to(cluster.endpoint(1), word).await;
    let builder = Client::builder().endpoint(&detour.address).relay(false);
    let client = builder.silence(LONG).deadline(LONG).connect().await.unwrap();
    (direct, detour, client)
}

#[tokio::test]
async fn a_write_that_was_given_up_and_arrives_last_leaves_the_retry_alone() {
    for recipe in RECIPES {
        let cluster = cluster(1);
        let (direct, detour, client) = set_up(&cluster, recipe.word()).await;
        let (first, _) = recipe.start(&client);
        detour.state.is_holding.notified().await;
        first.abort();
        let (retry, fence) = recipe.start(&client);
        let fence = fence.await.unwrap();
        let before = leased(&direct).await;
        detour.deliver().await;
        assert_eq!(leased_reach(&direct, 1).await, before, "{recipe:?}");
        assert!(before[0].create_revision == fence && !retry.is_finished(), "{recipe:?}");
    }
}

#[tokio::test]
async fn a_write_that_was_given_up_and_arrived_first_is_undone_alone() {
    for recipe in RECIPES {
        let cluster = cluster(1);
        let (direct, detour, client) = set_up(&cluster, "lease_revoke").await;
        direct.queue("job").put("another item").await.unwrap();
        let (first, _) = recipe.start(&client);
        let given_up = leased_reach(&direct, 1).await;
        first.abort();
        detour.state.is_holding.notified().await;
        let (retry, fence) = recipe.start(&client);
        let mut written = leased_reach(&direct, 2).await;
        written.retain(|entry| *entry != given_up[0]);
        detour.deliver().await;
        assert_eq!(fence.await.unwrap(), written[0].create_revision, "{recipe:?}");
        assert_eq!(leased(&direct).await, written, "{recipe:?}");
        assert!(!retry.is_finished(), "{recipe:?}");
    }
}

#[tokio::test]
async fn a_command_that_was_killed_does_not_displace_its_successor() {
    for words in [["lock", "job", "--holder", "contender"], ["elect", "job", "contender", "-q"]] {
        let cluster = cluster(1);
        let (direct, detour, _client) = set_up(&cluster, "contender").await;
        let start = |endpoint: &str| {
            let mut command = commands::command(&cluster, &words);
            Running::start(command.args(["--endpoints", endpoint]).stdout(Stdio::null()))
        };
        let mut first = start(&detour.address);
        detour.state.is_holding.notified().await;
        first.kill().unwrap();
        let mut retry = start(cluster.endpoint(1));
        let before = leased_reach(&direct, 1).await;
        detour.deliver().await;
        let mut wait_queue = leased(&direct).await;
        wait_queue.sort_by_key(|entry| entry.create_revision);
        assert_eq!(wait_queue[0], before[0], "{words:?}");
        assert_eq!(retry.try_wait().unwrap(), None, "{words:?}");
    }
}
