//! I46: a leader refuses the writes that add data, and only those, exactly while its state has
//! reached the quota of the smallest member, a member lacks memory, or its disk is low on space.
//! Unless it is the disk, it accepts exactly the small writes that fit the reserve. A retry is never
//! refused if an attempt that came before it is executed.
//!
//! A token gets seven eighths of what the others leave of the reserve, and likewise of the room for
//! leases. A leader that finds the store full continues with what is left of the reserve.
//!
//! The leader proposes the limits that follow from the members' capacities when they change. A
//! default quota never rises until it has heard the quota of every member.
//!
//! This catches a quota that is ignored, blocks deletes, outlasts the shortage, or is lifted by a
//! new leader that has not heard the smallest member yet.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::capacity::{Capacity, Policy};
use quorate_protocol::types::{Entry, Index, NodeId, Payload, Term};
use quorate_raft::Status;
use quorate_state::kv::{Account, Claim, Command, LEASE_BYTES, Retention};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::oracle::needs_space;

/// How long a leader waits before it proposes a limit again: a second, by a clock that may be slow.
const TIMEOUT_US: u64 = 2_000_000;
/// What changes to tokens may add beyond the reserve.
const ACCESS_BYTES: u64 = 64 << 10;
/// No run's history reaches this size, so larger limits count as equal.
const AMPLE_BYTES: u64 = 64 << 20;

/// What one process knows, and what it must decide.
#[derive(Debug)]
struct Heard {
    /// The nodes' capacities, including its own.
    capacities: BTreeMap<NodeId, Capacity>,
    policy: Policy,
    is_short: bool,
    /// How many more leases fit, if leases take more room than is free.
    scarce_leases: Option<u64>,
    is_disk_full: bool,
    /// The lowest size, without sessions, since it has found the store full.
    reserve_from: Option<u64>,
    /// Whether it has found room in the store since it began to lead.
    had_room: bool,
    /// The writes of the current round, each with whether it must be refused.
    verdicts: Vec<(Bytes, bool)>,
    /// Until when it may wait for the retention that it has proposed.
    awaits_retention: u64,
    /// The same for the limit on replies.
    awaits_reply_limit: u64,
    /// What its replies take beyond their counted size. The oracle does not model memory.
    uncounted_bytes: u64,
}

impl Heard {
    fn new(policy: Policy) -> Self {
        Self {
            capacities: BTreeMap::new(),
            policy,
            is_short: false,
            scarce_leases: None,
            is_disk_full: false,
            reserve_from: None,
            had_room: false,
            verdicts: Vec::new(),
            awaits_retention: 0,
            awaits_reply_limit: 0,
            uncounted_bytes: 0,
        }
    }

    fn misses_member(&self, status: &Status) -> bool {
        status.membership.ids().any(|id| !self.capacities.contains_key(&id))
    }

    /// The limits that the cluster should have.
    fn wanted(&self, known: &GlobalState, status: &Status) -> Retention {
        let Policy { has_own_quota, has_own_history, recent_ms, .. } = self.policy;
        let least = |of: fn(&Capacity) -> u64| {
            let members = status.membership.ids().chain([status.id]);
            members.filter_map(|id| self.capacities.get(&id)).map(of).min().unwrap_or(0)
        };
        let quota = least(|it| it.quota_bytes);
        let disk = least(|it| it.history_disk_bytes);
        let memory = if has_own_history { u64::MAX } else { least(|it| it.history_memory_bytes) };
        let recent = if has_own_quota { disk.min(quota) } else { disk };
        let old = known.oracle.retention_at(applied(known, status).0);
        let old = old.filter(|_| self.misses_member(status));
        let held = |new: u64, of: fn(Retention) -> u64| old.map_or(new, of).min(new);
        capped(Retention {
            recent_ms,
            recent_bytes: if has_own_history { 0 } else { held(recent, |it| it.recent_bytes) },
            removal_bytes: held(disk.min(quota), |it| it.removal_bytes),
            memory_bytes: held(memory, |it| it.memory_bytes),
            quota_bytes: if has_own_quota { quota } else { held(quota, |it| it.quota_bytes) },
        })
    }

    /// The limit on replies, if the store needs a new one.
    fn due_reply_limit(&self, known: &GlobalState, status: &Status) -> Option<u64> {
        let quota = self.wanted(known, status).quota_bytes;
        let usual = (quota / 8).min(256 << 20).max(self.policy.least_reply_bytes);
        let sizes = known.oracle.sizes_at(applied(known, status))?;
        let bytes = if self.uncounted_bytes > usual {
            (sizes.account.replies * usual / (2 * self.uncounted_bytes)).clamp(1, usual)
        } else {
            usual
        };
        let is_needed = sizes.reply_limit > 0 || sizes.account.replies > bytes;
        (is_needed && sizes.reply_limit != bytes).then_some(bytes)
    }

    /// Decides which of the writes that were looked up fit the reserve.
    fn share_reserve(&mut self, quota: u64, account: Account, looked_up: &[(Bytes, Claim)]) {
        let size = account.keys + account.leases + account.access;
        let reserve = (quota / 16).min(4 << 20);
        let excess = account.total().checked_sub(quota).unwrap_or(u64::MAX);
        let earlier = if self.had_room { 0 } else { looked_up[0].1.all_overwrites };
        let first = size - earlier.min(excess).min(reserve);
        let from = *self.reserve_from.insert(self.reserve_from.unwrap_or(first).min(size));
        let mut used = size - from;
        let mut held = BTreeMap::new();
        for (command, claim) in looked_up.iter().filter(|(it, _)| needs_space(it)) {
            let Claim { growth, token, overwrites, .. } = *claim;
            let held = held.entry(token).or_insert(overwrites.min(size - from));
            let extra = if growth.changes_access { ACCESS_BYTES } else { 0 };
            let left = (reserve + extra).checked_sub(used + growth.most_bytes);
            let has_room =
                left.is_some_and(|left| token.is_none() || extra > 0 || *held / 7 <= left);
            let fits = growth.most_bytes == 0 || (growth.is_small && has_room);
            if fits {
                used += growth.most_bytes;
                *held += growth.most_bytes;
            }
            self.verdicts.push((command.clone(), !fits));
        }
    }

    /// Decides which of the leases that were looked up fit their tokens' shares.
    fn share_leases(&mut self, mut free: u64, looked_up: &[(Bytes, Claim)]) {
        let mut held = BTreeMap::new();
        for (command, claim) in looked_up.iter().filter(|(it, _)| is_tenants_lease(it)) {
            let held = held.entry(claim.token).or_insert(claim.leases);
            let fits = *held / 7 < free;
            *held += u64::from(fits);
            free -= u64::from(fits);
            self.verdicts.push((command.clone(), !fits));
        }
    }

    fn check_decision(
        &mut self,
        known: &GlobalState,
        status: &Status,
        bytes: &Bytes,
        is_refused: bool,
    ) -> Result<(), String> {
        let command = Command::decode(bytes).map_err(|error| error.to_string())?;
        let wanted = self.wanted(known, status);
        let is_right = match command {
            Command::Retain(retention) => {
                self.awaits_retention = known.now + TIMEOUT_US;
                capped(retention) == wanted
                    && known.oracle.retention_at(applied(known, status).0) != Some(retention)
            }
            Command::LimitReplies { bytes } => {
                self.awaits_reply_limit = known.now + TIMEOUT_US;
                self.due_reply_limit(known, status) == Some(bytes)
            }
            _ if self.is_disk_full => is_refused == needs_space(bytes),
            _ if (self.is_short && needs_space(bytes))
                || (self.scarce_leases.is_some() && is_tenants_lease(bytes)) =>
            {
                self.verdicts.contains(&(bytes.clone(), is_refused))
            }
            _ => !is_refused,
        };
        let done = if is_refused { "refused" } else { "proposed" };
        if is_right {
            Ok(())
        } else {
            Err(format!("under {wanted:?}, this is {done}: {command:?}"))
        }
    }

    fn check_nothing_is_due(&self, known: &GlobalState, status: &Status) -> Result<(), String> {
        let new = self.wanted(known, status);
        let is_far = |one: u64, other: u64| one.abs_diff(other) > one.max(other) / 8;
        let is_outdated = |old: Retention| {
            (old.quota_bytes, old.memory_bytes) != (new.quota_bytes, new.memory_bytes)
                || is_far(old.recent_bytes, new.recent_bytes)
                || is_far(old.removal_bytes, new.removal_bytes)
        };
        let old = known.oracle.retention_at(applied(known, status).0).map(capped);
        if known.now > self.awaits_retention && old.is_some_and(is_outdated) {
            return Err(format!("{new:?} is not proposed in place of {old:?}"));
        }
        match self.due_reply_limit(known, status).filter(|_| known.now > self.awaits_reply_limit) {
            Some(bytes) => Err(format!("no limit of {bytes} bytes on the replies is proposed")),
            None => Ok(()),
        }
    }
}

fn is_tenants_lease(command: &Bytes) -> bool {
    Command::decode(command).is_ok_and(|it| it.token().is_some() && it.grants_lease())
}

fn applied(known: &GlobalState, status: &Status) -> Index {
    known.nodes.get(&status.id).map_or(Index(0), |node| node.applied)
}

fn capped(limits: Retention) -> Retention {
    Retention {
        recent_bytes: limits.recent_bytes.min(AMPLE_BYTES),
        memory_bytes: limits.memory_bytes.min(AMPLE_BYTES),
        ..limits
    }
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
    fn of(&mut self, node: NodeId) -> Result<&mut Heard, &'static str> {
        self.nodes.get_mut(&node).ok_or("a node has no quota")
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
    fn check_rise(&mut self, known: &GlobalState, entry: &Entry) -> Result<(), String> {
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

impl Invariant for Quota {
    fn id(&self) -> &'static str {
        "I46"
    }

    fn claim(&self) -> &'static str {
        "a store is full exactly at its smallest member's quota; it then refuses only writes that \
         add data and do not fit the reserve, and never the retry of an executed write; a default \
         quota rises only after every member has reported its own"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match *fact {
            Fact::Stopped { node, .. } => drop(self.nodes.remove(&node)),
            Fact::QuotaSet { node, capacity, policy } => {
                let heard = self.nodes.entry(node).or_insert_with(|| Heard::new(policy));
                heard.capacities = [(node, capacity)].into();
                heard.policy = policy;
            }
            Fact::QuotaHeard { node, from, capacity } => {
                self.of(node)?.capacities.insert(from, capacity);
            }
            Fact::Admits { status, account, is_disk_full, has_followed, is_current, looked_up } => {
                let heard = self.of(status.id)?;
                let quota = heard.wanted(known, status).quota_bytes;
                let lacks = |id| heard.capacities.get(&id).is_some_and(|it| it.lacks_memory);
                heard.is_short = account.total() >= quota || status.membership.ids().any(lacks);
                heard.is_disk_full = is_disk_full;
                heard.verdicts.clear();
                let has_room = !(heard.is_short || is_disk_full);
                if has_followed || has_room {
                    heard.reserve_from = None;
                    heard.had_room = has_room && is_current;
                }
                let free = quota.saturating_sub(account.total());
                let is_scarce = has_room && account.access > 0 && account.leases >= free;
                heard.scarce_leases = is_scarce.then(|| free.div_ceil(LEASE_BYTES));
                if let Some(free) = heard.scarce_leases {
                    heard.share_leases(free, looked_up);
                }
                if heard.is_short && !is_disk_full && !looked_up.is_empty() {
                    heard.share_reserve(quota, account, looked_up);
                }
            }
            Fact::LimitsTended { status, uncounted_bytes } => {
                let heard = self.of(status.id)?;
                heard.uncounted_bytes = uncounted_bytes;
                return heard.check_nothing_is_due(known, status);
            }
            Fact::Weighed { status, command: bytes, is_refused, reached, uncounted_bytes } => {
                let heard = self.of(status.id)?;
                heard.uncounted_bytes = uncounted_bytes;
                let is_guarded = !heard.policy.has_own_quota && heard.misses_member(status);
                if is_guarded && matches!(Command::decode(bytes), Ok(Command::Retain(_))) {
                    self.guarded.insert((status.term, bytes.clone()));
                } else {
                    self.guarded.remove(&(status.term, bytes.clone()));
                }
                if let Some(write) = Command::write_id(bytes).filter(|_| is_refused) {
                    let latest = self.refused.entry((write.session, write.id)).or_default();
                    *latest = reached.max(*latest);
                    self.check_retry((write.session, write.id))?;
                }
                return self.of(status.id)?.check_decision(known, status, bytes, is_refused);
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
