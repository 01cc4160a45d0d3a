//! Runs the clients of one row, and judges the nodes. All of this must hold:
//!
//! * The peak of each node's heap rises by no more than the peak of its charges, plus a constant. The
//!   node keeps both peaks itself, so nothing depends on when the test looks.
//! * The charges fit in the memory, and are gone once the clients are.
//! * A client that reads gets every answer, complete and right, on a connection that stays open. It
//!   repeats a request that is refused or times out.
//! * No write that was refused has been executed.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use quorate_harness::heap::Heap;
use quorate_harness::raw::http;
use quorate_harness::{Cluster, TIMEOUT};
use tokio::time::{sleep, timeout};

use super::clients::{Carrier, Connection};
use super::requests::{Failed, Request, Target, overwrite};
use super::rows::{Call, Protocol, Row};
use super::store::{MEMORY, MIB, SHORT_HISTORY, Store, Values};

/// What a heap may grow by without a charge: the buffers between nodes, small entries of the log, and
/// an answer on its way to its connection. Every load is several times as large.
const CONSTANT: usize = 16 * MIB;
/// Unread transactions on old values exceed their charges by 13 to 19 MiB, and other rows by up to 7.
const OLD_TRANSACTIONS: usize = 16 * MIB;
/// From three quarters of its memory on, a node closes connections.
const MOST_CHARGED: usize = MEMORY / 4 * 3;
/// The limit of the replies that sessions keep: an eighth of the quota.
const KEPT_REPLIES: usize = 10 * MIB;
/// The rows of the log and of a checkpoint in actors/budget/README.md.
const LOG_AND_CHECKPOINT: usize = (16 + 34) * MIB;
/// A client needs a socket for each request by HTTP/1.1, and all must fit in 1,024 open files.
const MOST_REQUESTS: usize = 600;
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Leader,
    Follower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    All,
    Nothing,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) row: Row,
    pub(super) place: Place,
    pub(super) reading: Reading,
    pub(super) connections: usize,
    pub(super) carrier: Carrier,
    /// The size of all answers together.
    pub(super) mebibytes: usize,
}

/// What the clients have seen.
#[derive(Debug, Default)]
pub(super) struct Tally {
    answered: Cell<u64>,
    refused: Cell<u64>,
    unknown: Cell<u64>,
    overwrites: Cell<u64>,
}

impl Case {
    /// Eight turns in a row have every combination of place, reading and connections.
    pub(super) fn in_turn(row: Row, turn: usize) -> Self {
        let place = [Place::Leader, Place::Follower][turn % 2];
        let reading = [Reading::All, Reading::Nothing][turn / 2 % 2];
        let carrier = [Carrier::Http1, Carrier::Http2, Carrier::Websocket][turn % 3];
        let connections = match (row.values, row.call) {
            (Values::Overwritten, _) => row.values.shape().groups,
            // A node sends only two at a time.
            (_, Call::Backup) => 3,
            // A websocket may have only 128.
            (_, Call::Watch) => [24, 4][turn / 4 % 2],
            _ => [24, 1][turn / 4 % 2],
        };
        // Unread answers cost a sound node little time, so they can exceed its memory.
        let mebibytes = match (reading, row.values, row.protocol) {
            _ if row.call == Call::Backup => 1,
            (Reading::Nothing, Values::Overwritten, _) => 192,
            // A debug build takes long to fill hundreds of sockets with JSON.
            (Reading::Nothing, _, Protocol::Json | Protocol::Http) => 128,
            (Reading::Nothing, ..) => 320,
            (_, Values::Overwritten, _) => 32,
            (_, Values::Tiny, _) | (_, _, Protocol::Json | Protocol::Http) => 48,
            _ => 96,
        };
        Self { row, place, reading, connections, carrier, mebibytes }
    }

    pub(super) fn name(&self) -> String {
        let Self { row: Row { protocol, call, values }, place, reading, connections, .. } = self;
        let carrier = match (protocol, self.carrier) {
            (Protocol::Native | Protocol::Grpc, _) => "",
            (_, Carrier::Http2) => "/http2",
            (Protocol::Json, Carrier::Websocket) => "/websocket",
            _ => "/http1",
        };
        format!(
            "{protocol:?}/{call:?}/{values:?}/{place:?}/reads-{reading:?}/{connections}{carrier}"
        )
        .to_lowercase()
    }

    /// What the store itself may grow by. The figures are its own limits, and apply only to cases that
    /// write.
    fn store_bytes(&self) -> usize {
        let Row { protocol, call, .. } = self.row;
        // Every native transaction goes through the log.
        let is_kept = call.can_be_kept() || (protocol, call) == (Protocol::Native, Call::ReadTxn);
        let kept = if is_kept { KEPT_REPLIES } else { 0 };
        match self.row.values {
            Values::Overwritten => kept + SHORT_HISTORY + LOG_AND_CHECKPOINT,
            _ => kept,
        }
    }

    fn uncharged_bytes(&self) -> usize {
        let is_old_transaction = self.row.values == Values::Old && self.row.call == Call::ReadTxn;
        CONSTANT + if is_old_transaction { OLD_TRANSACTIONS } else { 0 }
    }

    /// Returns all that went wrong.
    pub(super) async fn run(&self, store: &Store) -> Vec<String> {
        let cluster = &store.cluster;
        finish_earlier_writes(store).await;
        let leader = cluster.leader().await;
        let node = if self.place == Place::Leader { leader } else { cluster.others(leader)[0] };
        let reset = |id| (id, cluster.try_heap(id, true).unwrap());
        let before: Vec<(u64, Heap)> = cluster.ids().into_iter().map(reset).collect();
        let (began, tally) = (Instant::now(), Tally::default());
        let mut faults = Vec::from_iter(self.load(store, node, &tally).await.err());
        let mut figures = String::new();
        let allowed = self.store_bytes() + self.uncharged_bytes();
        for (id, before) in before {
            let role = match id {
                _ if id == node => "the clients' node",
                _ if id == leader => "the leader",
                _ => "another follower",
            };
            let left = charges_that_stay(cluster, id).await;
            let Ok(Heap { peak, peak_charged, .. }) = cluster.try_heap(id, false) else {
                faults.push(format!("{role} has ended: {}", cluster.last_lines(id, 3)));
                continue;
            };
            let grown = peak.saturating_sub(before.live);
            let text =
                format!("{role} grew by {} MiB, and charged {}", grown / MIB, peak_charged / MIB);
            if grown > peak_charged + allowed || peak_charged > MOST_CHARGED {
                faults.push(text.clone());
            }
            faults.extend(left.map(|left| format!("{role} still charges {left}")));
            figures += &format!("; {text}");
        }
        let verdict = if faults.is_empty() { "holds" } else { "FAILS" };
        let counts = [&tally.answered, &tally.refused, &tally.unknown].map(Cell::get);
        let time = began.elapsed();
        println!(
            "{verdict} {}: {time:.1?}, answered, refused, unknown {counts:?}{figures}",
            self.name()
        );
        faults
    }

    /// Runs the clients, and closes their connections.
    async fn load(&self, store: &Store, node: u64, tally: &Tally) -> Result<(), String> {
        let revision = async || {
            store.client.get("none").await.map(|it| it.revision).map_err(|it| it.to_string())
        };
        let first = revision().await?;
        let address = store.cluster.endpoint(node);
        let clients =
            (0..self.connections).map(|number| self.client(store, address, number, tally));
        let ended = timeout(2 * TIMEOUT, try_join_all(clients)).await;
        let ended = ended.map_err(|_| format!("the clients have not finished: {tally:?}"))?;
        if self.reading == Reading::Nothing {
            let connections = ended.map_err(Failed::into_text)?;
            sleep(PAUSE).await;
            connections.iter().flatten().skip(1).step_by(2).for_each(Connection::pause);
            return come_to_rest(store).await;
        }
        drop(ended.map_err(Failed::into_text)?);
        let executed = revision().await? - first - tally.overwrites.get();
        let (answered, unknown) = (tally.answered.get(), tally.unknown.get());
        let expected =
            if self.row.call.changes_keys() { answered..=answered + unknown } else { 0..=0 };
        match answered > 0 && expected.contains(&executed) {
            true => Ok(()),
            false => Err(format!("{executed} writes were executed: {tally:?}")),
        }
    }

    /// One client. It sends all its requests at once, unless it must overwrite a value before each.
    pub(super) async fn client(
        &self,
        store: &Store,
        address: &str,
        number: usize,
        tally: &Tally,
    ) -> Result<Vec<Connection>, Failed> {
        let Self { row, reading, .. } = *self;
        let has_session = number.is_multiple_of(2);
        let connect = async || Connection::open(address, row, self.carrier, has_session).await;
        let mut connections = vec![connect().await?];
        let request = |group, version| {
            Request::of(
                row,
                Target {
                    group,
                    version,
                    revision: store.revision,
                    session: store.session,
                    store: store.number,
                },
            )
        };
        let groups: Vec<Request> =
            (0..row.values.shape().groups).map(|it| request(it, 0)).collect();
        let all = (self.mebibytes * MIB).div_ceil(groups[0].answer_bytes()).min(MOST_REQUESTS);
        let count = all.div_ceil(self.connections);
        if row.values != Values::Overwritten {
            let mut open: Vec<_> = groups.iter().cycle().skip(number).take(count).collect();
            while !open.is_empty() {
                open = self.attempt(&mut connections[0], &open, tally).await?;
            }
            return Ok(connections);
        }
        // A node stops reading a connection that is not read, so one alone would pin few values.
        while reading == Reading::Nothing && connections.len() < 6 {
            connections.push(connect().await?);
        }
        for version in 1..=count {
            store
                .client
                .call(overwrite(row, number, version), None)
                .await
                .map_err(Failed::wrong)?;
            tally.overwrites.update(|it| it + 1);
            let (request, unknown) = (request(number, version), tally.unknown.get());
            let turn = version % connections.len();
            while !self.attempt(&mut connections[turn], &[&request], tally).await?.is_empty() {
                // A write that has timed out may still change the key at any time.
                if row.call.changes_keys() && tally.unknown.get() > unknown {
                    return Ok(connections);
                }
            }
        }
        Ok(connections)
    }

    /// Sends requests, and returns those that must be repeated.
    async fn attempt<'a>(
        &self,
        connection: &mut Connection,
        requests: &[&'a Request],
        tally: &Tally,
    ) -> Result<Vec<&'a Request>, Failed> {
        let outcomes = match connection.exchange(requests, self.reading).await {
            // A node may close the connection of a client that does not read.
            Err(_) if self.reading == Reading::Nothing => Vec::new(),
            outcomes => outcomes?,
        };
        let (mut again, mut reason) = (Vec::new(), None);
        for (outcome, request) in outcomes.into_iter().zip(requests) {
            let (count, text) = match outcome {
                Ok(()) => (&tally.answered, None),
                Err(Failed::Refused(text)) => (&tally.refused, Some(text)),
                Err(Failed::Unknown(text)) => (&tally.unknown, Some(text)),
                Err(wrong @ Failed::Wrong(_)) => return Err(wrong),
            };
            count.update(|it| it + 1);
            again.extend(text.is_some().then_some(*request));
            reason = text.or(reason);
        }
        if let Some(reason) = reason {
            println!("{} repeats {} requests: {reason}", self.name(), again.len());
            sleep(4 * PAUSE).await;
        }
        Ok(again)
    }
}

/// Writes that a node has taken from an earlier case's clients may outlive those clients.
async fn finish_earlier_writes(store: &Store) {
    let mut last = None;
    loop {
        store.cluster.settled().await;
        let revision = store.client.get("none").await.unwrap().revision;
        if last.replace(revision) == Some(revision) {
            return;
        }
        sleep(2 * PAUSE).await;
    }
}

/// Waits until the heaps have stopped growing, though each node has applied a further write. Returning
/// too early can only hide a fault.
async fn come_to_rest(store: &Store) -> Result<(), String> {
    let cluster = &store.cluster;
    let (mut last, mut same) = (Vec::new(), 0);
    while same < 5 {
        store.client.put("rest", "").await.map_err(|error| format!("a small put: {error}"))?;
        sleep(PAUSE).await;
        let peak = |id| cluster.try_heap(id, false).ok().map(|heap| heap.peak / MIB);
        let peaks: Vec<_> = cluster.ids().into_iter().map(peak).collect();
        same = if peaks == last { same + 1 } else { 0 };
        last = peaks;
    }
    Ok(())
}

/// The charges that a node still has after [`TIMEOUT`], unless it has ended.
async fn charges_that_stay(cluster: &Cluster, id: u64) -> Option<String> {
    let began = Instant::now();
    loop {
        let is_late = began.elapsed() > TIMEOUT;
        let (_, metrics) = http(cluster.endpoint(id), "GET /metrics", b"").ok()?;
        let part = |name: &str| {
            let start = format!("quorate_memory_part_bytes{{part=\"{name}\"}} ");
            metrics.lines().find_map(|line| line.strip_prefix(&start)?.parse::<f64>().ok())
        };
        // The request for the metrics counts itself.
        let parts = [("streams", 0.0), ("replies", 0.0), ("sockets", 0.0), ("requests", 4_096.0)];
        let left = parts.iter().find(|(name, most)| part(name).is_none_or(|bytes| bytes > *most));
        let (name, _) = left?;
        if is_late {
            return Some(format!("{:?} bytes for {name}", part(name)));
        }
        sleep(PAUSE).await;
    }
}
