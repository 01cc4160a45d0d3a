//! Runs a [`WatchStream`] between a client and the node's watches.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Fuse, StreamExt};
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_actors::messages::WatchEnd;
use quorate_actors::runtime::value_reads;
use quorate_etcd::Error;
use quorate_etcd::messages::Response;
use quorate_etcd::watch::{Message, WatchStream};
use quorate_protocol::wire::client::ErrorCode;
use tokio::time::{Instant, sleep_until};

use super::{LOGIN_ENDED, OpenStream, Subscription};
use crate::etcd::call::{Call, nearest_code};
use crate::etcd::encoding::{Encoding, Messages};
use crate::etcd::outgoing::{self, Responses};

/// How long a stream without a valid token stays open, so that its client can read the refusals.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves a watch stream. It goes on after its requests have ended.
pub(in crate::etcd) fn watch(call: Call, encoding: Encoding, requests: Messages) -> Responses {
    super::open(call, |open| {
        let mut stream = WatchStream::new(open.call.gateway().limits);
        stream.progress_ms = open.call.api.settings.web.etcd_progress_ms;
        let watching = Watching {
            stream,
            subscription: Subscription::new(&open.call),
            requests: requests.fuse(),
            token_changes: 0,
            denied: 0,
            opened: Instant::now(),
            encoding,
            open,
        };
        stream::try_unfold(Box::new(watching), async |mut watching| {
            let next = watching.next().await;
            let next =
                next.inspect_err(|error| watching.subscription.watches.end = reason(error))?;
            Ok(Some((next, watching)))
        })
    })
}

struct Watching {
    open: OpenStream,
    encoding: Encoding,
    requests: Fuse<Messages>,
    stream: WatchStream,
    subscription: Subscription,
    /// The tokens' change counter when the rights to all watches were last checked.
    token_changes: u64,
    /// How many watches have lost their right, and are still to be ended at the node.
    denied: usize,
    opened: Instant,
}

impl Watching {
    /// Requests and notices are taken only while no response waits, which bounds the responses.
    async fn next(&mut self) -> Result<ChargedAnswer, Error> {
        loop {
            let loan = value_reads::load(self.stream.values_on_disk()).await;
            self.check_rights()?;
            let message = self.stream.next_message();
            drop(loan);
            if self.stream.is_cut() {
                return Err(Error::UNREADABLE);
            }
            if let Some(message) = message {
                return self.encode(message).await;
            }
            if let Some(op) = self.stream.own_request() {
                let why = if self.denied > 0 { WatchEnd::Rights } else { WatchEnd::Cancelled };
                self.denied = self.denied.saturating_sub(1);
                self.subscription.watches.ask_for_stream(op, why);
            }
            let is_unauthenticated = self.open.call.client.caller().is_err();
            tokio::select! {
                notices = self.subscription.next() => {
                    self.check_rights()?;
                    self.stream.receive(notices);
                }
                Some(request) = self.requests.next(), if self.stream.is_ready() => {
                    self.request(request?).await?;
                }
                changed = self.open.changed() => changed?,
                () = sleep_until(self.opened + LOGIN_TIMEOUT), if is_unauthenticated => {
                    self.open.call.authenticate()?;
                }
            }
        }
    }

    async fn request(&mut self, request: Bytes) -> Result<(), Error> {
        let request = self.encoding.decode(request)?;
        let allowed = match self.stream.watch_of(&request) {
            Some(watch) => {
                let call = &self.open.call;
                // The first watch was admitted with its stream, which is of no use without it.
                let is_first = !self.stream.has_watches();
                let has_memory = |()| if is_first { Ok(()) } else { call.client.may_hold_more() };
                let allowed = call.client.may_begin_watch(&watch).await.and_then(has_memory);
                allowed.map_err(|failure| call.error(failure))
            }
            None => Ok(()),
        };
        if let Some(op) = self.stream.request(request, |_| allowed) {
            self.subscription.ask(op);
        }
        Ok(())
    }

    /// A stream without watches needs no token: as in etcd, each of its watches is refused instead.
    fn check_rights(&mut self) -> Result<(), Error> {
        let call = &self.open.call;
        if !self.stream.has_watches() {
            return Ok(());
        }
        let access = &call.gateway().state.access;
        if let Err(error) = self.open.check_token() {
            // A client that logged in as a user logs in again if its stream breaks, but treats
            // other errors as final.
            let has_users = access.get().is_some_and(|(access, _)| access.users().is_enabled);
            return Err(if has_users { LOGIN_ENDED } else { error });
        }
        let changes = access.changes();
        if std::mem::replace(&mut self.token_changes, changes) != changes {
            self.denied += self.stream.keep_permitted(|watch| Ok(call.client.may_watch(watch)?));
        }
        Ok(())
    }

    async fn encode(&self, mut message: Message) -> Result<ChargedAnswer, Error> {
        let header = message.response.header_mut();
        *header = self.open.call.header(header.revision.cast_unsigned());
        let shared: usize = message.shared.iter().map(|it| it.changes.len()).sum();
        let events = shared + message.response.events.len();
        self.open.call.api.shared.series.events.inc_by(events as u64);
        outgoing::events(&self.open.call, self.encoding, message).await
    }
}

/// The reason that the watches report if their stream fails with this error.
fn reason(error: &Error) -> WatchEnd {
    match nearest_code(error) {
        _ if *error == Error::STOPPED => WatchEnd::Stopping,
        _ if *error == LOGIN_ENDED => WatchEnd::Rights,
        ErrorCode::NoLeader => WatchEnd::Leader,
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => WatchEnd::Rights,
        _ => WatchEnd::Closed,
    }
}
