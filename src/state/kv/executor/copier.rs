//! Executes the steps of a [copy](crate::kv::copy). A step that is refused has changed nothing.

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{ErrorCode, Failure};

use crate::kv::copy::{
    Begin, CopyOp, CopyState, CopyStep, HIGHEST_REVISION, Removal, Stage, Version, keys_digest,
    leases_digest,
};
use crate::kv::data::Data;
use crate::kv::dirty_records::Changes;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::users::Users;

/// Executes one command of a copy.
pub(super) struct Copier<'a> {
    data: &'a mut Data,
    changes: &'a mut Changes,
}

impl<'a> Copier<'a> {
    pub(super) fn new(data: &'a mut Data, changes: &'a mut Changes) -> Self {
        Self { data, changes }
    }

    /// Executes `op`. Returns the source's users if it has finished the copy.
    pub(super) fn execute(
        &mut self,
        op: CopyOp,
        has_users: bool,
    ) -> Result<Option<Users>, Failure> {
        match op {
            CopyOp::Begin(begin) => self.begin_copy(begin, has_users).map(|()| None),
            CopyOp::Raise(above) => self.raise(above).map(|()| None),
            CopyOp::Step(attempt, step) => {
                let copy = self.data.copy().filter(|copy| copy.attempt == attempt);
                let copy = copy.ok_or_else(|| refused("another attempt has replaced this one"))?;
                match copy.stage {
                    Stage::Done if matches!(step, CopyStep::Finish { .. }) => Ok(None),
                    Stage::Done => Err(refused("it is finished")),
                    Stage::Keys | Stage::Changes => self.copy_step(copy, step),
                }
            }
        }
    }

    fn raise(&mut self, above: u64) -> Result<(), Failure> {
        self.data.require_open()?;
        require(above < HIGHEST_REVISION, "the revision is too high")?;
        if self.data.revision() <= above {
            self.data.set_revision(above + 1);
            self.changes.history.restart_after(self.data.revision(), self.data.revision());
        }
        Ok(())
    }

    fn begin_copy(&mut self, begin: Begin, has_users: bool) -> Result<(), Failure> {
        let Begin { source, attempt, replaces, revision, compacted } = begin;
        if self.data.copy().is_some_and(|copy| copy.attempt == attempt) {
            return Ok(());
        }
        if let Some(copy) = self.data.copying() {
            require(copy.source == source, "this cluster is copying another etcd")?;
            require(copy.attempt == replaces, "another attempt has begun meanwhile")?;
        } else {
            let is_empty =
                self.data.map().len() == 0 && self.data.leases().len() == 0 && !has_users;
            require(is_empty, "this cluster is not empty: it has keys, leases or users")?;
            require(self.data.copy().is_none(), "it is finished")?;
        }
        require(revision >= self.data.revision(), "this cluster's revision is above the source's")?;
        require(
            revision < HIGHEST_REVISION && compacted <= revision + 1,
            "a revision is too high",
        )?;
        self.data.clear_keys(self.changes);
        self.data.set_revision(revision);
        self.changes.history.restart_after(revision, compacted);
        let stage = Stage::Keys;
        self.data.set_copy(Some(CopyState {
            source,
            attempt,
            stage,
            source_revision: revision,
            seen_at: 0,
        }));
        Ok(())
    }

    fn copy_step(&mut self, mut copy: CopyState, step: CopyStep) -> Result<Option<Users>, Failure> {
        let mut source_users = None;
        match step {
            CopyStep::Keys(_) if copy.stage != Stage::Keys => {}
            CopyStep::Keys(keys) => self.add_keys(&keys)?,
            CopyStep::Changes { after, until, changes: versions } => {
                self.follow((after, until), &versions)?;
                copy.stage = Stage::Changes;
            }
            CopyStep::Removal(removal) => {
                self.follow_removal(&removal)?;
                copy.stage = Stage::Changes;
            }
            CopyStep::Leases { granted, ended } => self.follow_leases(&granted, &ended)?,
            CopyStep::Seen { revision, at } => {
                copy.source_revision = copy.source_revision.max(revision);
                copy.seen_at = at;
            }
            CopyStep::Finish { revision, leases, users } => {
                require(copy.stage == Stage::Changes, "keys are missing")?;
                require(revision == self.data.revision(), "the revisions differ")?;
                let times = self.data.leases().times().map(|(lease, ttl_ms)| (lease.get(), ttl_ms));
                require(leases == leases_digest(times), "the leases differ")?;
                let all: Vec<LeaseId> =
                    self.data.leases().times().map(|(lease, _)| lease).collect();
                self.data.leases_mut().restart(&all, self.changes);
                copy = CopyState { stage: Stage::Done, source_revision: revision, ..copy };
                source_users = Some(users);
            }
        }
        self.data.set_copy(Some(copy));
        Ok(source_users)
    }

    fn add_keys(&mut self, keys: &[Version]) -> Result<(), Failure> {
        let fits = |key: &Version| {
            key.is_possible() && !key.is_removal() && key.mod_revision <= self.data.revision()
        };
        require(keys.iter().all(fits), "a key's revisions are impossible")?;
        for version in keys {
            if self.data.map().get(&version.key).is_none() {
                let slot = self.data.insert(&version.key, version.item());
                self.changes.written(slot, 0);
            }
        }
        Ok(())
    }

    fn follow(&mut self, (after, until): (u64, u64), versions: &[Version]) -> Result<(), Failure> {
        require(after <= self.data.revision(), "earlier revisions are missing")?;
        let fits =
            |it: &Version| it.is_possible() && (after + 1..=until).contains(&it.mod_revision);
        let are_possible = until < HIGHEST_REVISION
            && versions.iter().all(fits)
            && versions.is_sorted_by_key(|version| version.mod_revision);
        require(are_possible, "a change's revisions are impossible")?;
        let known = self.data.revision();
        for version in versions.iter().filter(|version| version.mod_revision > known) {
            self.data.copy_change(version, self.changes);
        }
        self.data.set_revision(known.max(until));
        Ok(())
    }

    fn follow_removal(&mut self, removal: &Removal) -> Result<(), Failure> {
        let Removal { revision, first, last, digest } = removal;
        if *revision <= self.data.revision() {
            return Ok(());
        }
        require(*revision == self.data.revision() + 1, "earlier revisions are missing")?;
        let lease = self.data.map().get(first).and_then(|item| item.lease);
        let end = [&last[..], &[0]].concat().max(first.to_vec());
        let in_range = || self.data.map().keys_between(first, Some(&end)).cloned().collect();
        let of_lease = || {
            let keys = lease
                .into_iter()
                .flat_map(|lease| self.data.leases().keys_of(lease))
                .filter(|key| (&first[..]..=&last[..]).contains(&&key[..]));
            keys.cloned().collect()
        };
        let matches =
            |keys: &Vec<SmallBytes>| keys_digest(keys.iter().map(|key| &key[..])) == *digest;
        let keys = Some(of_lease()).filter(matches).or_else(|| Some(in_range()).filter(matches));
        for key in keys.ok_or_else(|| refused("the removed keys are not one range or one lease"))? {
            self.data.copy_change(&Version::removal(key.bytes(), *revision), self.changes);
        }
        self.data.set_revision(*revision);
        Ok(())
    }

    fn follow_leases(&mut self, granted: &[(u64, u64)], ended: &[u64]) -> Result<(), Failure> {
        require(granted.iter().all(|(lease, _)| *lease != 0), "a lease has the number 0")?;
        let granted =
            granted.iter().filter_map(|(lease, ttl_ms)| Some((LeaseId::new(*lease)?, *ttl_ms)));
        let ended = ended.iter().copied().filter_map(LeaseId::new);
        for lease in ended.chain(granted.clone().map(|(lease, _)| lease)) {
            self.data.leases_mut().end(lease, self.changes);
        }
        for (lease, ttl_ms) in granted {
            // This fails only for a lease that is listed twice.
            _ = self.data.leases_mut().grant(lease, ttl_ms, self.changes);
        }
        Ok(())
    }
}

fn require(condition: bool, why: &str) -> Result<(), Failure> {
    if condition { Ok(()) } else { Err(refused(why)) }
}

fn refused(why: &str) -> Failure {
    Failure::new(ErrorCode::BadRequest, format!("the copy was refused: {why}"))
}
