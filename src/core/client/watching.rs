//! A client's watches without I/O: one connection for all of them, made anew where it must be, and
//! each watch resumed from the revision that is next.
//!
//! Called as [`Session`](super::Session) is: it is told what happened, and says through
//! [`Watcher::poll`] what to do; carry out actions until there are none, then wait until
//! [`Watcher::wake_at`] at the latest.
//!
//! # What it promises
//! * A watch that has begun is told all events of its keys, in order, each once, over any number of
//!   connections and nodes; or it ends with the reason, such as `compacted`.
//! * One whose keys do not change goes on from how far it was told, not from its last event: it
//!   outlives nodes that start again, one after the other.
//! * A watch does not outlive the store that it began in.
//! * No node keeps its watches that is silent, has known no leader for a while, or whose disk hangs: it
//!   might have nothing to tell for ever.
//!
//! Any node will do, leader or not. A node that does not keep the events any more is left for another
//! one; only when all say so does the watch end.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::Config;
use super::link::Route;
use crate::types::Moment;
use crate::wire::client::{
    Begin, ErrorCode, Events, Failure, Hello, Op, RawReply, Replies, Success, WatchOp,
    decode_event, decode_success, encode_request, told_store,
};
use followed::{Followed, Refusals};

mod followed;
mod stores;

/// A node that hears nothing new for so long is left.
const BLIND: Duration = Duration::from_secs(3);

/// What is to be done, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatcherAction {
    /// Open a connection, then say [`Watcher::connected`] or [`Watcher::disconnected`].
    Connect {
        /// The node's client address.
        address: String,
    },
    /// Close the connection, or stop opening it. Nothing more of it may be reported.
    Disconnect,
    /// Send a binary message.
    Send(Bytes),
    /// A watch has begun: it is told what happens behind this revision, or from the one it asked for.
    Began {
        /// Which.
        token: u64,
        /// The revision of the node when it began.
        revision: u64,
    },
    /// Events of a watch, or its progress.
    Told {
        /// Which.
        token: u64,
        /// What happened.
        events: Events,
    },
    /// A watch has ended for good.
    Ended {
        /// Which.
        token: u64,
        /// Why.
        failure: Failure,
    },
}

/// How far the connection is.
#[derive(Debug, PartialEq, Eq)]
enum Line {
    /// None; the next one is not opened before.
    Idle {
        until: Moment,
    },
    Connecting,
    Greeting,
    Open,
}

/// What an id on this connection is for.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Watch(u64),
    Members,
    /// Whether the node lives, and knows a leader.
    Status,
    /// The store's newest revision.
    Revision,
}

/// All watches of a client.
#[derive(Debug)]
pub struct Watcher {
    config: Config,
    now: Moment,
    route: Route,
    line: Line,
    /// Of the node that it is connected to, or was last.
    address: String,
    watches: BTreeMap<u64, Followed>,
    asked: BTreeMap<u64, Asked>,
    next_id: u64,
    /// When the node was last heard.
    heard: Moment,
    /// Since when the node owes the answer to a question whether it lives.
    probed: Option<Moment>,
    /// Since when it has heard nothing new: it knows no leader, or its disk hangs.
    blind: Option<Moment>,
    store: stores::Store,
    actions: VecDeque<WatcherAction>,
}

impl Watcher {
    /// Without watches, and so without a connection.
    #[must_use]
    pub fn new(mut config: Config, now: Moment) -> Self {
        // Clients spread over the nodes.
        let count = u64::try_from(config.endpoints.len()).unwrap_or(1).max(1);
        config.endpoints.rotate_left(usize::try_from(config.seed % count).unwrap_or(0));
        Self {
            route: Route::new(&config),
            config,
            now,
            line: Line::Idle { until: now },
            address: String::new(),
            watches: BTreeMap::new(),
            asked: BTreeMap::new(),
            next_id: 1,
            heard: now,
            probed: None,
            blind: None,
            store: stores::Store::default(),
            actions: VecDeque::new(),
        }
    }

    /// Begins a watch that the caller names.
    pub fn follow(&mut self, now: Moment, token: u64, begin: Begin) {
        self.now = self.now.max(now);
        self.watches.insert(token, Followed::new(begin));
    }

    /// Ends a watch; nothing more is told of it.
    pub fn leave(&mut self, now: Moment, token: u64) {
        self.now = self.now.max(now);
        self.unwatch(token);
        self.watches.remove(&token);
    }

    /// The caller has no room for what it was told last: that and all that follows is told again
    /// after [`resume`](Self::resume), if it is still kept then.
    pub fn pause(&mut self, token: u64, told: &Events) {
        self.unwatch(token);
        if let Some(followed) = self.watches.get_mut(&token) {
            followed.paused = true;
            followed.give_back(told);
        }
    }

    /// The caller has room again.
    pub fn resume(&mut self, token: u64) {
        if let Some(followed) = self.watches.get_mut(&token) {
            followed.paused = false;
        }
    }

    /// The connection stands.
    pub fn connected(&mut self, now: Moment) {
        self.hear(now);
        if self.line == Line::Connecting {
            self.line = Line::Greeting;
            let token = self.config.token.clone();
            let client = self.config.client_name.clone();
            self.send(0, &Op::Hello(Hello { session: Some(0), token, client }));
        }
    }

    /// A binary message has come.
    pub fn frame(&mut self, now: Moment, frame: &Bytes) {
        self.hear(now);
        for reply in Replies::new(frame) {
            match reply {
                Ok(reply) => self.reply(reply),
                Err(_) => return self.depart(),
            }
        }
    }

    /// The connection is gone, or could not be made.
    pub fn disconnected(&mut self, now: Moment) {
        self.now = self.now.max(now);
        self.lose();
    }

    /// Time has passed; due at [`Watcher::wake_at`], and harmless at any time.
    pub fn tick(&mut self, now: Moment) {
        self.now = self.now.max(now);
        let silence = self.config.silence;
        let since = |since: Option<Moment>, time| since.is_some_and(|since| since + time <= now);
        match self.line {
            Line::Idle { .. } => {}
            Line::Connecting | Line::Greeting if self.heard + silence <= now => self.depart(),
            Line::Connecting | Line::Greeting => {}
            Line::Open if since(self.probed, silence) => self.give_up(),
            Line::Open if since(self.blind, BLIND) => self.give_up(),
            Line::Open => {
                if self.probed.is_none() && self.heard + silence <= now {
                    self.probed = Some(now);
                    self.ask(Asked::Status, &Op::Status);
                }
            }
        }
    }

    /// When [`Watcher::tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn wake_at(&self) -> Option<Moment> {
        match self.line {
            Line::Idle { until } => (!self.watches.is_empty()).then_some(until),
            Line::Connecting | Line::Greeting => Some(self.heard + self.config.silence),
            Line::Open => Some(self.probed.unwrap_or(self.heard) + self.config.silence),
        }
    }

    /// The next thing to do; `None` until the next event.
    pub fn poll(&mut self) -> Option<WatcherAction> {
        if self.actions.is_empty() {
            self.connect();
            self.watch();
        }
        while let Some(action) = self.actions.pop_front() {
            let WatcherAction::Told { token, events } = &action else { return Some(action) };
            let Some(followed) = self.watches.get_mut(token) else { continue };
            if followed.takes(self.now, events) {
                return Some(action);
            }
        }
        None
    }

    fn connect(&mut self) {
        match self.line {
            Line::Idle { until } if until <= self.now && !self.watches.is_empty() => {
                self.line = Line::Connecting;
                self.heard = self.now;
                let address = self.route.next();
                self.address.clone_from(&address);
                self.actions.push_back(WatcherAction::Connect { address });
            }
            Line::Idle { .. } => {}
            Line::Connecting | Line::Greeting | Line::Open => {
                if self.watches.is_empty() {
                    self.actions.push_back(WatcherAction::Disconnect);
                    self.lose();
                }
            }
        }
    }

    /// Asks for all watches that have no number on this connection.
    fn watch(&mut self) {
        if self.line != Line::Open {
            return;
        }
        let mut out = BytesMut::new();
        for (token, followed) in &mut self.watches {
            if followed.id.is_none() && !followed.paused {
                followed.id = Some(self.next_id);
                self.asked.insert(self.next_id, Asked::Watch(*token));
                let op = Op::Watch(WatchOp::Begin(followed.wanted()));
                encode_request(&mut out, self.next_id, &op, 0);
                self.next_id += 1;
            }
        }
        if !out.is_empty() {
            self.actions.push_back(WatcherAction::Send(out.freeze()));
        }
    }

    fn unwatch(&mut self, token: u64) {
        let Some(id) = self.watches.get_mut(&token).and_then(|followed| followed.id.take()) else {
            return;
        };
        self.asked.remove(&id);
        if self.line == Line::Open {
            let own = self.next_id;
            self.next_id += 1;
            self.send(own, &Op::Watch(WatchOp::End(id)));
        }
    }

    fn ask(&mut self, what: Asked, op: &Op) {
        let id = self.next_id;
        self.next_id += 1;
        self.asked.insert(id, what);
        self.send(id, op);
    }

    fn send(&mut self, id: u64, op: &Op) {
        let mut out = BytesMut::new();
        encode_request(&mut out, id, op, 0);
        self.actions.push_back(WatcherAction::Send(out.freeze()));
    }

    fn hear(&mut self, now: Moment) {
        self.now = self.now.max(now);
        self.heard = self.now;
        self.probed = None;
    }

    /// Leaves a node that hears nothing new.
    fn give_up(&mut self) {
        for Followed { refusals, .. } in self.watches.values_mut() {
            refusals.by.append(&mut refusals.before);
        }
        self.depart();
    }

    /// Leaves the node for the next one, after a pause that grows.
    fn depart(&mut self) {
        self.actions.push_back(WatcherAction::Disconnect);
        self.lose();
    }

    fn lose(&mut self) {
        self.line = Line::Idle { until: self.now + self.route.pause(&self.config) };
        self.asked.clear();
        self.probed = None;
        self.blind = None;
        for followed in self.watches.values_mut() {
            followed.id = None;
            followed.refusals.before.clear();
        }
    }

    fn reply(&mut self, RawReply { id, result, event }: RawReply) {
        match self.line {
            Line::Idle { .. } | Line::Connecting => {}
            Line::Greeting => match result {
                Ok(ok) if id == 0 => {
                    self.line = Line::Open;
                    if self.meet(told_store(&ok)) {
                        self.ask(Asked::Members, &Op::Members);
                    }
                }
                Err(failure) if is_final(failure.code) => self.turned_away(&failure),
                Ok(_) | Err(_) => self.depart(),
            },
            Line::Open => match self.asked.get(&id).copied() {
                Some(Asked::Watch(token)) if event => self.told(token, result),
                Some(Asked::Watch(token)) => self.answered(token, result),
                Some(Asked::Revision) => {
                    self.asked.remove(&id);
                    self.compared(result);
                }
                Some(other) => {
                    self.asked.remove(&id);
                    self.learn(other, result);
                }
                // Of a watch that was left.
                None => {}
            },
        }
    }

    fn learn(&mut self, asked: Asked, result: Result<Bytes, Failure>) {
        let Ok(ok) = result else { return };
        let op = if matches!(asked, Asked::Members) { Op::Members } else { Op::Status };
        match decode_success(&op, &ok) {
            Ok(Success::Members(members)) if !self.config.pinned => {
                members.iter().for_each(|member| self.route.learn(&member.client));
            }
            Ok(Success::Status(status)) if !status.is_kept_up() => {
                self.blind.get_or_insert(self.now);
            }
            Ok(Success::Status(_)) => {
                self.blind = None;
                let here = self.watches.values_mut().filter(|followed| followed.id.is_some());
                here.for_each(|followed| followed.refusals = Refusals::default());
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn told(&mut self, token: u64, event: Result<Bytes, Failure>) {
        match event.map(|event| (told_store(&event), decode_event(&event))) {
            Ok((store, Ok(events))) => {
                self.learn_number(store);
                if let Some(followed) = self.watches.get_mut(&token) {
                    followed.refusals = Refusals::default();
                }
                self.blind = None;
                self.saw(events.revision);
                self.actions.push_back(WatcherAction::Told { token, events });
            }
            Ok((_, Err(_))) | Err(_) => self.depart(),
        }
    }

    /// Why a node last refused a watch that is still being tried.
    #[must_use]
    pub fn last_refusal(&self, token: u64) -> Option<&str> {
        self.watches.get(&token)?.refusals.reason.as_deref()
    }

    fn answered(&mut self, token: u64, answer: Result<Bytes, Failure>) {
        let Some(followed) = self.watches.get_mut(&token) else { return };
        let failure = match answer {
            Err(failure) => failure,
            Ok(ok) => {
                let op = Op::Watch(WatchOp::Begin(followed.wanted()));
                let Ok(Success::Watch { revision, .. }) = decode_success(&op, &ok) else {
                    return self.depart();
                };
                if !self.compare(told_store(&ok), revision) {
                    return;
                }
                let Some(followed) = self.watches.get_mut(&token) else { return };
                let refused = std::mem::take(&mut followed.refusals.by);
                followed.refusals.before = refused;
                followed.begun_at(revision);
                if !std::mem::replace(&mut followed.began, true) {
                    self.actions.push_back(WatcherAction::Began { token, revision });
                }
                return self.route.succeeded();
            }
        };
        if failure.code == ErrorCode::Compacted {
            let by = &mut followed.refusals.by;
            // Whoever refuses twice has been returned to: the others refuse, too, or are not there.
            if by.insert(self.address.clone()) && by.len() < self.route.count() {
                return self.depart();
            }
        } else if !is_final(failure.code) {
            followed.refusals.reason = Some(failure.message);
            return self.depart();
        }
        self.watches.remove(&token);
        self.actions.push_back(WatcherAction::Ended { token, failure });
    }

    /// No other node will say anything else.
    fn turned_away(&mut self, failure: &Failure) {
        for (token, _) in std::mem::take(&mut self.watches) {
            self.actions.push_back(WatcherAction::Ended { token, failure: failure.clone() });
        }
        self.depart();
    }
}

/// Whether to ask again, or another node, is of no use.
fn is_final(code: ErrorCode) -> bool {
    match code {
        ErrorCode::BadRequest
        | ErrorCode::TooLarge
        | ErrorCode::Unauthenticated
        | ErrorCode::PermissionDenied
        | ErrorCode::Compacted
        | ErrorCode::Unsupported => true,
        ErrorCode::NotLeader
        | ErrorCode::NoLeader
        | ErrorCode::Overloaded
        | ErrorCode::UnknownOutcome
        | ErrorCode::Timeout
        | ErrorCode::SessionExpired
        | ErrorCode::StaleRequest
        | ErrorCode::NotFound
        | ErrorCode::Internal => false,
    }
}
