//! Checks users and roles ([`quorate_state::kv::users`]) against a model.
//!
//! Commands reach the log late and out of order, so rights change while they are under way. Two
//! real state machines apply the log, and one is often rebuilt from a snapshot. Raft and the
//! network are left to [`world`](crate::world).

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use quorate_protocol::types::{Entry, Index, Payload, Term, TokenId};
use quorate_protocol::wire::client::ErrorCode;
use quorate_state::kv::{Builder, Command, RecordError, StateMachine, WriteOp};

use crate::chance::Chance;
pub use model::CommandOutcome;
use model::Model;

mod model;
mod workload;

/// The short name of the claim.
pub const ID: &str = "U1";

/// What [`run`] checks.
pub const CLAIM: &str =
    "a user's write is executed only if its login and roles allow it at its position in the log";

const COMMANDS: u64 = 1_000;
/// A command can be overtaken by this many others.
const DELAY: u64 = 8;

/// Runs the simulation that a seed describes. Returns the verdicts that occurred.
///
/// # Errors
/// A description of how [`CLAIM`] was violated.
pub fn run(seed: u64) -> Result<BTreeSet<CommandOutcome>, String> {
    let mut chance = Chance::stream(seed, "users", 0, 0);
    let mut replicas = Replicas::default();
    let mut under_way = BTreeMap::new();
    let mut verdicts = BTreeSet::new();
    replicas.apply(0, &WriteOp::GrantLease { lease: workload::LEASE, ttl_ms: 60_000 })?;
    for now in 0..COMMANDS {
        let manages = chance.percent(40);
        let user =
            if manages && chance.percent(90) { "root" } else { chance.pick(&workload::USERS) };
        let login = replicas.model.logins.get(user).copied().unwrap_or(0);
        let op = if manages { workload::change(&mut chance) } else { workload::write(&mut chance) };
        under_way.insert((now + chance.below(DELAY), now), (login, op));
        while let Some(due) = under_way.first_entry().filter(|first| first.key().0 <= now) {
            let (login, op) = due.remove();
            let verdict = replicas.apply(login, &op);
            verdicts.insert(verdict.map_err(|what| format!("{op:?} by login {login}: {what}"))?);
        }
        if chance.percent(3) {
            replicas.follower = rebuilt(&replicas.leader).map_err(|error| error.to_string())?;
        }
    }
    Ok(verdicts)
}

#[derive(Default)]
struct Replicas {
    leader: StateMachine,
    follower: StateMachine,
    model: Model,
}

impl Replicas {
    fn apply(&mut self, login: u64, op: &WriteOp) -> Result<CommandOutcome, String> {
        let index = self.leader.position().index.next();
        let entry = entry(index, login, op.clone());
        let result = self.leader.apply(&entry);
        if self.follower.apply(&entry) != result || self.follower.hash() != self.leader.hash() {
            return Err(format!("the replicas differ at index {index}"));
        }
        let verdict = match result.and_then(Result::err).map(|failure| failure.code) {
            None => CommandOutcome::Done,
            Some(ErrorCode::Unauthenticated) => CommandOutcome::Stranger,
            Some(ErrorCode::PermissionDenied) => CommandOutcome::Denied,
            Some(_) => CommandOutcome::Refused,
        };
        let wanted = self.model.apply(index.0, login, op);
        if verdict != wanted {
            return Err(format!("{verdict:?} at index {index}, but {wanted:?} in the model"));
        }
        Ok(verdict)
    }
}

fn entry(index: Index, login: u64, op: WriteOp) -> Entry {
    let mut bytes = BytesMut::new();
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1_024, op }
        .encode_by(TokenId::new(login), &mut bytes);
    Entry { term: Term(1), index, payload: Payload::Command(bytes.freeze()) }
}

fn rebuilt(state: &StateMachine) -> Result<StateMachine, RecordError> {
    let mut builder = Builder::new();
    state.records(&Bytes::new()).try_for_each(|record| builder.add(&record.name, &record.value))?;
    builder.finish()
}
