//! I46: a leader refuses the writes that add data, and only those, exactly while its state has
//! reached the quota of the smallest member. A default quota never rises until the leader has heard
//! the quota of every member. The leader accepts an overwrite that adds nothing, and may accept one
//! that fits the reserve. A retry is never refused if an attempt that came before it is executed.
//!
//! This catches a quota that is ignored, blocks deletes, outlasts the shortage, or is lifted by a
//! new leader that has not heard the smallest member yet.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_protocol::types::{Entry, Index, NodeId, Payload, Term};
use quorate_raft::Status;
use quorate_state::kv::{Command, WriteOp};

use super::Invariant;
use crate::facts::Fact;
use crate::known::Known;

/// The quotas that one process knows, including its own.
#[derive(Debug, Default)]
struct Heard {
    quotas: BTreeMap<NodeId, u64>,
    is_chosen: bool,
}

/// The quota is enforced, and no more than that.
#[derive(Debug, Default)]
pub(super) struct Quota {
    nodes: BTreeMap<NodeId, Heard>,
    /// The retentions that must not raise the quota, because the leader had not heard from some
    /// member.
    guarded: BTreeSet<(Term, Bytes)>,
    /// The term of the latest retention in the log.
    recorded_in: Term,
    /// Where each write was executed, by session and id.
    executed: BTreeMap<(u64, u64), Index>,
    /// For each refused write, the last index at which it must not be executed.
    refused: BTreeMap<(u64, u64), Index>,
}

impl Quota {
    /// A leader's quota, and whether it must not rise.
    fn of(&self, known: &Known, status: &Status) -> Option<(u64, bool)> {
        let Heard { quotas, is_chosen } = self.nodes.get(&status.id)?;
        let members = || status.membership.ids().chain([status.id]).map(|id| quotas.get(&id));
        let is_guarded = !is_chosen && members().any(|quota| quota.is_none());
        let recorded = known.oracle.retention_at(known.nodes.get(&status.id)?.applied.0);
        let recorded = recorded.filter(|_| is_guarded).map(|it| it.quota_bytes);
        Some((members().flatten().copied().chain(recorded).min()?, is_guarded))
    }

    fn check_retry(&self, write: (u64, u64)) -> Result<(), String> {
        match (self.executed.get(&write), self.refused.get(&write)) {
            (Some(executed), Some(reached)) if executed <= reached => {
                Err(format!("write {write:?} is executed at {executed}, and its retry is refused"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a guarded retention does not raise the quota. A leader may still undo its own
    /// decrease, if that was uncommitted when it proposed again.
    fn check_rise(&mut self, known: &Known, entry: &Entry) -> Result<(), String> {
        let Payload::Command(command) = &entry.payload else { return Ok(()) };
        let Ok(Command::Retain(new)) = Command::decode(command) else { return Ok(()) };
        let is_own = std::mem::replace(&mut self.recorded_in, entry.term) == entry.term;
        let is_guarded = !is_own && self.guarded.contains(&(entry.term, command.clone()));
        match known.oracle.retention_at(entry.index.0 - 1) {
            Some(old) if is_guarded && new.quota_bytes > old.quota_bytes => {
                Err(format!("{new:?} raises the quota of {old:?} while a member is unheard"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Whether a command must be refused at the quota; `None` if this check does not know. `stored` is the
/// length of the value that it overwrites.
fn adds_data(command: &Command, stored: Option<usize>, quota: u64) -> Option<bool> {
    match command {
        Command::By { command, .. } => adds_data(command, stored, quota),
        Command::Write { op, .. } => match op {
            WriteOp::Put { value, .. } => {
                let Some(stored) = stored else { return Some(true) };
                let added = value.len().saturating_sub(stored) as u64;
                (added == 0 || added > quota / 16).then_some(added > 0)
            }
            WriteOp::Append { value, .. } => (!value.is_empty()).then_some(true),
            WriteOp::Increment { .. } => stored.is_none().then_some(true),
            WriteOp::GrantLease { .. } => Some(true),
            WriteOp::Delete { .. }
            | WriteOp::DeleteRange { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::EndLeaseWhenEmpty { .. }
            | WriteOp::SetQuota { .. }
            | WriteOp::Compact { .. }
            | WriteOp::Update { value: None, .. }
            | WriteOp::CompareAndSwap { value: None, .. } => Some(false),
            WriteOp::Update { .. }
            | WriteOp::CompareAndSwap { .. }
            | WriteOp::Transaction(_)
            | WriteOp::Access(_)
            | WriteOp::Users(_)
            | WriteOp::Copy(_) => None,
        },
        _ => Some(false),
    }
}

fn check_command(
    command: &Command,
    (size, stored): (u64, Option<usize>),
    quota: u64,
    is_refused: bool,
) -> Result<(), String> {
    if let Command::Retain(retention) = command
        && retention.quota_bytes != quota
    {
        return Err(format!("a quota of {} is proposed instead of {quota}", retention.quota_bytes));
    }
    let must_refuse = if size < quota { Some(false) } else { adds_data(command, stored, quota) };
    if must_refuse == Some(!is_refused) {
        let done = if is_refused { "refused" } else { "proposed" };
        return Err(format!("at {size} bytes and a quota of {quota}, this is {done}: {command:?}"));
    }
    Ok(())
}

impl Invariant for Quota {
    fn id(&self) -> &'static str {
        "I46"
    }

    fn claim(&self) -> &'static str {
        "only writes that add data are refused, exactly at the smallest member's quota and \
         beyond the reserve, never a retry of an executed write, and a default quota never rises \
         while a member is unheard"
    }

    fn check(&mut self, known: &Known, fact: &Fact<'_>) -> Result<(), String> {
        match *fact {
            Fact::QuotaSet { node, quota_bytes, is_chosen } => {
                self.nodes.insert(node, Heard { quotas: [(node, quota_bytes)].into(), is_chosen });
            }
            Fact::QuotaHeard { node, from, quota_bytes } => {
                self.nodes.entry(node).or_default().quotas.insert(from, quota_bytes);
            }
            Fact::Weighed { status, command: bytes, size, stored, is_refused, reached } => {
                let (quota, is_guarded) = self.of(known, status).ok_or("a node has no quota")?;
                let command = Command::decode(bytes).map_err(|error| error.to_string())?;
                if is_guarded && matches!(command, Command::Retain(_)) {
                    self.guarded.insert((status.term, bytes.clone()));
                } else {
                    self.guarded.remove(&(status.term, bytes.clone()));
                }
                if let Some(write) = Command::write_id(bytes).filter(|_| is_refused) {
                    let latest = self.refused.entry((write.session, write.id)).or_default();
                    *latest = reached.max(*latest);
                    self.check_retry((write.session, write.id))?;
                }
                return check_command(&command, (size, stored), quota, is_refused);
            }
            Fact::Applied { entry, .. } if known.newly_executed.is_some() => {
                if let Some(execution) = known.oracle.at(entry.index.0).filter(|it| it.fresh) {
                    self.executed.insert((execution.session, execution.id), entry.index);
                    self.check_retry((execution.session, execution.id))?;
                }
                return self.check_rise(known, entry);
            }
            _ => {}
        }
        Ok(())
    }
}
