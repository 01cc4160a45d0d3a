//! No matter how `migrate --finish` ends, it opens Quorate, unfreezes etcd, or says that etcd is
//! frozen.

use std::cell::Cell;
use std::time::Duration;

use super::Migration;
use crate::{Cause, Error};

/// How long etcd may be frozen for the last changes.
const SWITCH: Duration = Duration::from_secs(60);
/// The time limit for the whole comparison, if an earlier run has left etcd frozen.
const COMPARISON: Duration = Duration::from_secs(1_800);

const THAW: &str = "unfreeze it with `etcdctl alarm disarm`";

/// What a failure has to undo.
#[derive(Default)]
pub(super) struct Freeze {
    /// An earlier run has frozen etcd. That run's step to open Quorate may still arrive, so this
    /// run does not unfreeze etcd.
    pub(super) is_earlier: Cell<bool>,
    is_own: Cell<bool>,
    /// This run has seen that Quorate is not open.
    pub(super) was_closed: Cell<bool>,
    /// The step that opens Quorate was sent, and has not been refused.
    pub(super) is_opening: Cell<bool>,
}

impl Migration<'_> {
    /// Freezes etcd, and does `work` within the time limit.
    pub(super) async fn frozen<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let text = "freezing etcd. If this is interrupted, run it again, or unfreeze etcd with \
                    `etcdctl alarm disarm`";
        (self.on_stage)("freezing", self.source.revision().await?, text)?;
        self.freeze.is_own.set(true);
        within(SWITCH, async {
            self.source.set_frozen(true).await?;
            work.await
        })
        .await
    }

    /// Does `work`, with a time limit if etcd is frozen already.
    pub(super) async fn bounded<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if self.freeze.is_earlier.get() { within(COMPARISON, work).await } else { work.await }
    }

    /// Unfreezes etcd if that is safe, and adds the state of both clusters to the failure's message.
    pub(super) async fn clean_up_after(&self, failed: Error) -> Error {
        let Freeze { is_earlier, is_own, was_closed, is_opening } = &self.freeze;
        if is_opening.get() {
            let etcd = match is_earlier.get() || is_own.get() {
                true => format!("etcd is frozen. Only if Quorate is not open for writes, {THAW}"),
                false => "Keep etcd's writers stopped".to_owned(),
            };
            let text = "Quorate may already be open for writes: run this command again";
            let text = format!("{}. {text}. {etcd}", failed.message);
            return Error::new(Cause::UnknownOutcome, text);
        }
        if is_earlier.get() {
            let condition =
                if was_closed.get() { ":" } else { ". Only if Quorate is not open for writes," };
            return and(failed, &format!("etcd is still frozen{condition} {THAW}"));
        }
        if !is_own.get() {
            return failed;
        }
        match self.source.set_frozen(false).await {
            Ok(()) => and(failed, "etcd takes writes again"),
            Err(_) => and(failed, &format!("etcd may still be frozen: {THAW}")),
        }
    }
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
        let text = format!("the switch has not ended within {} s", limit.as_secs());
        Err(Error::new(Cause::Timeout, text))
    })
}

pub(super) fn and(failed: Error, sentence: &str) -> Error {
    Error { message: format!("{}. {sentence}", failed.message), ..failed }
}
