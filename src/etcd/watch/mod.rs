//! One stream of etcd's `Watch` call, without I/O and without an encoding.
//!
//! ```text
//!   WatchRequest ──► WatchStream ──► StreamOp ──► the node's watches
//!   Message      ◄── WatchStream ◄── Notice   ◄──┘
//! ```
//!
//! A stream handles one request at a time, and even a refused request makes the round trip to the
//! node's watches. So responses are in the order of their requests, which is how etcd's clients
//! match them.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::{ErrorCode, Failure, Limits, Watch};
use quorate_state::kv::LargeValues;
use quorate_state::watch::{Notice, StreamNotice, StreamOp};

use crate::Error;
use crate::messages::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use outbox::Outbox;

mod outbox;
mod translate;

pub use outbox::Message;
pub use translate::event;

/// The id in responses that belong to no single watch.
const NO_WATCH: i64 = -1;
/// A watch that has not asked for fragments is ended if the events of one revision exceed this
/// size. No gRPC client accepts a longer message.
const LONGEST_MESSAGE: usize = i32::MAX as usize;

/// The watches of one stream, and the responses that wait for the client.
#[derive(Debug)]
pub struct WatchStream {
    limits: Limits,
    /// The interval of `progress_notify`.
    pub progress_ms: u64,
    watches: BTreeMap<i64, Active>,
    /// Where the search for an unused id starts.
    next_id: i64,
    pending: Option<Pending>,
    /// Watches that this stream has canceled, and that the node still has.
    abandoned: Vec<i64>,
    outbox: Outbox,
}

#[derive(Debug)]
struct Active {
    watch: Watch,
    takes_fragments: bool,
    /// Whether it had events since the last periodic report, which makes the next one needless.
    had_events: bool,
}

/// The request whose answer is awaited.
#[derive(Debug)]
enum Pending {
    Create(i64, Active),
    Refuse(String),
    Cancel(i64),
    Progress,
}

impl WatchStream {
    /// Creates a stream without watches.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            progress_ms: 5_000,
            watches: BTreeMap::new(),
            next_id: 0,
            pending: None,
            abandoned: Vec::new(),
            outbox: Outbox::default(),
        }
    }

    /// Whether the stream can take the next request.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.pending.is_none() && self.abandoned.is_empty()
    }

    /// Whether a watch is active, or is being created.
    #[must_use]
    pub fn has_watches(&self) -> bool {
        !self.watches.is_empty() || matches!(self.pending, Some(Pending::Create(..)))
    }

    /// Cancels each watch that `permit` refuses, and returns how many those are.
    pub fn keep_permitted(&mut self, permit: impl Fn(&Watch) -> Result<(), Error>) -> usize {
        let before = self.abandoned.len();
        let refusal =
            |active: &Active| Some(translate::cancel_reason(&permit(&active.watch).err()?));
        if let Some(Pending::Create(id, active)) = &self.pending
            && let Some(reason) = refusal(active)
        {
            self.abandoned.push(*id);
            self.pending = Some(Pending::Refuse(reason));
        }
        let refused = self.watches.iter().filter_map(|(id, active)| Some((*id, refusal(active)?)));
        let refused: Vec<(i64, String)> = refused.collect();
        for (id, reason) in refused {
            self.end(id, None, reason);
            self.abandoned.push(id);
        }
        self.outbox.seal();
        self.abandoned.len() - before
    }

    /// The watch that a request would create. It lets a caller check the rights in advance, if that
    /// check has to wait.
    #[must_use]
    pub fn watch_of(&self, request: &WatchRequest) -> Option<Watch> {
        translate::watch(request.create_request.as_ref()?, &self.limits, self.progress_ms).ok()
    }

    /// Takes a request, and returns what to ask the node. `permit` checks the caller's rights.
    ///
    /// # Panics
    /// Unless the stream [is ready](Self::is_ready).
    pub fn request(
        &mut self,
        request: WatchRequest,
        permit: impl FnOnce(&Watch) -> Result<(), Error>,
    ) -> Option<StreamOp> {
        assert!(self.is_ready(), "a watch stream takes one request at a time");
        let pending = if let Some(create) = request.create_request {
            self.create(&create, permit).unwrap_or_else(Pending::Refuse)
        } else if let Some(cancel) = request.cancel_request {
            Pending::Cancel(cancel.watch_id)
        } else {
            request.progress_request.map(|_| Pending::Progress)?
        };
        Some(self.start(pending))
    }

    /// What the stream itself has to ask the node. Call this after [`receive`](Self::receive).
    pub fn own_request(&mut self) -> Option<StreamOp> {
        if self.pending.is_some() {
            return None;
        }
        let id = self.abandoned.pop()?;
        Some(self.start(Pending::Cancel(id)))
    }

    fn start(&mut self, pending: Pending) -> StreamOp {
        match self.pending.insert(pending) {
            Pending::Create(id, active) => {
                StreamOp::Begin(id.cast_unsigned(), active.watch.clone())
            }
            Pending::Refuse(_) => StreamOp::Revision,
            Pending::Cancel(id) => StreamOp::End(id.cast_unsigned()),
            Pending::Progress => StreamOp::Progress,
        }
    }

    fn create(
        &mut self,
        request: &WatchCreateRequest,
        permit: impl FnOnce(&Watch) -> Result<(), Error>,
    ) -> Result<Pending, String> {
        let watch = translate::watch(request, &self.limits, self.progress_ms)?;
        permit(&watch).map_err(|error| translate::cancel_reason(&error))?;
        let id = match request.watch_id {
            0 => self.unused_id(),
            NO_WATCH => return Err("watch_id -1 is reserved for progress reports".to_owned()),
            id if self.watches.contains_key(&id) => {
                return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
            }
            id => id,
        };
        Ok(Pending::Create(
            id,
            Active { watch, takes_fragments: request.fragment, had_events: false },
        ))
    }

    fn unused_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Takes the node's notices.
    pub fn receive(&mut self, notices: Vec<(u64, Notice)>) {
        for (id, notice) in notices {
            match notice {
                Notice::Stream(notice) => self.receive_one(id.cast_signed(), notice),
                Notice::End(failure) => self.end(id.cast_signed(), failure.revision, String::new()),
                Notice::Answer(_) | Notice::Event(_) | Notice::Report | Notice::Wait(_) => {}
            }
        }
        self.outbox.seal();
    }

    fn receive_one(&mut self, id: i64, notice: StreamNotice) {
        let is_replayed = matches!(notice, StreamNotice::Replayed(_));
        match notice {
            StreamNotice::Answer { revision, refusal } => self.answered(revision, refusal),
            StreamNotice::Live(events) | StreamNotice::Replayed(events) => {
                let Some(active) = self.watches.get_mut(&id) else { return };
                active.had_events = true;
                if active.takes_fragments && events.bytes > outbox::MESSAGE_BYTES {
                    self.outbox.push_fragments(id, events);
                } else if events.bytes > LONGEST_MESSAGE {
                    self.end_too_long(id, events.revision);
                } else {
                    self.outbox.push_events(id, events, is_replayed);
                }
            }
            StreamNotice::ReplayedTo(revision) => self.outbox.replayed_to(id, revision),
            StreamNotice::Progress(revision) => {
                let active = self.watches.get_mut(&id);
                if active.is_some_and(|active| !std::mem::take(&mut active.had_events)) {
                    self.outbox.push(response(id, revision));
                }
            }
            StreamNotice::AllProgress(revision) => self.outbox.push(response(NO_WATCH, revision)),
        }
    }

    fn answered(&mut self, revision: u64, refusal: Option<Failure>) {
        match (self.pending.take(), refusal) {
            (_, Some(failure)) if failure.code != ErrorCode::Compacted => {
                self.refuse(revision, failure.message);
            }
            (Some(Pending::Create(id, active)), compacted) => {
                self.watches.insert(id, active);
                self.outbox.push(WatchResponse { created: true, ..response(id, revision) });
                if let Some(failure) = compacted {
                    self.end(id, failure.revision, String::new());
                }
            }
            (Some(Pending::Refuse(reason)), _) => self.refuse(revision, reason),
            (Some(Pending::Cancel(id)), _) => {
                if self.watches.remove(&id).is_some() {
                    self.outbox.push(WatchResponse { canceled: true, ..response(id, revision) });
                }
            }
            (Some(Pending::Progress) | None, _) => {}
        }
    }

    fn refuse(&mut self, revision: u64, cancel_reason: String) {
        let response = response(NO_WATCH, revision);
        self.outbox.push(WatchResponse {
            created: true,
            canceled: true,
            cancel_reason,
            ..response
        });
    }

    /// Clients recover from this as from a compaction: they read the keys and watch again.
    fn end_too_long(&mut self, id: i64, revision: u64) {
        let reason = format!(
            "the events of revision {revision} exceed {LONGEST_MESSAGE} bytes: watch with `fragment`"
        );
        self.end(id, Some(revision + 1), reason);
        self.abandoned.push(id);
    }

    /// Cancels a watch whose events before the revision `oldest` cannot be sent.
    fn end(&mut self, id: i64, oldest: Option<u64>, cancel_reason: String) {
        if self.watches.remove(&id).is_some() {
            let compact_revision = oldest.unwrap_or(0).cast_signed();
            self.outbox.push(WatchResponse {
                canceled: true,
                compact_revision,
                cancel_reason,
                ..response(id, 0)
            });
        }
    }

    /// The values for which [`next_message`](Self::next_message) would wait for the disk.
    #[must_use]
    pub fn values_on_disk(&self) -> Option<LargeValues> {
        self.outbox.values_on_disk()
    }

    /// The next message for the client.
    pub fn next_message(&mut self) -> Option<Message> {
        self.outbox.pop()
    }

    /// Whether events were dropped because a value is lost. No further message may be sent then.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.outbox.is_cut
    }
}

fn response(watch_id: i64, revision: u64) -> WatchResponse {
    WatchResponse {
        header: Some(ResponseHeader::at(revision)),
        watch_id,
        ..WatchResponse::default()
    }
}
