//! Executes the steps of a [copy](crate::kv::copy). A step that is refused has changed nothing.

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{ErrorCode, Failure};

use super::Data;
use crate::kv::copy::{
    Begin, CopyOp, CopyState, CopyStep, HIGHEST_REVISION, Removal, Stage, Version, keys_digest,
    leases_digest, takes_no_writes,
};
use crate::kv::dirty_records::Changes;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::users::Users;

impl Data {
    /// The copy that is under way.
    pub(in crate::kv) fn copying(&self) -> Option<CopyState> {
        self.copy.filter(|copy| copy.stage != Stage::Done)
    }

    /// Refuses a write of a client while a copy is under way.
    pub(in crate::kv) fn require_open(&self) -> Result<(), Failure> {
        self.copying().map_or(Ok(()), |_| Err(takes_no_writes()))
    }

    /// Executes `op`. Returns the source's users if it has finished the copy.
    pub(in crate::kv) fn execute_copy(
        &mut self,
        op: CopyOp,
        has_users: bool,
        changes: &mut Changes,
    ) -> Result<Option<Users>, Failure> {
        match op {
            CopyOp::Begin(begin) => self.begin_copy(begin, has_users, changes).map(|()| None),
            CopyOp::Raise(above) => self.raise(above, changes).map(|()| None),
            CopyOp::Step(attempt, step) => {
                let copy = self.copy.filter(|copy| copy.attempt == attempt);
                let copy = copy.ok_or_else(|| refused("another attempt has replaced this one"))?;
                match copy.stage {
                    Stage::Done if matches!(step, CopyStep::Finish { .. }) => Ok(None),
                    Stage::Done => Err(refused("it is finished")),
                    Stage::Keys | Stage::Changes => self.copy_step(copy, step, changes),
                }
            }
        }
    }

    fn raise(&mut self, above: u64, changes: &mut Changes) -> Result<(), Failure> {
        self.require_open()?;
        require(above < HIGHEST_REVISION, "the revision is too high")?;
        if self.revision <= above {
            self.revision = above + 1;
            changes.history.restart_after(self.revision, self.revision);
        }
        Ok(())
    }

    fn begin_copy(
        &mut self,
        begin: Begin,
        has_users: bool,
        changes: &mut Changes,
    ) -> Result<(), Failure> {
        let Begin { source, attempt, replaces, revision, compacted } = begin;
        if self.copy.is_some_and(|copy| copy.attempt == attempt) {
            return Ok(());
        }
        if let Some(copy) = self.copying() {
            require(copy.source == source, "this cluster is copying another etcd")?;
            require(copy.attempt == replaces, "another attempt has begun meanwhile")?;
        } else {
            let is_empty = self.map.len() == 0 && self.leases.len() == 0 && !has_users;
            require(is_empty, "this cluster is not empty: it has keys, leases or users")?;
            require(self.copy.is_none(), "it is finished")?;
        }
        require(revision >= self.revision, "this cluster's revision is above the source's")?;
        require(
            revision < HIGHEST_REVISION && compacted <= revision + 1,
            "a revision is too high",
        )?;
        self.clear_keys(changes);
        self.revision = revision;
        changes.history.restart_after(revision, compacted);
        let stage = Stage::Keys;
        self.copy =
            Some(CopyState { source, attempt, stage, source_revision: revision, seen_at: 0 });
        Ok(())
    }

    fn clear_keys(&mut self, changes: &mut Changes) {
        for (key, item) in std::mem::take(&mut self.map).iter() {
            self.leases.reattach(key, item.lease, None);
            changes.removed(key, item.create_revision);
            self.sums.remove(key, item);
        }
    }

    fn copy_step(
        &mut self,
        mut copy: CopyState,
        step: CopyStep,
        changes: &mut Changes,
    ) -> Result<Option<Users>, Failure> {
        let mut brought = None;
        match step {
            CopyStep::Keys(_) if copy.stage != Stage::Keys => {}
            CopyStep::Keys(keys) => self.add_keys(&keys, changes)?,
            CopyStep::Changes { after, until, changes: versions } => {
                self.follow((after, until), &versions, changes)?;
                copy.stage = Stage::Changes;
            }
            CopyStep::Removal(removal) => {
                self.follow_removal(&removal, changes)?;
                copy.stage = Stage::Changes;
            }
            CopyStep::Leases { granted, ended } => self.follow_leases(&granted, &ended, changes)?,
            CopyStep::Seen { revision, at } => {
                copy.source_revision = copy.source_revision.max(revision);
                copy.seen_at = at;
            }
            CopyStep::Finish { revision, leases, users } => {
                require(copy.stage == Stage::Changes, "keys are missing")?;
                require(revision == self.revision, "the revisions differ")?;
                let times = self.leases.times().map(|(lease, ttl_ms)| (lease.get(), ttl_ms));
                require(leases == leases_digest(times), "the leases differ")?;
                let all: Vec<LeaseId> = self.leases.times().map(|(lease, _)| lease).collect();
                self.leases.restart(&all, changes);
                copy = CopyState { stage: Stage::Done, source_revision: revision, ..copy };
                brought = Some(users);
            }
        }
        self.copy = Some(copy);
        Ok(brought)
    }

    fn add_keys(&mut self, keys: &[Version], changes: &mut Changes) -> Result<(), Failure> {
        let fits = |key: &Version| {
            key.is_possible() && !key.is_removal() && key.mod_revision <= self.revision
        };
        require(keys.iter().all(fits), "a key's revisions are impossible")?;
        for version in keys {
            if self.map.get(&version.key).is_none() {
                changes.written(self.insert(&version.key, version.item()), 0);
            }
        }
        Ok(())
    }

    fn follow(
        &mut self,
        (after, until): (u64, u64),
        versions: &[Version],
        changes: &mut Changes,
    ) -> Result<(), Failure> {
        require(after <= self.revision, "earlier revisions are missing")?;
        let fits =
            |it: &Version| it.is_possible() && (after + 1..=until).contains(&it.mod_revision);
        let are_possible = until < HIGHEST_REVISION
            && versions.iter().all(fits)
            && versions.is_sorted_by_key(|version| version.mod_revision);
        require(are_possible, "a change's revisions are impossible")?;
        let known = self.revision;
        for version in versions.iter().filter(|version| version.mod_revision > known) {
            self.follow_one(version, changes);
        }
        self.revision = known.max(until);
        Ok(())
    }

    fn follow_one(&mut self, version: &Version, changes: &mut Changes) {
        let key = &version.key;
        if version.is_removal() {
            self.revision = version.mod_revision - 1;
            // At the compacted revision, the source has the removal but not the removed value.
            if self.remove(key, changes).is_none() {
                changes.history.removed_unknown(key, version.mod_revision);
            }
            return;
        }
        let item = version.item();
        self.sums.add(key, &item);
        if let Some((slot, key, current)) = self.map.get_mut(key) {
            self.leases.reattach(key, current.lease, item.lease);
            self.sums.remove(key, current);
            changes.written(slot, current.mod_revision);
            let before = std::mem::replace(current, item);
            changes.history.written(key, current, Some(before));
        } else {
            let key = SmallBytes::copied(key);
            self.leases.reattach(&key, None, item.lease);
            changes.history.written(&key, &item, None);
            changes.written(self.map.insert(key, item), 0);
        }
    }

    fn follow_removal(&mut self, removal: &Removal, changes: &mut Changes) -> Result<(), Failure> {
        let Removal { revision, first, last, digest } = removal;
        if *revision <= self.revision {
            return Ok(());
        }
        require(*revision == self.revision + 1, "earlier revisions are missing")?;
        let lease = self.map.get(first).and_then(|item| item.lease);
        let end = [&last[..], &[0]].concat().max(first.to_vec());
        let in_range = || self.map.keys_between(first, Some(&end)).cloned().collect();
        let of_lease = || {
            let keys = lease
                .into_iter()
                .flat_map(|lease| self.leases.keys_of(lease))
                .filter(|key| (&first[..]..=&last[..]).contains(&&key[..]));
            keys.cloned().collect()
        };
        let matches =
            |keys: &Vec<SmallBytes>| keys_digest(keys.iter().map(|key| &key[..])) == *digest;
        let keys = Some(of_lease()).filter(matches).or_else(|| Some(in_range()).filter(matches));
        for key in keys.ok_or_else(|| refused("the removed keys are not one range or one lease"))? {
            self.follow_one(&Version::removal(key.bytes(), *revision), changes);
        }
        self.revision = *revision;
        Ok(())
    }

    fn follow_leases(
        &mut self,
        granted: &[(u64, u64)],
        ended: &[u64],
        changes: &mut Changes,
    ) -> Result<(), Failure> {
        require(granted.iter().all(|(lease, _)| *lease != 0), "a lease has the number 0")?;
        let granted =
            granted.iter().filter_map(|(lease, ttl_ms)| Some((LeaseId::new(*lease)?, *ttl_ms)));
        let ended = ended.iter().copied().filter_map(LeaseId::new);
        for lease in ended.chain(granted.clone().map(|(lease, _)| lease)) {
            self.leases.end(lease, changes);
        }
        for (lease, ttl_ms) in granted {
            // This fails only for a lease that is listed twice.
            _ = self.leases.grant(lease, ttl_ms, changes);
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
