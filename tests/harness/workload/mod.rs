//! Runs the concurrent clients of a torture run.
//!
//! | clients | what they do |
//! |---|---|
//! | the plan's native clients | follow the leader, are relayed by a follower, or read at one node |
//! | one client of etcd's API at each member | the same calls on the same keys, as far as that API has them |
//! | `contenders.rs` | compete for a native lock, and for one of etcd's Lock service |
//! | `fresh_reads.rs` | read at each member as soon as a write at the leader is answered |
//! | `probes.rs` | ask each member for what it answers from its own state |
//!
//! `choices.rs` chooses the calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_client::{Builder, Client, Error};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::Op;
use quorate_sim::plan::Workload;
use quorate_sync::{Mutex, MutexGuard};
use tokio::task::JoinHandle;

use crate::Cluster;
use crate::etcd::Member;
use crate::recorder::{Recorder, outcome};
use choices::Chooser;
pub use choices::TOKENS;
pub use contenders::is_lock_key;

mod choices;
mod contenders;
mod fresh_reads;
mod probes;

/// The client of etcd's API at each member has this number plus the member's id.
const ETCD_CLIENTS: u64 = 100;

/// The percentage of writes that are abandoned early, by the clients that resolve unknown outcomes.
const IMPATIENT_PERCENT: u64 = 10;

/// How long a client waits at most before it abandons such a write.
const IMPATIENT_US: u64 = 20_000;

/// Clients that make calls until they are stopped.
#[derive(Debug)]
pub struct Load {
    recorder: Arc<Recorder>,
    seed: u64,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Load {
    /// Starts the clients of a plan.
    #[must_use]
    pub fn start(
        cluster: &Cluster,
        workload: &Workload,
        seed: u64,
        recorder: &Arc<Recorder>,
    ) -> Self {
        let recorder = Arc::clone(recorder);
        let mut load = Self { recorder, seed, stop: Arc::default(), tasks: Vec::new() };
        for number in 1..=workload.clients {
            load.start_native(cluster.endpoints(), workload, number);
        }
        for member in load.members(cluster) {
            load.start_worker(ETCD_CLIENTS + member.id, Link::Etcd(member), workload.clone());
        }
        contenders::start(&mut load, cluster, workload);
        fresh_reads::start(&mut load, cluster, workload);
        probes::start(&mut load, cluster);
        load
    }

    /// Stops the load and waits for the calls in flight.
    pub async fn stop(self) {
        self.stop.store(true, Ordering::SeqCst);
        for task in self.tasks {
            task.await.expect("a client's task ends by itself");
        }
    }

    /// The lowest-numbered clients are pinned to one node, and the highest-numbered ones are
    /// relayed.
    fn start_native(&mut self, mut endpoints: Vec<String>, workload: &Workload, number: u64) {
        let is_among = |place: u64, percent| place * 100 <= workload.clients * percent;
        let first = usize::try_from(number).unwrap_or(0) % endpoints.len().max(1);
        endpoints.rotate_left(first);
        let builder = self.builder(workload, number);
        let start = |builder: Builder| builder.start().expect("there are endpoints");
        let mut workload = workload.clone();
        let link = if is_among(number, workload.stuck_percent) {
            // It reads, so that followers serve requests too.
            workload = Workload { read_percent: 100, lease_percent: 0, ..workload };
            Link::Stuck(start(builder.endpoints(endpoints.drain(..1)).pinned(true)))
        } else if is_among(workload.clients + 1 - number, workload.relay_percent) {
            Link::Relayed(start(builder.endpoints(endpoints).relay(true)))
        } else {
            Link::Free(start(builder.endpoints(endpoints)))
        };
        self.start_worker(number, link, workload);
    }

    fn start_worker(&mut self, number: u64, link: Link, workload: Workload) {
        let recorder = Arc::clone(&self.recorder);
        let chooser = Mutex::new(Chooser::new(self.seed, number));
        let worker = Arc::new(Worker { number, link, workload, recorder, chooser });
        for _ in 0..worker.workload.outstanding {
            self.repeat(Arc::clone(&worker));
        }
    }

    fn builder(&self, workload: &Workload, number: u64) -> Builder {
        Client::builder()
            .deadline(Duration::from_millis(workload.deadline_ms))
            .silence(Duration::from_millis(workload.silence_ms))
            .seed(self.seed.wrapping_add(number))
    }

    /// A new connection to each member.
    fn members(&self, cluster: &Cluster) -> Vec<Member> {
        let member = |(id, address): (&u64, &String)| Member::new(*id, address, &self.recorder);
        cluster.addresses.iter().map(member).collect()
    }

    fn repeat(&mut self, mut client: impl Round) {
        let stop = Arc::clone(&self.stop);
        self.tasks.push(tokio::spawn(async move {
            while !stop.load(Ordering::SeqCst) {
                client.round().await;
            }
        }));
    }
}

/// What a client does again and again.
trait Round: Send + 'static {
    fn round(&mut self) -> impl Future<Output = ()> + Send;
}

/// How a client reaches the cluster.
enum Link {
    Free(Client),
    Relayed(Client),
    Stuck(Client),
    Etcd(Member),
}

/// One client.
struct Worker {
    number: u64,
    link: Link,
    workload: Workload,
    recorder: Arc<Recorder>,
    chooser: Mutex<Chooser>,
}

impl Round for Arc<Worker> {
    async fn round(&mut self) {
        let pause = self.chooser().habits.pause(&self.workload);
        tokio::time::sleep(Duration::from_micros(pause)).await;
        let op = self.choose();
        let outcome = match &self.link {
            Link::Etcd(member) => member.call(self.number, &op).await,
            Link::Stuck(client) => self.recorder.call(self.number, client, op.clone()).await,
            Link::Free(client) | Link::Relayed(client) => {
                self.recorder.note(self.number, &op, self.call_and_resolve(client, &op)).await
            }
        };
        self.chooser().habits.learn(&op, &outcome);
        if let (Link::Relayed(client), Op::Put(_), Outcome::Done(_)) = (&self.link, &op, &outcome)
            && is_at_a_follower(client).await == Ok(true)
        {
            self.recorder.cover("relayed put");
        }
    }
}

impl Worker {
    fn choose(&self) -> Op {
        let Workload { calls_per_key, keys, .. } = self.workload;
        let generation = self.recorder.acked() / (calls_per_key * keys).max(1);
        let mut chooser = self.chooser();
        if matches!(self.link, Link::Stuck(_)) {
            return chooser.habits.next(&self.workload, generation);
        }
        loop {
            let op = chooser.next(&self.workload, generation);
            if !matches!(self.link, Link::Etcd(_)) || Member::has(&op) {
                return op;
            }
        }
    }

    /// The answer of `resolve` is judged as if the call itself had returned it.
    async fn call_and_resolve(&self, client: &Client, op: &Op) -> Outcome {
        let resolves =
            op.is_write() && self.chooser().chance.percent(self.workload.resolved_percent);
        // Faults alone leave few outcomes unknown, because the client retries.
        let is_impatient = resolves && self.chooser().chance.percent(IMPATIENT_PERCENT);
        let deadline = is_impatient.then(|| self.chooser().chance.between(1, IMPATIENT_US));
        let result = client.call(op.clone(), deadline.map(Duration::from_micros)).await;
        let Some(error) = result.as_ref().err().filter(|error| resolves && error.may_resolve())
        else {
            return outcome(result);
        };
        let resolved = client.resolve(error).await;
        if resolved.as_ref().err().is_none_or(Error::is_certain) {
            self.recorder.cover("resolved write");
        }
        outcome(resolved)
    }

    fn chooser(&self) -> MutexGuard<'_, Chooser> {
        self.chooser.lock()
    }
}

async fn is_at_a_follower(client: &Client) -> Result<bool, Error> {
    let node = client.connection().await?.node;
    let leader = client.status().await?.leader.map(|leader| leader.id);
    Ok(node.zip(leader).is_some_and(|(node, leader)| node != leader))
}
