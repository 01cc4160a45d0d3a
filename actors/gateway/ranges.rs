//! Reads complete ranges. A small one is read at once, by the client's own task. A large one is read
//! from a copy of the state on another thread, so that it holds up no other read or write.

use quorate_protocol::wire::client::{ErrorCode, Failure, Get, OpResult, Range, Success};
use quorate_state::kv::{Found, Lost, ReadOp, Selection};
use tokio::sync::oneshot;

use super::{Client, bytes_in_files};
use crate::budget::SHORT_LOAD_BYTES;
use crate::monitoring::client_stats::Activity;
use crate::runtime::tasks;
use quorate_core::replica::refusals::leaving;

/// The most keys and changes that a small read visits.
const STEPS: u64 = 4_096;
/// The memory that building an entry of a list takes. Keys and values of any length share the store's
/// memory, and are charged with the answer.
const ENTRY_BYTES: usize = 384;
/// A list up to this size needs no turn; the limit on calls bounds their total size.
const SHORT_LIST_BYTES: usize = 64 << 10;
/// Smaller counts are not remembered, because counting again is as fast.
const REMEMBERED_FROM: u64 = 256;

impl Client {
    /// Like [`Self::read`], but leaves values in files, and the large values of a selection, for the
    /// caller to read. Files are verified first, because a response cannot report a failure once it
    /// has begun.
    pub async fn find(&self, op: ReadOp) -> Result<Found, Failure> {
        let revision = op.revision();
        let selected = self.find_unverified(op).await?;
        if selected.values.iter().all(|(_, value)| value.is_in_memory()) {
            return Ok(selected);
        }
        let thread = self.take(&self.gateway.budgets.readers, 1).await?;
        let verifying = tasks::spawn_blocking(move || {
            let _held = thread;
            selected.values.iter().try_for_each(|(_, value)| value.verify()).map(|()| selected)
        });
        verifying.await.map_err(|_| leaving())?.map_err(|Lost| self.unreadable(revision))
    }

    async fn find_unverified(&self, op: ReadOp) -> Result<Found, Failure> {
        let ReadOp::Select(selection) = &op else {
            let (to, mut values) = oneshot::channel();
            let result = self.read_through(op, |reply| reply.leaving_values(to)).await?;
            return Ok(Found { result, values: values.try_recv().unwrap_or_default() });
        };
        self.refresh(|caller| caller.may_read(&op)).await?;
        let began = self.gateway.node_status.clock.now();
        let result = self.select_checked(&op, selection).await;
        // Check the rights again, because this node may have been behind at the first check.
        self.caller()?.may_read(&op)?;
        self.finished(&Activity::of_range(&selection.range.keys), began);
        result
    }

    /// Reads with all values. Values in files are read on another thread, unless those of a
    /// selection are too large for one response.
    pub(super) async fn read_whole(&self, op: ReadOp) -> OpResult {
        let revision = op.revision();
        let is_selection = matches!(op, ReadOp::Select(_));
        let found = self.find_unverified(op).await?;
        let cold = bytes_in_files(&found);
        let most = self.gateway.settings.most_read_bytes();
        if is_selection && cold > most {
            let text = format!(
                "the range has over {most} bytes of old values: if the request has a sort target, \
                 also set its sort order"
            );
            return Err(Failure::new(ErrorCode::TooLarge, text));
        }
        // A page or a single value is small enough for its turn alone to bound it.
        if is_selection && cold > SHORT_LOAD_BYTES {
            self.take_room(cold).await?;
        }
        let (result, turn) = self.load(found, revision).await;
        if turn.is_some() {
            self.permits.loaded.replace(turn);
        }
        self.end_step();
        result
    }

    /// Executes `op`, which is this selection.
    async fn select_checked(&self, op: &ReadOp, selection: &Selection) -> Result<Found, Failure> {
        let Range { consistency, revision, min_revision, max_age_ms, .. } = selection.range;
        // Start with a read of no key: it waits, or fails, exactly as the selection would.
        let nothing = Get { consistency, revision, min_revision, max_age_ms, ..Get::default() };
        let ready = self.send(|batch, reply| match batch.admit_read(op, false) {
            Ok(route) => batch.route_read(ReadOp::Get(nothing), route, reply),
            Err(failure) => reply.fail(failure),
        });
        ready.await.result?;
        let listing = self.caller()?.rights()?.listing(&selection.range.keys);
        let selection = &Selection { listing, ..selection.clone() };
        let shared = &self.gateway.state;
        let result = match self.select_small(selection).filter(|it| self.may_hold(it)) {
            Some(result) => result,
            None => self.select_large(selection.clone()).await,
        };
        self.end_step();
        let selected = result.inspect_err(|failure| shared.note_failure(failure))?;
        if listing.is_none() {
            shared.counts().remember(&selection.range, &selected.result, REMEMBERED_FROM);
        }
        Ok(selected)
    }

    fn select_small(&self, selection: &Selection) -> Option<Result<Found, Failure>> {
        let shared = &self.gateway.state;
        let state = shared.read();
        let known = shared.counts().nearest(&selection.range, state.revision()).cloned();
        state.select_within(selection, known.as_ref(), STEPS)
    }

    fn may_hold(&self, result: &Result<Found, Failure>) -> bool {
        let Ok(Found { result: Success::Range { entries, .. }, .. }) = result else {
            return true;
        };
        let bytes = entries.len() * ENTRY_BYTES;
        bytes <= SHORT_LIST_BYTES || self.reserve_now(bytes)
    }

    async fn select_large(&self, selection: Selection) -> Result<Found, Failure> {
        let bytes = self.most_entries(&selection.range).await? * ENTRY_BYTES;
        if bytes > SHORT_LIST_BYTES {
            self.take_list(bytes).await?;
        }
        self.select_from_copy(selection).await
    }

    /// The most entries that a range can return. Unless the range has a low limit, its keys are
    /// counted, which is far cheaper than listing them.
    async fn most_entries(&self, range: &Range) -> Result<usize, Failure> {
        let most = match range.limit {
            _ if range.count_only => 0,
            1..=STEPS => range.limit,
            limit => {
                let counting = Selection::of(Range { count_only: true, ..range.clone() });
                let counted = self.select_from_copy(counting).await?.result;
                let count = if let Success::Range { count, .. } = counted { count } else { 0 };
                if limit == 0 { count } else { count.min(limit) }
            }
        };
        Ok(usize::try_from(most).unwrap_or(0))
    }

    async fn select_from_copy(&self, selection: Selection) -> Result<Found, Failure> {
        let thread = self.take(&self.gateway.budgets.readers, 1).await?;
        let shared = &self.gateway.state;
        let state = shared.read().point_in_time();
        let known = shared.counts().nearest(&selection.range, state.revision()).cloned();
        let reading = tasks::spawn_blocking(move || {
            (state.select(&selection, known.as_ref()), drop(thread)).0
        });
        reading.await.map_err(|_| leaving())?
    }
}
