//! Measures the cost of an open web UI in traffic, CPU time and write throughput.

use std::time::{Duration, Instant};

use futures_util::{SinkExt, StreamExt};
use quorate_harness::Cluster;
use tokio::task::JoinHandle;
use tokio_tungstenite::connect_async;
use tokio_tungstenite::tungstenite::Message;

use crate::bench::bench;
use crate::load::{Shape, Writers};
use crate::quorate;

const LOAD: &str = "put --clients 32 --outstanding 256 --seconds 5";
const LOOK: Duration = Duration::from_secs(10);

/// Measures the traffic and CPU time of one open page. Then alternates write loads with and without
/// a page.
pub(crate) async fn run(rounds: u64) {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let pause = Duration::from_millis(10);
    let shape = Shape { clients: 1, outstanding: 1, keys: 1_000, value_bytes: 256, pause };
    let writers = Writers::start(&cluster.endpoints(), shape).await;
    for looks in [false, true] {
        let page = looks.then(|| Page::open(cluster.endpoint(1)));
        // The node sends the full status first, and then only changes.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let before = used(&cluster);
        let began = Instant::now();
        tokio::time::sleep(LOOK).await;
        let used = (used(&cluster) - before) / began.elapsed().as_secs_f64() * 100.0;
        println!("some writes, page {looks}: all nodes take {used:.2} % of a core");
        if let Some(page) = page {
            println!("{} bytes a second", page.close().await);
        }
    }
    drop(writers.finish().await);
    for _ in 0..rounds {
        for looks in [false, true] {
            let page = looks.then(|| Page::open(cluster.endpoint(1)));
            let put = bench(&cluster, LOAD).await;
            println!("page {looks}: {:.0} puts/s", put.per_second());
            if let Some(page) = page {
                let _ = page.close().await;
            }
        }
    }
}

/// The processor time of all nodes since their start, in seconds (proc_pid_stat(5)).
fn used(cluster: &Cluster) -> f64 {
    let ticks = |id: u64| {
        let pid = cluster.pid(id).as_raw_nonzero();
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
        let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
        fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<u32>().ok()).sum::<u32>()
    };
    f64::from(cluster.ids().into_iter().map(ticks).sum::<u32>()) / 100.0
}

/// A connection that looks like an open page to the node.
struct Page {
    reading: JoinHandle<()>,
    counted: tokio::sync::watch::Receiver<(u64, Option<Instant>)>,
}

impl Page {
    fn open(address: &str) -> Self {
        let address = format!("ws://{address}/ui/live");
        let (count, counted) = tokio::sync::watch::channel((0, None));
        let reading = tokio::spawn(async move {
            let (mut socket, _) = connect_async(address).await.expect("a connection");
            socket.send(Message::text("{}")).await.expect("it listens");
            while let Some(Ok(message)) = socket.next().await {
                count.send_modify(|(bytes, since)| {
                    // Do not count the first message, which holds the full status.
                    if since.is_some() {
                        *bytes += message.len() as u64;
                    }
                    since.get_or_insert_with(Instant::now);
                });
            }
        });
        Self { reading, counted }
    }

    /// Bytes a second since the first message.
    async fn close(self) -> u64 {
        self.reading.abort();
        let (bytes, since) = *self.counted.borrow();
        bytes / since.map_or(1, |since| since.elapsed().as_secs().max(1))
    }
}
