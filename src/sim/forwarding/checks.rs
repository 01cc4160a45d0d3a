//! Compares the answers with what happened. Each call increments a key of its own, so that key's
//! version is the number of its executions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::forward::{Finished, TIMEOUT};
use quorate_core::kv::{ReadOp, StateMachine};
use quorate_core::types::{Entry, Index, Moment, NodeId, Term};
use quorate_core::wire::client::{ErrorCode, Get, Success};

use super::server::Server;
use super::{Faults, Tally};

/// How long a call may take once its node knows a working leader, or its deadline has passed.
const PROMPT: Duration = Duration::from_millis(600);

#[derive(Default)]
pub(super) struct Checks {
    calls: u64,
    /// The unanswered calls, each with its node and its start.
    waiting: BTreeMap<u64, (NodeId, Moment)>,
    /// How often a call was executed, if its answer says so.
    promised: BTreeMap<u64, u64>,
    applied: BTreeMap<Index, Term>,
    tally: Tally,
}

pub(super) fn key(call: u64) -> Bytes {
    call.to_string().into()
}

fn executions(state: &StateMachine, call: u64) -> u64 {
    let read = state.read(&ReadOp::Get(Get { key: key(call), ..Get::default() }));
    if let Ok(Success::Get { entry: Some(entry), .. }) = read { entry.version } else { 0 }
}

impl Checks {
    /// Numbers a new call.
    pub(super) fn called(&mut self, now: Moment, node: NodeId) -> u64 {
        self.calls += 1;
        self.waiting.insert(self.calls, (node, now));
        self.calls
    }

    pub(super) fn crashed(&mut self, node: NodeId) {
        self.waiting.retain(|_, (at, _)| *at != node);
    }

    pub(super) fn applied(&mut self, node: NodeId, entry: &Entry) -> Result<(), String> {
        if *self.applied.entry(entry.index).or_insert(entry.term) != entry.term {
            return Err(format!("node {node} applies a different entry {}", entry.index));
        }
        Ok(())
    }

    pub(super) fn answered(
        &mut self,
        now: Moment,
        server: &Server,
        finished: &Finished<u64>,
    ) -> Result<(), String> {
        let Finished { waiter: call, result, .. } = finished;
        let wrong =
            |what: &str| Err(format!("call {call} on node {} {what}: {result:?}", server.id));
        let Some((_, start)) = self.waiting.remove(call) else { return wrong("is answered twice") };
        if server.is_spared && now.since(start.max(server.route_changed)) > PROMPT {
            return wrong("is slow although a leader is known");
        }
        match result.as_ref().map_err(|failure| failure.code) {
            Ok(_) if executions(&server.state, *call) == 0 => {
                return wrong("is answered before that node has applied it");
            }
            Ok(Success::Increment { number: 1, .. }) => {
                self.promised.insert(*call, 1);
                self.tally.executed += 1;
            }
            Err(_) if server.is_spared => return wrong("fails although a quorum works"),
            Err(ErrorCode::Timeout | ErrorCode::UnknownOutcome) => self.tally.unknown += 1,
            Err(ErrorCode::NoLeader | ErrorCode::Overloaded | ErrorCode::Unauthenticated) => {
                self.promised.insert(*call, 0);
                self.tally.refused += 1;
            }
            Ok(_) | Err(_) => return wrong("gets an impossible answer"),
        }
        Ok(())
    }

    pub(super) fn nothing_is_late(&self, now: Moment, server: &Server) -> Result<(), String> {
        match self.waiting.iter().find(|(_, (node, _))| *node == server.id) {
            Some((call, (_, start))) if now.since(*start) > TIMEOUT + PROMPT => {
                Err(format!("call {call} on node {} is past its deadline", server.id))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn at_end(&self, servers: &[Server], faults: Faults) -> Result<Tally, String> {
        let states = servers.iter().map(|server| &server.state);
        let state = states.max_by_key(|state| state.applied()).ok_or("there are no nodes")?;
        for call in 1..=self.calls {
            let count = executions(state, call);
            let promised = self.promised.get(&call);
            if count > 1 || promised.is_some_and(|promised| *promised != count) {
                return Err(format!("call {call} ran {count} times; its answer said {promised:?}"));
            }
        }
        if let Some(server) = servers.iter().find(|server| server.forwarder.pause().is_some()) {
            return Err(format!("node {} still has calls or sessions", server.id));
        }
        // After a fault, a session may be left to expire.
        if faults == Faults::None && state.summary().sessions > 0 {
            return Err("idle sessions were not closed".to_owned());
        }
        Ok(self.tally)
    }
}
