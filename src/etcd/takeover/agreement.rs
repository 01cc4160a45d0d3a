//! One member's part in a takeover.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::types::{ClusterId, Membership, Moment, Position};

use super::database_choice::{Choice, choose, needed, newest};
use super::members::{AddressOf, address, former_id, membership_of};
use super::restored_cluster_ids::{awaiting, refuse_sibling_clusters, salted};
use super::wait_reasons::describe;
use super::{
    Action, Caller, Conversion, Input, Prepared, Report, Stage, Start, Wait, force_new_cluster,
};
use crate::file::StoredMember;

/// How long a majority of restored members waits for the others.
const MAJORITY_WAIT: Duration = Duration::from_secs(5);
/// How long a member that was restored alone listens for a [`Caller`], which calls several times a
/// second.
const CALLER_WAIT: Duration = Duration::from_secs(1);

type Stages = [(String, Stage)];

/// The state machine of one member.
#[derive(Debug)]
pub struct Takeover {
    own: Report,
    is_forced: bool,
    address_of: AddressOf,
    /// The peer addresses of the other members. A member that lags learns of new ones from them.
    others: BTreeSet<String>,
    /// The members that a forced member leaves, until they have answered.
    leaves: Option<Membership>,
    /// If this member was restored as a cluster of one, the other hosts in its flags.
    listed: Option<Vec<String>>,
    prepared: Option<Prepared>,
    /// The source of the store that is being written.
    converting: Option<Report>,
    first_answer: Option<Moment>,
    /// Since when a majority of restored members has had this member's store.
    majority_since: Option<Moment>,
}

impl Takeover {
    /// Begins a takeover, or goes on with an earlier one. The first input is [`Input::Ready`].
    ///
    /// # Errors
    /// Why etcd's members cannot become Quorate's.
    pub fn new(start: Start) -> Result<Self, String> {
        let Start { mut own, prepared, is_forced, address, mut listed, address_of } = start;
        let member = own.account.member;
        let mut others = others_in(&own, member, address_of)?;
        listed.retain(|it| *it != address);
        let listed = (own.account.is_restored && others.is_empty()).then_some(listed);
        let mut leaves = None;
        if is_forced {
            let (members, id) = membership_of(&own.account, member, address_of)?;
            others = force_new_cluster::others(&members, id, &address).into_iter().collect();
            leaves = Some(members);
            own.account.members.retain(|it| it.id == member);
            own.account.members.iter_mut().for_each(|it| it.is_learner = false);
        }
        let prepared = prepared.filter(|it| it.own == held(&own) && it.is_forced == is_forced);
        Ok(Self {
            own,
            is_forced,
            address_of,
            others,
            leaves,
            listed,
            prepared,
            converting: None,
            first_answer: None,
            majority_since: None,
        })
    }

    /// What the other members must be told from now on, before the last action is carried out.
    #[must_use]
    pub fn stage(&self) -> Stage {
        if self.is_forced {
            return Stage::Leaving(former_id(&self.own.account));
        }
        Stage::Waiting { report: self.own.clone().into(), prepared: self.cluster() }
    }

    /// The peer addresses that this member asks.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.others.iter().chain(self.listed.iter().flatten()).cloned().collect()
    }

    /// Takes the result of the last action, and returns the next action.
    ///
    /// # Panics
    /// If a store was written that was not asked for.
    pub fn step(&mut self, now: Moment, input: Input) -> Action {
        match input {
            Input::Ready => {
                self.converting = None;
                Action::Ask(self.addresses())
            }
            Input::Answered { stages, caller } => {
                self.hear(now, &stages, caller.as_ref()).unwrap_or_else(Action::Refuse)
            }
            Input::Written(cluster) => {
                let source = self.converting.clone().expect("a store was asked for");
                let prepared =
                    Prepared { cluster, source, own: held(&self.own), is_forced: self.is_forced };
                self.prepared = Some(prepared.clone());
                Action::Record(prepared.into())
            }
            Input::NotCopied(why) => {
                self.converting = None;
                Action::Wait(Wait::Database(why))
            }
        }
    }

    /// The id of the store that is whole and recorded, and is not being replaced.
    fn cluster(&self) -> Option<ClusterId> {
        self.prepared.as_ref().filter(|_| self.converting.is_none()).map(|it| it.cluster)
    }

    fn hear(
        &mut self,
        now: Moment,
        stages: &Stages,
        caller: Option<&Caller>,
    ) -> Result<Action, String> {
        let first_answer = *self.first_answer.get_or_insert(now);
        if self.listed.is_some() {
            refuse_sibling_clusters(&self.own.account, stages, caller)?;
        }
        if let Some(members) = self.leaves.take() {
            force_new_cluster::check(former_id(&self.own.account), &members, stages)?;
            self.others.clear();
        }
        // The hosts that a sole member asks are not its fellow members.
        let action = self.agree(now, if self.others.is_empty() { &[] } else { stages })?;
        let listens = self.listed.is_some() && now.since(first_answer) < CALLER_WAIT;
        Ok(match action {
            Action::Switch { .. } if listens => Action::Wait(Wait::Callers),
            action => action,
        })
    }

    fn agree(&mut self, now: Moment, stages: &Stages) -> Result<Action, String> {
        let own = self.own.clone();
        let mut reports = vec![&own];
        for (address, stage) in stages {
            match stage {
                Stage::Running { cluster, .. } if Some(*cluster) == self.cluster() => {
                    return Ok(self.switch());
                }
                Stage::Running { former, .. } if *former == Some(former_id(&own.account)) => {
                    return Err(force_new_cluster::removed_by(address));
                }
                Stage::Waiting { report, .. } if report.account.cluster == own.account.cluster => {
                    reports.push(report);
                }
                _ => {}
            }
        }
        self.others.extend(others_in(newest(&reports), own.account.member, self.address_of)?);
        let source = match choose(&reports) {
            Choice::Refuse(why) => return Err(why),
            Choice::Wait(missing) => return self.wait_for(&missing, stages),
            Choice::Take(source) => source,
        };
        let salt = if source.account.is_restored { self.salt(&reports, stages) } else { 0 };
        let is_current =
            |it: &Prepared| it.source == *source && salted(it.cluster, salt) == it.cluster;
        if self.prepared.as_ref().is_some_and(is_current) {
            self.await_others(now, source, stages)
        } else {
            self.prepare(source, salt)
        }
    }

    fn prepare(&mut self, source: &Report, salt: u64) -> Result<Action, String> {
        let (account, own) = (&source.account, self.own.account.member);
        let (members, id) = membership_of(account, own, self.address_of)?;
        let holder = account.members.iter().find(|it| it.id == account.member && it.id != own);
        let holder = holder.map(|it| address(it, self.address_of)).transpose()?;
        let former = self.is_forced.then(|| former_id(account));
        self.converting = Some(source.clone());
        // A member that has switched to the earlier store needs time to start and to say so.
        self.majority_since = None;
        let conversion = Conversion { source: source.clone(), holder, members, id, salt, former };
        Ok(Action::Prepare(conversion.into()))
    }

    fn await_others(
        &mut self,
        now: Moment,
        source: &Report,
        stages: &Stages,
    ) -> Result<Action, String> {
        let ready = stages.iter().filter_map(|(_, stage)| match stage {
            Stage::Waiting { report, prepared } if *prepared == self.cluster() => {
                Some(report.account.member)
            }
            _ => None,
        });
        let ready: Vec<_> = ready.chain([self.own.account.member]).collect();
        let late: Vec<_> = needed(&source.account).filter(|it| !ready.contains(&it.id)).collect();
        // If a majority has never had a leader, then etcd has acknowledged nothing since its restore.
        let is_enough = source.account.is_restored && late.len() < ready.len();
        self.majority_since = is_enough.then(|| self.majority_since.unwrap_or(now));
        if late.is_empty() || self.majority_since.is_some_and(|it| now.since(it) > MAJORITY_WAIT) {
            return Ok(self.switch());
        }
        self.wait_for(&late, stages)
    }

    /// Restored members mix a random salt into their cluster id, and must all use the same one. If
    /// other members already run a cluster and wait for this member, it takes that cluster's salt.
    /// Otherwise the highest salt in the members' reports wins.
    fn salt(&self, reports: &[&Report], stages: &Stages) -> u64 {
        let account = &self.own.account;
        let own = account.members.iter().find(|it| it.id == account.member);
        let own = own.and_then(|it| (self.address_of)(it.peers()));
        let running = own.zip(self.cluster()).and_then(|(own, it)| awaiting(&own, it, stages));
        running.map(|it| it.0).or(reports.iter().map(|it| it.salt).max()).unwrap_or(0)
    }

    fn switch(&self) -> Action {
        Action::Switch { calls: self.listed.clone().unwrap_or_default() }
    }

    fn wait_for(&self, members: &[&StoredMember], stages: &Stages) -> Result<Action, String> {
        let mut each = Vec::new();
        for member in members {
            let address = address(member, self.address_of)?;
            let stage = stages.iter().find(|(at, _)| *at == address).map(|(_, stage)| stage);
            each.push((address, describe(&self.own.account, stage)));
        }
        Ok(Action::Wait(Wait::Members(each)))
    }
}

/// Changes when etcd has run with a quorum, or another snapshot was restored.
fn held(own: &Report) -> (u64, Position, Option<u64>) {
    (own.account.cluster, own.account.last, own.account.is_restored.then_some(own.hash))
}

fn others_in(report: &Report, own: u64, address_of: AddressOf) -> Result<BTreeSet<String>, String> {
    needed(&report.account).filter(|it| it.id != own).map(|it| address(it, address_of)).collect()
}
