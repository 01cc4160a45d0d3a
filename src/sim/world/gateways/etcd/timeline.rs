//! The states that the store goes through, as the [`Oracle`] computes them from the log, and E1.
//!
//! A call's window runs from the newest state at its start to the newest state at its end. Some
//! state in that window must explain the whole answer, and a write must turn that state into the
//! next one. Each change must come from a separate call, whose outcome may be unknown. The log then
//! orders all calls in a way that respects real time, so the calls are linearizable.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use quorate_etcd::Error;
use quorate_etcd::messages::KeyValue;
use quorate_protocol::types::{Entry, Payload};
use quorate_protocol::wire::client::{EventKind, Watch, Watched};
use quorate_state::kv::Command;

use super::super::{Checked, violated};
use super::model::{Keys, ModelExecution, State};
use super::requests::{Request, Response};
use crate::coverage::{Coverage, Sometimes};
use crate::oracle::Oracle;

type Answer = Result<Response, Error>;

pub(crate) struct Timeline {
    oracle: Oracle,
    states: Vec<State>,
    /// The keys at each revision.
    past: Vec<Rc<Keys>>,
    /// The states that a client's write has changed, but that no answered call explains yet.
    unexplained: BTreeSet<usize>,
    calls: u64,
    /// The calls without a definite answer, each with the newest state at its start.
    open: BTreeMap<u64, (Request, usize)>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self {
            oracle: Oracle::default(),
            states: vec![State { revision: 1, ..State::default() }],
            past: vec![Rc::default(); 2],
            unexplained: BTreeSet::new(),
            calls: 0,
            open: BTreeMap::new(),
        }
    }
}

impl Timeline {
    /// The newest state on any node.
    pub(super) fn now(&self) -> &State {
        self.states.last().expect("there is a first state")
    }

    /// The keys at a revision that exists.
    pub(super) fn keys_at(&self, revision: i64) -> &Keys {
        &self.past[usize::try_from(revision).unwrap_or(0)]
    }

    /// The number of the next call.
    pub(super) fn next_call(&self) -> i64 {
        self.calls.cast_signed() + 1
    }

    /// Takes the next entry of the log.
    pub(crate) fn applied(&mut self, entry: &Entry) {
        self.oracle.execute(entry.index.0, entry.term.0, &entry.payload);
        let before = self.now().clone();
        let raised = self.oracle.at(entry.index.0).map_or(0, |execution| execution.raised);
        (0..raised).for_each(|_| self.add_revision());
        let revision = before.revision + raised.cast_signed();
        let after = State {
            revision,
            keys: self.past.last().cloned().unwrap_or_default(),
            leases: self.oracle.lease_ids().map(u64::cast_signed).collect(),
            compacted: self.oracle.compacted().cast_signed(),
        };
        if after == before {
            return;
        }
        // Two kinds of change need no call: F1's writes, which only raise the revision, and lease
        // expiry.
        if (State { revision, ..before }) != after && !is_clock(entry) {
            self.unexplained.insert(self.states.len() - 1);
        }
        self.states.push(after);
    }

    fn add_revision(&mut self) {
        let revision = self.past.len() as u64;
        let mut keys = self.past.last().cloned().unwrap_or_default();
        let watch = Watch {
            keys: Watched::Range { start: Bytes::from_static(b"a"), end: Bytes::new() },
            from_revision: revision,
            filters: Vec::new(),
            return_previous: false,
            progress_ms: 0,
        };
        let changes = self.oracle.to_tell(&watch, revision - 1);
        for event in changes.filter(|it| it.revision == revision).map(|it| it.event(false)) {
            let key = event.entry.key.clone();
            match event.kind {
                EventKind::Put => Rc::make_mut(&mut keys).insert(key, KeyValue::from(event.entry)),
                EventKind::Delete => Rc::make_mut(&mut keys).remove(&key),
            };
        }
        self.past.push(keys);
    }

    /// Numbers a new call.
    pub(super) fn called(&mut self, request: Request) -> u64 {
        self.calls += 1;
        self.open.insert(self.calls, (request, self.states.len() - 1));
        self.calls
    }

    pub(super) fn answered(&mut self, call: u64, answer: &Answer, seen: &mut Coverage) -> Checked {
        match answer {
            Err(error) if *error == Error::TIMEOUT => return Ok(()),
            Err(error) if error.message.starts_with("the transaction was executed") => {
                return self.executed_without_response(call);
            }
            Ok(_) | Err(_) => {}
        }
        let (request, start) = self.open.remove(&call).expect("a call ends once");
        if *answer == Err(Error::NO_LEADER) || *answer == Err(Error::TOO_MANY_REQUESTS) {
            return Ok(());
        }
        // A node that lacks a revision must catch up before it reports a future revision.
        let may_be_old = request.is_serializable() && *answer != Err(Error::FUTURE_REVISION);
        let earlier = (0..if may_be_old { start } else { 0 }).rev();
        let mut window = (start..self.states.len()).chain(earlier);
        let found = window.find_map(|at| Some((at, self.explains(at, &request, answer)?)));
        let Some((at, writes)) = found else {
            let states = self.states.get(start..).unwrap_or_default();
            let what = format!("no moment explains {answer:?}\nto {request:?}\nin {states:?}");
            return violated("E1", what);
        };
        if writes {
            self.unexplained.remove(&at);
        }
        let hits = [
            (writes, Sometimes::EtcdWriteExplained),
            (at < start, Sometimes::EtcdReadWasStale),
            (*answer == Err(Error::COMPACTED), Sometimes::EtcdRevisionCompacted),
            (*answer == Err(Error::FUTURE_REVISION), Sometimes::EtcdRevisionInTheFuture),
        ];
        hits.into_iter().filter(|(is_hit, _)| *is_hit).for_each(|(_, what)| seen.hit(what));
        Ok(())
    }

    /// If a transaction reads a revision that was written just before its entry, the read runs after
    /// the entry and can fail. The call then stays open, since its answer does not say what it changed.
    fn executed_without_response(&self, call: u64) -> Checked {
        let (request, start) = &self.open[&call];
        let could_run = |at: usize| {
            let (execution, _) = ModelExecution::of(request, &self.states[at], &self.past);
            execution.errors.is_empty()
                && (execution.after == self.states[at] || self.leads_on(at, &execution))
        };
        if (*start..self.states.len()).any(could_run) {
            return Ok(());
        }
        violated("E1", format!("no moment explains that {request:?} was executed"))
    }

    /// If the state `at` explains the answer, returns whether the call changed that state.
    fn explains(&self, at: usize, request: &Request, answer: &Answer) -> Option<bool> {
        let (execution, expected) = ModelExecution::of(request, &self.states[at], &self.past);
        let response = match answer {
            Ok(response) => response,
            Err(error) => return execution.errors.contains(error).then_some(false),
        };
        // Unlike etcd, a node may report success for a compaction that has nothing left to remove.
        let is_repeated =
            matches!(request, Request::Compact(_)) && execution.errors == [Error::COMPACTED];
        if *response != expected || !(execution.errors.is_empty() || is_repeated) {
            return None;
        }
        if execution.after == self.states[at] {
            return Some(false);
        }
        self.leads_on(at, &execution).then_some(true)
    }

    /// Whether the execution turns the state `at` into the next state, and no other call explains
    /// that change.
    fn leads_on(&self, at: usize, execution: &ModelExecution) -> bool {
        self.unexplained.contains(&at) && execution.after == self.states[at + 1]
    }

    pub(crate) fn at_end(&self) -> Checked {
        for &at in &self.unexplained {
            let made_it = |(request, start): &(Request, usize)| {
                let (execution, _) = ModelExecution::of(request, &self.states[at], &self.past);
                *start <= at && execution.errors.is_empty() && self.leads_on(at, &execution)
            };
            if !self.open.values().any(made_it) {
                return violated("E1", format!("no call explains {:?}", &self.states[at..=at + 1]));
            }
        }
        Ok(())
    }
}

fn is_clock(entry: &Entry) -> bool {
    let Payload::Command(bytes) = &entry.payload else { return false };
    matches!(Command::decode(bytes), Ok(Command::Clock { .. }))
}
