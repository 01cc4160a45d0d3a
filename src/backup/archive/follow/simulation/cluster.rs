//! A cluster as an archiver sees it: a real state machine with its log, and the nodes' real alarm.

use std::io::{Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::health::{ArchiveReport, Archives};
use quorate_core::log_feed::{Excerpt, FORMAT, Head, StateStamp, fingerprint};
use quorate_protocol::types::{ClusterId, Entry, Index, Payload, StoreId, Term};
use quorate_state::kv::backup::Writer;
use quorate_state::kv::{Command, StateMachine, TICK_MS, WriteOp};
use quorate_sync::Mutex;

use crate::archive::follow::{Complaints, Contact, Host, Nodes, Report};

#[derive(Default)]
pub(super) struct Store {
    pub(super) state: StateMachine,
    entries: Vec<Entry>,
    /// The state after each entry, with the true time.
    pub(super) truth: Vec<StateStamp>,
    pub(super) trimmed: Index,
    pub(super) archives: Archives,
    /// The name of its cluster.
    pub(super) name: String,
}

#[derive(Default)]
pub(super) struct Cluster {
    /// The true time.
    pub(super) now_ms: u64,
    /// How far the leader's clock is ahead.
    pub(super) skew_ms: i64,
    /// The last store runs. The others are set aside.
    pub(super) stores: Vec<Store>,
    /// Keeps the stores' numbers apart from those of another cluster.
    pub(super) first_number: u64,
}

impl Cluster {
    pub(super) fn store(&mut self) -> &mut Store {
        self.stores.last_mut().unwrap()
    }

    /// Like a planned move, this uses revisions again.
    pub(super) fn begin_store(&mut self) {
        let name = self.stores.last().map_or("test".to_owned(), |it| it.name.clone());
        self.stores.push(Store { name, ..Store::default() });
        let number = StoreId(self.first_number + self.stores.len() as u64);
        self.add(&Command::NameStore { number, revision: 0 });
        self.add(&Command::KeepHistory { bytes: 500, stores_prefixes: true });
        self.write(0);
    }

    /// Begins a store from a backup of the running one.
    pub(super) fn restore(&mut self) {
        let listed = self.store().archives.listed();
        self.begin_store();
        self.store().archives = Archives::expecting(&listed, self.now_ms);
    }

    pub(super) fn write(&mut self, number: u64) {
        let unix_ms = self.mark().time_ms / TICK_MS * TICK_MS;
        self.add(&Command::Time { unix_ms });
        let (key, value) = (format!("k{}", number % 4).into(), number.to_string().into());
        let op = WriteOp::Put { key, value, return_previous: false, lease: 0 };
        self.add(&Command::Write { session: 0, id: 0, acked: 0, value_bytes: 99, op });
    }

    fn add(&mut self, command: &Command) {
        let store = self.store();
        let payload = Payload::Command(command.encode());
        let entry = Entry { index: store.state.applied().next(), term: Term(1), payload };
        store.state.apply(&entry);
        store.entries.push(entry);
        let mark = StateStamp { time_ms: self.now_ms, ..self.mark() };
        self.store().truth.push(mark);
    }

    fn mark(&mut self) -> StateStamp {
        let time_ms = self.now_ms.saturating_add_signed(self.skew_ms);
        let state = &self.store().state;
        StateStamp {
            index: state.applied(),
            revision: state.revision(),
            hash: state.hash(),
            time_ms,
        }
    }

    pub(super) fn contact(&mut self) -> Contact {
        Contact {
            cluster: self.store().name.clone(),
            store: self.store().state.store(),
            mark: self.mark(),
            address: String::new(),
            addresses: vec![String::new()],
            archives: self
                .store()
                .archives
                .rows(0)
                .into_iter()
                .map(|it| (it.id, it.name))
                .collect(),
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Link(pub(super) Arc<Mutex<Cluster>>);

impl Nodes for Link {
    fn log(
        &self,
        _: &str,
        (wanted, after): (StoreId, Index),
        _: Duration,
    ) -> Result<(Excerpt, StateStamp), String> {
        let mut cluster = self.0.lock();
        let (mark, own) = (cluster.mark(), cluster.store());
        let store = own.state.store();
        let head = Head {
            format: FORMAT,
            store,
            after: mark.index,
            after_fingerprint: 0,
            marks: vec![mark],
        };
        if store != wanted || !(own.trimmed..mark.index).contains(&after) {
            return Ok((Excerpt { head, entries: Vec::new() }, mark));
        }
        let (old, new) = own.entries.split_at(after.0.try_into().unwrap());
        let head = Head { after, after_fingerprint: old.last().map_or(0, fingerprint), ..head };
        Ok((Excerpt { head, entries: new.iter().take(9).cloned().collect() }, mark))
    }

    fn base(&self, _: &str, store: StoreId, _: Duration) -> Result<Box<dyn Read>, String> {
        let state = Some(self.0.lock().store().state.clone()).filter(|it| it.store() == store);
        let pieces: Vec<Bytes> =
            Writer::base(state.ok_or("another store")?, "test", ClusterId(1), "0").collect();
        Ok(Box::new(Cursor::new(pieces.concat())))
    }

    fn report(&self, _: &str, report: &Report<'_>) -> Option<Vec<String>> {
        let Report { store, id, name, index, revision, lag_ms, time_limit, .. } = *report;
        let (patience_ms, trouble) =
            (time_limit.as_millis().try_into().ok()?, report.trouble.clone());
        let report = ArchiveReport {
            id,
            name: name.to_owned(),
            index,
            revision,
            lag_ms,
            patience_ms,
            trouble,
        };
        let mut cluster = self.0.lock();
        let now_ms = cluster.now_ms;
        Some(cluster.store()).filter(|it| it.state.store() == store)?.archives.hear(report, now_ms);
        Some(Vec::new())
    }
}

impl Host for Link {
    fn connect(&self) -> Box<dyn Nodes> {
        Box::new(self.clone())
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.0.lock().now_ms)
    }

    fn note(&self, _: &str) {}

    fn warn(&self, _: &str) {}

    fn complaints(&self) -> Box<dyn Complaints> {
        Box::new(self.clone())
    }

    fn escape(&self, name: &str) -> String {
        name.to_owned()
    }
}

impl Complaints for Link {
    fn complain(&mut self, _: &str) {}

    fn end(&mut self) -> bool {
        false
    }
}
