//! Copies a running etcd into an empty cluster, with its revisions.
//!
//! The command keeps no state of its own. The cluster knows how far the copy has got, and refuses a
//! step that does not fit ([`quorate_state::kv::copy`]). So it can be killed at any time.

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_etcd::messages::CopyReport;
use quorate_state::kv::copy::{CopyState, Stage};

use crate::grpc::GrpcClient;
use crate::{Cause, Error, Frontend};
use source::EtcdSource;

pub use target::Target;

mod batches;
mod compare;
mod compare_members;
mod compare_users;
mod finish;
mod follow;
mod freeze;
mod initial_copy;
mod protection;
mod source;
mod target;
mod watch_source;

/// Why an attempt cannot go on.
enum Halt {
    /// etcd has compacted changes that the copy lacks.
    Compacted,
    /// This revision does not fit in a request, or has a key or value that is too long.
    TooLarge(u64),
    /// The cluster has refused a step.
    Refused(String),
    Failed(Error),
}

impl From<Error> for Halt {
    fn from(failed: Error) -> Self {
        Self::Failed(failed)
    }
}

impl Halt {
    fn failed(self) -> Error {
        let text = match self {
            Self::Failed(failed) => return failed,
            Self::Compacted => "etcd has compacted changes that were not copied yet".to_owned(),
            Self::TooLarge(revision) => {
                format!("revision {revision} exceeds a limit on keys, values or requests")
            }
            Self::Refused(why) => why,
        };
        Error::new(Cause::Refused, text)
    }
}

/// Receives the name of a stage that was reached, the revision, and a sentence about it. An error
/// stops the migration.
pub type OnStage<'a> = dyn Fn(&str, u64, &str) -> Result<(), Error> + 'a;

/// A copy from etcd to Quorate.
pub struct Migration<'a> {
    on_stage: &'a OnStage<'a>,
    frontend: &'a dyn Frontend,
    source: EtcdSource,
    target: Target,
    /// The attempt that this command has last begun or followed.
    attempt: Cell<Option<u64>>,
    /// The leases that this command has sent, with their times to live.
    leases: RefCell<BTreeMap<u64, u64>>,
    reported: Cell<Option<Instant>>,
    freeze: freeze::Freeze,
}

impl<'a> Migration<'a> {
    /// Prepares a copy of the etcd at `source`. Neither side is contacted yet.
    pub fn new(
        frontend: &'a dyn Frontend,
        source: GrpcClient,
        target: Target,
        on_stage: &'a OnStage<'a>,
    ) -> Self {
        Self {
            frontend,
            on_stage,
            source: EtcdSource::new(source),
            target,
            attempt: Cell::new(None),
            leases: RefCell::default(),
            reported: Cell::new(None),
            freeze: freeze::Freeze::default(),
        }
    }

    /// Copies etcd, and follows it until another run finishes the copy. `monitor` is a second
    /// connection to the target, which watches for that.
    ///
    /// # Errors
    /// If either side refuses, the data does not fit, or the target is more open than etcd.
    pub async fn copy(&self, monitor: Target) -> Result<(), Error> {
        self.source.revision().await?;
        let (report, copy) = self.report().await?;
        self.source.voters().await?;
        self.source.is_frozen().await?;
        if let Some(copy) = copy.filter(|copy| copy.stage == Stage::Done) {
            self.require_no_later_write(&copy).await?;
        } else {
            self.require_protection(&report).await?;
        }
        let copy = tokio::select! {
            advanced = self.advance(None) => advanced?.1,
            // etcd is stopped right after the switch, and `advance` would wait for it forever.
            copy = monitor.finished() => copy,
        };
        let revision = copy.source_revision;
        (self.on_stage)(
            "finished",
            revision,
            &format!("the copy was finished at revision {revision}"),
        )
    }

    /// Copies until the target has revision `until`, or else until the copy is finished. Returns the
    /// target's report at that point.
    async fn advance(&self, until: Option<u64>) -> Result<(CopyReport, CopyState), Error> {
        let mut halt: Option<Halt> = None;
        loop {
            let (report, copy) = self.report().await?;
            let has_arrived = |copy: &CopyState| {
                let is_far_enough = until.is_some_and(|until| report.revision >= until);
                copy.stage == Stage::Done || (copy.stage == Stage::Changes && is_far_enough)
            };
            if let Some(copy) = copy.filter(has_arrived) {
                return Ok((report, copy));
            }
            let attempt = copy.map_or(0, |copy| copy.attempt);
            let has_keys = copy.is_some_and(|copy| copy.stage == Stage::Changes);
            let is_replaced =
                self.attempt.get().is_some_and(|own| copy.is_some() && own != attempt);
            let outcome = match halt.take() {
                Some(Halt::Failed(failed)) => return Err(failed),
                Some(_) if is_replaced => {
                    return Err(Error::new(Cause::Replaced, "another `migrate` has taken over"));
                }
                Some(halt @ Halt::Refused(_)) => return Err(halt.failed()),
                Some(halt) => self.load_again(attempt, halt).await,
                None if has_keys => {
                    self.attempt.set(Some(attempt));
                    self.wait_for_ever(until);
                    self.follow(attempt, &report, until).await
                }
                None => {
                    self.wait_for_ever(until);
                    self.load(attempt, 0).await
                }
            };
            halt = outcome.err();
        }
    }

    async fn load_again(&self, replaces: u64, halt: Halt) -> Result<(), Halt> {
        let earliest = if let Halt::TooLarge(revision) = halt { revision } else { 0 };
        let why = halt.failed().message;
        self.frontend.warn(&format!("{why}: copying all keys again, with less history"));
        self.load(replaces, earliest).await
    }

    /// The target's report. Fails if the target cannot take a copy of this etcd.
    async fn report(&self) -> Result<(CopyReport, Option<CopyState>), Error> {
        let (report, copy) = self.target.report().await?;
        let why = match copy {
            _ if report.cluster_id == self.source.cluster() => "--from names this cluster itself",
            Some(copy) if copy.source != self.source.cluster() => "it has a copy of another etcd",
            None if !report.is_empty => "it has keys, leases or users, and must be empty",
            Some(_) | None => return Ok((report, copy)),
        };
        Err(Error::new(
            Cause::Refused,
            format!("nothing was copied to {:?}: {why}", report.cluster),
        ))
    }

    /// Checks that etcd is still at the revision of a finished copy.
    async fn require_no_later_write(&self, copy: &CopyState) -> Result<(), Error> {
        let (switched, now) = (copy.source_revision, self.source.revision().await?);
        match now.cmp(&switched) {
            Ordering::Equal => return Ok(()),
            Ordering::Less => return Err(ahead_of_source(switched, now)),
            Ordering::Greater => {}
        }
        let advice = match self.target.report().await {
            Ok((own, _)) if own.revision == switched => {
                "To migrate again, stop the nodes, empty their data directories, and start them"
            }
            _ => {
                "Those writes may be just leases that expired. Quorate may have writes of its own \
                 by now, so save a backup of both clusters before you discard one"
            }
        };
        let text = format!(
            "etcd accepted writes after the switch: its revisions {} to {now} were not copied. {advice}",
            switched + 1
        );
        Err(Error::new(Cause::SourceWritten, text))
    }

    /// Once both sides have answered, a command that only follows etcd waits through any outage.
    fn wait_for_ever(&self, until: Option<u64>) {
        if until.is_none() {
            self.set_retry_timeout(Duration::MAX);
        }
    }

    fn set_retry_timeout(&self, retry_timeout: Duration) {
        self.source.client.retry_timeout.set(retry_timeout);
        self.target.client.retry_timeout.set(retry_timeout);
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn unreadable(what: String) -> Error {
    Error::new(Cause::Damaged, format!("etcd's snapshot cannot be read: {what}"))
}

fn ahead_of_source(own: u64, source: u64) -> Error {
    let text = format!(
        "this cluster is at revision {own}, but etcd only at {source}: copy etcd into empty data \
         directories"
    );
    Error::new(Cause::Refused, text)
}
