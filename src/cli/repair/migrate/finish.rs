//! `migrate --finish`: compares the copy with an etcd that stands still, and opens it for writes.

use std::time::Duration;

use quorate_core::kv::copy::{CopyState, CopyStep, Stage, leases_digest};
use quorate_core::kv::users::Users;
use quorate_etcd::messages::{AlarmAction, AlarmRequest};

use super::compare::{KeysHash, different};
use super::{Halt, Migration, unreadable};
use crate::cli::repair::backup::etcd::Snapshot;
use crate::cli::shared::output::{Failed, exit, warn};

/// Without `--freeze`, etcd's revision must stand still for this long before the comparison starts.
const QUIET: Duration = Duration::from_secs(2);
/// How long either side may be unreachable. etcd may be frozen meanwhile.
const PATIENCE: Duration = Duration::from_secs(20);
/// A `migrate` that still runs may change the leases at the last moment.
const ATTEMPTS: usize = 3;
const STAYS_FROZEN: &str = "etcd may still be frozen: `etcdctl alarm disarm` unfreezes it";

impl Migration<'_> {
    pub(super) async fn finish(&self, freezes: bool) -> Result<(), Failed> {
        let copy = self.report().await?.1.filter(|copy| copy.stage != Stage::Keys);
        let text = "the copy does not have all keys yet: run this command without --finish, until it \
                    says that it is following etcd";
        let copy = copy.ok_or_else(|| not_opened(Failed::new(exit::NO, "not_copied", text)))?;
        self.set_patience(PATIENCE);
        let alarm = self.source.missing_alarm().await?;
        let switched = match (copy.stage, alarm) {
            (Stage::Done, Some(alarm)) if freezes => self.freeze(&alarm).await.map(|()| copy),
            (Stage::Done, _) => Ok(copy),
            (_, None) => {
                self.compare_and_switch(None, None).await.map_err(|it| and(it, STAYS_FROZEN))
            }
            (_, Some(alarm)) if freezes => self.compare_and_switch(Some(&alarm), None).await,
            (_, Some(_)) => self.compare_and_switch(None, Some(self.stands_still().await?)).await,
        };
        self.finished(switched?).await
    }

    /// Raises `alarm` for the switch. Without one, etcd must be frozen already or stand `still`.
    async fn compare_and_switch(
        &self,
        alarm: Option<&AlarmRequest>,
        still: Option<u64>,
    ) -> Result<CopyState, Failed> {
        let snapshot = self.compared().await.map_err(not_opened)?;
        let users = snapshot.file.access.users();
        let mut hash = KeysHash::new(self, &snapshot);
        // What was written meanwhile should not lengthen the pause.
        self.catch_up(&mut hash).await.map_err(not_opened)?;
        let Some(alarm) = alarm else { return self.switch(&mut hash, users, still).await };
        let switched = async {
            self.freeze(alarm).await.map_err(not_opened)?;
            self.switch(&mut hash, users, None).await
        };
        match switched.await {
            Err(failed) if failed.exit != exit::UNKNOWN => {
                let thawed = self.source.change(alarm, AlarmAction::Deactivate).await;
                Err(and(failed, thawed.map_or(STAYS_FROZEN, |()| "etcd takes writes again")))
            }
            switched => switched,
        }
    }

    async fn freeze(&self, alarm: &AlarmRequest) -> Result<(), Failed> {
        let text = "freezing etcd. If this is interrupted, run it again, or unfreeze etcd with \
                    `etcdctl alarm disarm`";
        self.tell("freezing", self.source.revision().await?, text)?;
        self.source.change(alarm, AlarmAction::Activate).await
    }

    async fn stands_still(&self) -> Result<u64, Failed> {
        let revision = self.source.revision().await.map_err(not_opened)?;
        tokio::time::sleep(QUIET).await;
        require_still(revision, self.source.revision().await.map_err(not_opened)?)
            .map_err(not_opened)?;
        Ok(revision)
    }

    /// A new snapshot, which the copy equals at its revision. Only a snapshot has the passwords.
    async fn compared(&self) -> Result<Snapshot, Failed> {
        let file = self.source.snapshot(self.common).await?;
        let (snapshot, _) = Snapshot::of(self.common, file, 0).map_err(unreadable)?;
        let (_, copy) = self.advance(Some(snapshot.scan.revision)).await?;
        self.compare_keys(&snapshot).await?;
        snapshot.check_users()?;
        let leases = &snapshot.file.leases;
        self.target.set_leases(copy.attempt, leases, &[].into()).await.map_err(Halt::failed)?;
        self.leases.replace(leases.clone());
        Ok(snapshot)
    }

    /// Brings the copy and the hash up to etcd's revision, and returns that.
    async fn catch_up(&self, hash: &mut KeysHash<'_>) -> Result<u64, Failed> {
        let revision = self.source.revision().await?;
        self.advance(Some(revision)).await?;
        hash.at(revision).await.map_err(Halt::failed)?;
        Ok(revision)
    }

    /// Opens the copy. etcd must be frozen, or `still` at this revision.
    async fn switch(
        &self,
        hash: &mut KeysHash<'_>,
        users: &Users,
        still: Option<u64>,
    ) -> Result<CopyState, Failed> {
        let mut refusal = String::new();
        for _ in 0..ATTEMPTS {
            let (attempt, revision) = self.verify(hash, users, still).await.map_err(not_opened)?;
            let leases =
                leases_digest(self.leases.borrow().iter().map(|(lease, ttl)| (*lease, *ttl)));
            let step = CopyStep::Finish { revision, leases, users: users.clone() };
            let sent = self.target.step(attempt, step).await;
            // After a lost answer, the new users may have refused the retry.
            match (self.report().await.map(|(_, copy)| copy), sent) {
                (Ok(Some(copy)), _) if copy.stage == Stage::Done => return Ok(copy),
                (_, Err(Halt::Refused(why))) => refusal = why,
                (Err(failed), _) | (_, Err(Halt::Failed(failed))) => return Err(unknown(&failed)),
                (Ok(_), _) => {}
            }
        }
        Err(not_opened(Halt::Refused(refusal).failed()))
    }

    /// Checks that the copy equals etcd now. Returns the attempt and the revision.
    async fn verify(
        &self,
        hash: &mut KeysHash<'_>,
        users: &Users,
        still: Option<u64>,
    ) -> Result<(u64, u64), Failed> {
        let revision = self.catch_up(hash).await?;
        let (report, copy) = self.advance(Some(revision)).await?;
        if copy.stage != Stage::Done {
            self.follow_leases(copy.attempt).await.map_err(Halt::failed)?;
        }
        if !self.source.has_users(users).await? {
            let text = "etcd's users or roles have changed during the comparison: try again";
            return Err(Failed::new(exit::NO, "source_written", text));
        }
        require_still(still.unwrap_or(revision), self.source.revision().await?)?;
        let wanted = hash.at(revision).await.map_err(Halt::failed)?;
        if copy.stage != Stage::Done && (report.revision, report.keys_hash) != (revision, wanted) {
            return Err(different("in the hash of all keys", revision));
        }
        Ok((copy.attempt, revision))
    }

    /// Says what to do next, and whether etcd was written after the switch.
    async fn finished(&self, copy: CopyState) -> Result<(), Failed> {
        let revision = copy.source_revision;
        let shortest = self.leases.borrow().values().min().map(|ttl_ms| ttl_ms / 1_000);
        let soon =
            shortest.map_or(String::new(), |ttl| format!(" within {ttl} s, the shortest lease"));
        let text = format!(
            "Quorate equals etcd at revision {revision}, and is open for writes. Stop etcd now, because \
             it still renews leases that expire here. Then point its clients here{soon}"
        );
        self.tell("finished", revision, &text)?;
        self.source.remote.patience.set(Duration::ZERO);
        match self.source.revision().await {
            Ok(now) if now > revision => {
                let text = format!(
                    "etcd accepted writes after the switch: its revisions {} to {now} were not \
                     copied",
                    revision + 1
                );
                return Err(Failed::new(exit::NO, "source_written", text));
            }
            Ok(_) => {}
            Err(failed) => {
                warn(
                    self.common.json(),
                    &format!("could not check etcd for later writes: {}", failed.message),
                );
            }
        }
        Ok(())
    }
}

fn require_still(before: u64, now: u64) -> Result<(), Failed> {
    if before == now {
        return Ok(());
    }
    let text = format!(
        "etcd is still receiving writes: its revision went from {before} to {now}. Stop its \
         writers, or add --freeze, which also keeps its leases from expiring"
    );
    Err(Failed::new(exit::NO, "source_written", text))
}

fn not_opened(failed: Failed) -> Failed {
    and(failed, "Quorate was not opened for writes")
}

fn and(failed: Failed, sentence: &str) -> Failed {
    Failed { message: format!("{}. {sentence}", failed.message), ..failed }
}

fn unknown(failed: &Failed) -> Failed {
    let text = format!(
        "{}. Quorate may already be open for writes. Keep etcd's writers stopped, and run this \
         command again",
        failed.message
    );
    Failed::new(exit::UNKNOWN, "unknown_outcome", text)
}
