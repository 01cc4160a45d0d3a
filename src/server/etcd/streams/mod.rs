//! Calls that last: watches, keep-alives, and the waits of locks and elections. Nothing here knows
//! the transport. A stream works only while it is polled, and frees everything when it is dropped.

use std::borrow::Cow;
use std::future::{pending, ready};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use quorate_actors::budget::{ConnectionSlot, Kind, STREAM_BYTES};
use quorate_actors::gateway::StreamMemory;
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_etcd::{Code, Error};

use super::call::Call;
use super::outgoing::Responses;

mod end_conditions;
mod subscription;
mod watch;

use end_conditions::Conditions;
pub(super) use end_conditions::Monitor;
pub(super) use subscription::Subscription;
pub(super) use watch::watch;

const LOGIN_ENDED: Error = Error {
    code: Code::Unavailable,
    message: Cow::Borrowed("quorate: the login of this stream has ended: log in again"),
};

/// The longest sleep until a token expires, because the machine's clock may be set meanwhile.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);

/// A call that counts among the node's streams instead of its waiting requests.
pub(super) struct OpenStream {
    pub(super) call: Call,
    _slot: ConnectionSlot,
    _memory: StreamMemory,
    /// Whether the stream needs this node's state to advance, and not only a leader.
    follows_state: bool,
    conditions: tokio::sync::watch::Receiver<Conditions>,
}

impl OpenStream {
    /// Refuses the call if the node or its token has too many streams, or no memory for more.
    pub(super) fn new(call: Call) -> Result<Self, Error> {
        let kind = if call.client.caller().is_ok() { Kind::Stream } else { Kind::RefusedStream };
        let slot = call.gateway().slots.take(kind, call.client.owner().holder);
        let slot = slot.map_err(|failure| Error::new(Code::ResourceExhausted, failure.message))?;
        // Clients retry after `UNAVAILABLE`, which suits a shortage that is not their fault.
        let is_tight = call.api.node_status.pool().is_tight();
        let code = if is_tight { Code::Unavailable } else { Code::ResourceExhausted };
        call.client.may_hold_more().map_err(|failure| Error::new(code, failure.message))?;
        call.client.release_slot();
        Ok(Self {
            _memory: call.client.hold_with_request(STREAM_BYTES),
            conditions: end_conditions::subscribe(&call.api),
            call,
            _slot: slot,
            follows_state: true,
        })
    }

    /// A stream cannot change its JWT. After `LOGIN_ENDED` clients open another, with their newest one.
    fn check_token(&self) -> Result<(), Error> {
        let checked = self.call.authenticate();
        checked.map_err(|error| if self.call.client.has_jwt() { LOGIN_ENDED } else { error })
    }

    /// Waits until the tokens may have changed, or the stream's own may have expired. Fails when the
    /// stream must end for another reason.
    async fn changed(&mut self) -> Result<(), Error> {
        let time_left = self.call.client.time_left();
        let expiry = async {
            match time_left {
                // Boxed, because most streams have no use for a timer.
                Some(time) => Box::pin(tokio::time::sleep(time.min(LONGEST_SLEEP))).await,
                None => pending().await,
            }
        };
        tokio::select! {
            changed = self.conditions.changed() => changed.map_err(|_| Error::STOPPED)?,
            () = expiry => return Ok(()),
        }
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
        let node_status = &self.call.api.node_status;
        let text = match node_status.leader() {
            Some(_) => "quorate: this node cannot keep up with its leader",
            None if node_status.others_may_serve() => {
                "quorate: this node is cut off: use another node"
            }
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
            self.check_token()?;
        }
    }
}

/// Opens a stream, whose responses come from `serve`.
pub(super) fn open<S>(call: Call, serve: impl FnOnce(OpenStream) -> S) -> Responses
where
    S: Stream<Item = Result<ChargedAnswer, Error>> + 'static,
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
pub(super) fn supervised(call: Call, source: Source, responses: Responses) -> Responses {
    open(call, |mut open| {
        open.follows_state = source == Source::State;
        stream::try_unfold((open, responses), async |(mut open, mut responses)| {
            let next = open.run(async { responses.next().await.transpose() }).await?;
            Ok(next.map(|response| (response, (open, responses))))
        })
    })
}
