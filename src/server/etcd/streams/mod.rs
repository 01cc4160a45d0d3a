//! Calls that last: watches, keep-alives, and the waits of locks and elections. Nothing here knows
//! the transport. A stream works only while it is polled, and frees everything when it is dropped.

use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{Stream, StreamExt, stream};
use quorate_etcd::{Code, Error};

use super::call::Call;
use super::encoding::Messages;
use super::outgoing::{Outgoing, Responses};

mod conditions;
mod subscription;
mod watch;

use conditions::Conditions;
pub(super) use conditions::Monitor;
pub(super) use subscription::Subscription;
pub(super) use watch::watch;

/// A call that counts among the node's streams instead of its waiting requests.
pub(super) struct OpenStream {
    pub(super) call: Call,
    is_stranger: bool,
    /// Whether the stream needs this node's state to advance, and not only a leader.
    follows_state: bool,
    conditions: tokio::sync::watch::Receiver<Conditions>,
}

impl OpenStream {
    /// Refuses the call if the node has too many streams.
    pub(super) fn new(call: Call) -> Result<Self, Error> {
        let most = call.api.settings.queues.watches.watches;
        let one_more = |open| (open < most).then_some(open + 1);
        let is_stranger = call.client.caller().is_err();
        let open = count(&call, is_stranger);
        if open.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_err() {
            let text =
                format!("this node has reached its limit of {most} streams (limits.watches)");
            return Err(Error::new(Code::ResourceExhausted, text));
        }
        call.client.release_slot();
        Ok(Self {
            conditions: conditions::subscribe(&call.api),
            call,
            is_stranger,
            follows_state: true,
        })
    }

    /// Waits until the tokens may have changed. Fails when the stream must end for another reason.
    async fn changed(&mut self) -> Result<(), Error> {
        self.conditions.changed().await.map_err(|_| Error::STOPPED)?;
        let conditions = *self.conditions.borrow();
        if conditions.is_stopping {
            return Err(Error::STOPPED);
        }
        let must_end = (conditions.lacks_leader && self.call.requires_leader)
            || (conditions.is_left_behind && self.follows_state);
        if must_end { Err(self.cannot_serve()) } else { Ok(()) }
    }

    /// Clients give a watch up after `no leader`, so that error is returned only if no other node
    /// could serve the watch.
    fn cannot_serve(&self) -> Error {
        let view = &self.call.gateway().view;
        let text = match view.leader() {
            Some(_) => "quorate: this node cannot keep up with its leader",
            None if view.others_may_serve() => "quorate: this node is cut off: use another node",
            None => return Error::NO_LEADER,
        };
        Error::new(Code::Unavailable, text)
    }

    /// Runs `work`, unless the stream must end first or its token is revoked.
    pub(super) async fn run<T>(
        &mut self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result,
                changed = self.changed() => changed?,
            }
            self.call.authenticate()?;
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        count(&self.call, self.is_stranger).fetch_sub(1, Ordering::Relaxed);
    }
}

fn count(call: &Call, is_stranger: bool) -> &AtomicUsize {
    let shared = &call.api.shared;
    if is_stranger { &shared.strangers_streams } else { &shared.open_streams }
}

/// Opens a stream, whose responses come from `serve`.
pub(super) fn open<S>(call: Call, serve: impl FnOnce(OpenStream) -> S) -> Responses
where
    S: Stream<Item = Result<Outgoing, Error>> + 'static,
{
    match OpenStream::new(call) {
        Ok(open) => serve(open).boxed_local(),
        Err(error) => stream::once(ready(Err(error))).boxed_local(),
    }
}

/// Where the responses of a stream come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// This node's state.
    State,
    /// The leader. Such a stream works even if this node's disk hangs.
    Leader,
}

/// Passes `responses` on until the first error, or until the stream must end.
pub(super) fn supervised(call: Call, source: Source, responses: Messages) -> Responses {
    open(call, |mut open| {
        open.follows_state = source == Source::State;
        stream::try_unfold((open, responses), async |(mut open, mut responses)| {
            let next = open.run(async { responses.next().await.transpose() }).await?;
            Ok(next.map(|response| (response.into(), (open, responses))))
        })
    })
}
