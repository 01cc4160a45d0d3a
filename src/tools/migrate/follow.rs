//! Keeps a copy up to date with etcd's changes and leases.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_etcd::messages::CopyReport;
use quorate_state::kv::copy::CopyStep;

use super::batches::Batches;
use super::watch_source::SourceWatch;
use super::{Halt, Migration, ahead_of_source};

/// How often the source's revision is reported, and its leases are listed.
const INTERVAL: Duration = Duration::from_secs(1);
/// Changes are gathered for this long, so that a busy source does not cost one write for each.
const GATHERING: Duration = Duration::from_millis(10);

impl Migration<'_> {
    /// Follows etcd from the revision in `report`, until revision `until` if there is one.
    pub(super) async fn follow(
        &self,
        attempt: u64,
        report: &CopyReport,
        until: Option<u64>,
    ) -> Result<(), Halt> {
        let mut events = SourceWatch::after(&self.source, report.revision);
        let mut batches = Batches::new(&self.target, report, attempt, report.revision);
        let mut is_announced = until.is_some();
        let mut leases_due = Instant::now();
        while until.is_none_or(|until| batches.sent < until) {
            if self.is_report_due() {
                let newest = events.newest().await?;
                if newest < batches.sent {
                    return Err(ahead_of_source(batches.sent, newest).into());
                }
                self.report_progress(attempt, newest).await?;
            }
            if until.is_none() && Instant::now() >= leases_due {
                let started = Instant::now();
                self.follow_leases(attempt).await?;
                // Listing very many leases is slow, so leave most of the time for the changes.
                leases_due = Instant::now() + INTERVAL.max(started.elapsed() * 4);
            }
            if !std::mem::replace(&mut is_announced, true) {
                let text = "following etcd; to switch, run this command with --finish";
                (self.on_stage)("following", batches.sent, text)?;
            }
            gather(&mut events, &mut batches).await?;
        }
        Ok(())
    }

    /// Gives the copy the leases that etcd has now.
    pub(super) async fn follow_leases(&self, attempt: u64) -> Result<(), Halt> {
        let sent = self.leases.take();
        let wanted = self.source.leases(&sent).await?;
        self.target.set_leases(attempt, &wanted, &sent).await?;
        self.leases.replace(wanted);
        Ok(())
    }

    pub(super) fn is_report_due(&self) -> bool {
        self.reported.get().is_none_or(|at| at.elapsed() >= INTERVAL)
    }

    /// Reports etcd's revision, so that the nodes can show the lag and that this command is
    /// running.
    pub(super) async fn report_progress(&self, attempt: u64, revision: u64) -> Result<(), Halt> {
        let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.target.step(attempt, CopyStep::Seen { revision, at }).await?;
        self.reported.set(Some(Instant::now()));
        Ok(())
    }
}

/// Sends the changes that arrive soon.
async fn gather(events: &mut SourceWatch<'_>, batches: &mut Batches<'_>) -> Result<(), Halt> {
    let mut changes = events.next(INTERVAL / 4).await?;
    let first = Instant::now();
    while !changes.is_empty() {
        for change in std::mem::take(&mut changes) {
            batches.add(change).await?;
        }
        if let Some(left) = GATHERING.checked_sub(first.elapsed()) {
            changes = events.next(left).await?;
        }
    }
    if events.revision > batches.sent { batches.flush(events.revision).await } else { Ok(()) }
}
