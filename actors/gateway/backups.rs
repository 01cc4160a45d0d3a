//! The calls of `quorate backup`: the whole state, the committed log, and the reports of
//! `backup follow`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_core::health::{ArchiveReport, Archives};
use quorate_core::log_feed::{Excerpt, FORMAT, Found, Head, StateStamp};
use quorate_core::replica::refusals::leaving;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, StoreId};
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Admin, ErrorCode, Failure, Op};
use quorate_state::kv::StateMachine;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;

use super::{BACKUPS, Client};
use crate::applied_state::SharedState;
use crate::budget::{Charge, Purpose};
use crate::gateway::auth::caller::Caller;
use crate::messages::ReadLog;
use crate::runtime::clock::unix_ms;
use crate::runtime::tasks;

/// About the memory of a full excerpt of the log, as entries and encoded.
const EXCERPT_BYTES: usize = 2 << 20;

/// How often a backup's copy of the state is measured. A large one gets a tenth of a thread's time.
const MEASURE_EVERY: Duration = Duration::from_millis(250);

/// A backup that is being downloaded. Its connection is charged until this is dropped.
pub struct Download {
    _slot: OwnedSemaphorePermit,
    charging: JoinHandle<()>,
}

impl Drop for Download {
    fn drop(&mut self) {
        self.charging.abort();
    }
}

/// A copy of the state costs nothing at first. Then it keeps alive all that writes delete or replace.
async fn charge_copy(copy: StateMachine, live: Arc<SharedState>, charge: Charge) {
    let mut pause = MEASURE_EVERY;
    loop {
        tokio::time::sleep(pause).await;
        let (copy, live) = (copy.point_in_time(), live.read().point_in_time());
        let measure = move || {
            let began = Instant::now();
            (copy.bytes_beyond(&live), began.elapsed())
        };
        let Ok((bytes, took)) = tasks::spawn_blocking(measure).await else { return };
        charge.set(bytes);
        pause = MEASURE_EVERY.max(9 * took);
    }
}

fn may_back_up(caller: &Caller) -> Result<(), Failure> {
    caller.rights()?.check(caller.name(), Need::for_backup)
}

fn not_now(why: &str) -> Failure {
    Failure::new(ErrorCode::Overloaded, format!("{why}: retry after a pause"))
}

impl Client {
    /// The state with every acknowledged write, and what to hold while it is downloaded.
    /// If `is_stale`, it is this node's state as it is, which needs no quorum.
    pub async fn backup(&self, is_stale: bool) -> Result<(StateMachine, Download), Failure> {
        let allowed = self.check_backup_rights(is_stale).await?;
        self.audit("backup", allowed.as_ref().copied());
        allowed?;
        let slot = Arc::clone(&self.gateway.backups)
            .try_acquire_owned()
            .map_err(|_| not_now(&format!("{BACKUPS} backups are being taken from this node")))?;
        let state = self.gateway.current_state().await?;
        state.require_keys()?;
        let charge = self.account().charge(Purpose::Streams, 0);
        let charging = charge_copy(state.point_in_time(), Arc::clone(&self.gateway.state), charge);
        Ok((state, Download { _slot: slot, charging: tasks::spawn(charging) }))
    }

    /// Checks the caller's right to a backup, and returns the verdict as the inner result. The
    /// outer result is an error if this node cannot catch up.
    async fn check_backup_rights(&self, is_stale: bool) -> Result<Result<(), Failure>, Failure> {
        if !is_stale && self.permit(may_back_up).await.is_ok() {
            self.catch_up().await?;
        }
        Ok(self.caller().and_then(|caller| may_back_up(&caller)))
    }

    /// The next committed entries of a store after an index. If this node has none, or has another
    /// store, the excerpt is empty and begins at its applied index.
    pub async fn log(&self, store: StoreId, after: Index) -> Result<Excerpt, Failure> {
        let node_status = &self.gateway.node_status;
        node_status.shared.require_state()?;
        let time_ms = node_status.cluster_time().leader_ms;
        let allowed = self.check_backup_rights(false).await?;
        self.audit_now_and_then("backup follow", &allowed);
        allowed?;
        let (applied, mut head) = {
            let state = self.gateway.state.read();
            state.require_keys()?;
            let (index, revision) = (state.applied(), state.revision());
            let marks = vec![StateStamp { index, revision, hash: state.hash(), time_ms }];
            let store = state.store();
            (
                state.position(),
                Head { format: FORMAT, store, after: index, after_fingerprint: 0, marks },
            )
        };
        if !head.store.is_known() {
            return Err(not_now("the store has no id yet"));
        }
        if head.store != store || after >= applied.index {
            return Ok(Excerpt { head, entries: Vec::new() });
        }
        self.reserve(EXCERPT_BYTES).await?;
        let found = self.gateway.local.log_store.send(ReadLog { after, applied }).await;
        let entries = match found.map_err(|_| leaving())? {
            Ok(Found::Entries(fingerprint, entries)) => {
                head = Head { after, after_fingerprint: fingerprint, ..head };
                entries
            }
            Ok(Found::NotYet) => return Err(not_now("this node's log on disk is behind")),
            Ok(Found::Gone) => Vec::new(),
            Err(StoreError::Io { .. }) => return Err(not_now("this node cannot read its log")),
            Err(error) => {
                log::warn!("log: {error}. These entries cannot be sent to an archive");
                Vec::new()
            }
        };
        Ok(Excerpt { head, entries })
    }

    /// Writes to the audit log at most once a minute for each caller, because `backup follow` calls
    /// every second.
    fn audit_now_and_then(&self, what: &str, result: &Result<(), Failure>) {
        let name = self.caller().map(|caller| caller.name().to_owned()).unwrap_or_default();
        if self.gateway.log_readers.is_due(&format!("{what} {name} {}", result.is_ok())) {
            self.audit(what, result.as_ref().copied());
        }
    }

    /// Notes how far an archive of this store has got.
    pub async fn note_archive(&self, store: StoreId, report: ArchiveReport) -> Result<(), Failure> {
        self.permit(may_back_up).await?;
        if store != self.gateway.node_status.store() {
            let text = "this node has another store: the archive belongs to a different one";
            return Err(Failure::new(ErrorCode::BadRequest, text));
        }
        self.gateway
            .node_status
            .findings
            .update(|found| found.archives.hear(report.clone(), unix_ms()));
        Ok(())
    }

    /// Forgets all archives. An archive whose `backup follow` still runs reappears with its next
    /// report.
    pub async fn forget_archives(&self) -> Result<(), Failure> {
        // This silences their alarms, so a token for backups may not do it.
        let allowed = self.may(&Op::Admin(Admin::Snapshot)).await;
        self.audit("backup forget", allowed.as_ref().copied());
        allowed.map(|()| {
            self.gateway.node_status.findings.update(|found| found.archives = Archives::default());
        })
    }
}
