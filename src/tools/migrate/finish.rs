//! `migrate --finish`: compares the copy with etcd while etcd takes no writes, and then opens the
//! copy for writes.

use std::time::Duration;

use quorate_backup::etcd_snapshot::Snapshot;
use quorate_state::kv::copy::{CopyState, CopyStep, Stage, leases_digest};
use quorate_state::kv::users::Users;

use super::compare::{KeysHash, different};
use super::compare_members::Members;
use super::freeze::and;
use super::{Halt, Migration, unreadable};
use crate::etcd_limits::check_users;
use crate::{Cause, Error};

/// With `--no-freeze`, etcd's revision must stay the same for this long before the comparison
/// starts.
const QUIET: Duration = Duration::from_secs(2);
/// How long either side may be unreachable. etcd may be frozen meanwhile.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// How many times to try the switch. A `migrate` that still runs may change the leases just before.
const ATTEMPTS: usize = 3;

/// The results of the comparison that is made before etcd is paused.
struct Compared<'a> {
    members: Members,
    hash: KeysHash<'a>,
    users: &'a Users,
}

impl Migration<'_> {
    /// Compares the copy with etcd, and opens it for writes.
    ///
    /// # Errors
    /// If etcd still receives writes or differs from the copy, or `interrupted` completes first.
    pub async fn finish(
        &self,
        freezes: bool,
        interrupted: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let opened = tokio::select! {
            biased;
            () = interrupted => Err(Error::new(Cause::Interrupted, "interrupted")),
            opened = self.open(freezes) => opened,
        };
        match opened {
            Ok(copy) => self.finished(&copy).await,
            Err(failed) => Err(self.clean_up_after(failed).await),
        }
    }

    /// Opens the copy, unless an earlier run has.
    async fn open(&self, freezes: bool) -> Result<CopyState, Error> {
        self.source.revision().await?;
        self.freeze.is_earlier.set(self.source.is_frozen().await?);
        let freezes = freezes && !self.freeze.is_earlier.get();
        let copy = self.report().await?.1.filter(|copy| copy.stage != Stage::Keys);
        self.freeze.was_closed.set(copy.is_none_or(|copy| copy.stage != Stage::Done));
        let text = "the copy does not have all keys yet: run this command without --finish, until it \
                    says that it is following etcd";
        let copy = copy.ok_or_else(|| not_opened(Error::new(Cause::NotCopied, text)))?;
        if copy.stage == Stage::Done {
            return self.confirm(&copy, freezes).await.map(|()| copy);
        }
        self.set_retry_timeout(RETRY_TIMEOUT);
        let switched = self.bounded(Box::pin(self.compare_and_switch(freezes))).await;
        switched.map_err(|it| if self.freeze.is_opening.get() { it } else { not_opened(it) })
    }

    async fn confirm(&self, copy: &CopyState, freezes: bool) -> Result<(), Error> {
        self.require_no_later_write(copy).await?;
        if freezes { self.frozen(self.require_no_later_write(copy)).await } else { Ok(()) }
    }

    async fn compare_and_switch(&self, freezes: bool) -> Result<CopyState, Error> {
        let must_stand_still = !freezes && !self.freeze.is_earlier.get();
        let still = if must_stand_still { Some(self.stands_still().await?) } else { None };
        let members = self.source.agreeing_members(self.frontend).await?;
        let snapshot = self.compared().await?;
        let hash = KeysHash::new(self, &snapshot);
        let users = &snapshot.file.served_users();
        let mut compared = Compared { members, hash, users };
        // Catch up first, so that recent writes do not make etcd's pause longer.
        self.catch_up(&mut compared.hash).await?;
        // Called only for its error: etcd may have found damage meanwhile.
        self.source.is_frozen().await?;
        let switch = self.switch(&mut compared, still);
        if freezes { self.frozen(switch).await } else { switch.await }
    }

    async fn stands_still(&self) -> Result<u64, Error> {
        let revision = self.source.revision().await?;
        tokio::time::sleep(QUIET).await;
        require_still(revision, self.source.revision().await?).map(|()| revision)
    }

    /// Takes a new snapshot, and checks that the copy equals it at that revision. Only a snapshot
    /// has the passwords.
    async fn compared(&self) -> Result<Snapshot, Error> {
        let file = self.source.snapshot(self.frontend).await?;
        let (snapshot, _) = Snapshot::of(self.frontend, file, 0).map_err(unreadable)?;
        let (_, copy) = self.advance(Some(snapshot.scan.revision)).await?;
        self.compare_keys(&snapshot).await?;
        check_users(&snapshot)?;
        let leases = &snapshot.file.leases;
        self.target.set_leases(copy.attempt, leases, &[].into()).await.map_err(Halt::failed)?;
        self.leases.replace(leases.clone());
        Ok(snapshot)
    }

    /// Brings the copy and the hash up to etcd's revision, and returns that revision.
    async fn catch_up(&self, hash: &mut KeysHash<'_>) -> Result<u64, Error> {
        let revision = self.source.revision().await?;
        self.advance(Some(revision)).await?;
        hash.at(revision).await.map_err(Halt::failed)?;
        Ok(revision)
    }

    /// Opens the copy for writes. etcd must be frozen, or must have stayed at the revision `still`.
    async fn switch(
        &self,
        compared: &mut Compared<'_>,
        still: Option<u64>,
    ) -> Result<CopyState, Error> {
        let mut refusal = String::new();
        for _ in 0..ATTEMPTS {
            let (attempt, revision) = self.verify(compared, still).await?;
            let leases =
                leases_digest(self.leases.borrow().iter().map(|(lease, ttl)| (*lease, *ttl)));
            let step = CopyStep::Finish { revision, leases, users: compared.users.clone() };
            self.freeze.is_opening.set(true);
            let sent = self.target.step(attempt, step).await;
            // Check the report: if the answer was lost, the step may have turned on logins, and its
            // retry may have been refused.
            match (self.report().await.map(|(_, copy)| copy), sent) {
                (Ok(Some(copy)), _) if copy.stage == Stage::Done => return Ok(copy),
                (Err(failed), _) | (_, Err(Halt::Failed(failed))) => return Err(failed),
                (Ok(_), Err(Halt::Refused(why))) => refusal = why,
                (Ok(_), _) => continue,
            }
            self.freeze.is_opening.set(false);
        }
        Err(Halt::Refused(refusal).failed())
    }

    /// Checks that the copy equals etcd now. Returns the attempt and the revision.
    async fn verify(
        &self,
        Compared { members, hash, users }: &mut Compared<'_>,
        still: Option<u64>,
    ) -> Result<(u64, u64), Error> {
        let revision = self.catch_up(hash).await?;
        let (report, copy) = self.advance(Some(revision)).await?;
        if copy.stage != Stage::Done {
            self.follow_leases(copy.attempt).await.map_err(Halt::failed)?;
        }
        if !self.source.has_users(users).await? {
            let text = "etcd's users or roles have changed during the comparison: try again";
            return Err(Error::new(Cause::SourceWritten, text));
        }
        let others = members.require_revision(revision).await;
        require_still(still.unwrap_or(revision), self.source.revision().await?)?;
        others?;
        let wanted = hash.at(revision).await.map_err(Halt::failed)?;
        if copy.stage != Stage::Done && (report.revision, report.keys_hash) != (revision, wanted) {
            return Err(different("in the hash of all keys", revision));
        }
        Ok((copy.attempt, revision))
    }

    /// Says what to do next, unless etcd was written after the switch.
    async fn finished(&self, copy: &CopyState) -> Result<(), Error> {
        self.source.client.retry_timeout.set(Duration::ZERO);
        match self.require_no_later_write(copy).await {
            Err(failed) if matches!(failed.cause, Cause::SourceWritten) => {
                return Err(and(failed, "Quorate is open for writes"));
            }
            Err(failed) => {
                let text = format!("could not check etcd for later writes: {}", failed.message);
                self.frontend.warn(&text);
            }
            Ok(()) => {}
        }
        let revision = copy.source_revision;
        let shortest = self.leases.borrow().values().min().map(|ttl_ms| ttl_ms / 1_000);
        let soon =
            shortest.map_or(String::new(), |ttl| format!(" within {ttl} s, or leases may expire"));
        let text = format!(
            "Quorate equals etcd at revision {revision}, and is open for writes. Stop etcd now, because \
             it still renews leases that expire here. Then point its clients here{soon}"
        );
        (self.on_stage)("finished", revision, &text)
    }
}

fn require_still(before: u64, now: u64) -> Result<(), Error> {
    if before == now {
        return Ok(());
    }
    let text = format!(
        "etcd is still receiving writes: its revision went from {before} to {now}. Stop its \
         writers, or leave out --no-freeze: a freeze also keeps its leases from expiring"
    );
    Err(Error::new(Cause::SourceWritten, text))
}

fn not_opened(failed: Error) -> Error {
    and(failed, "Quorate was not opened for writes")
}
