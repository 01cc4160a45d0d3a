//! A client's watches, without I/O. They share one connection, and after a reconnect each resumes
//! from its next revision.
//!
//! Drive a [`Watcher`] like a [`Session`](super::Session): report each event, carry out the actions
//! from [`Watcher::poll`] until there are none, then wait no later than [`Watcher::wake_at`].
//!
//! # Guarantees
//! * A watch that has begun delivers every event of its keys once and in order, across connections
//!   and nodes, or it ends with an error such as `compacted`.
//! * A watch on quiet keys resumes from its last progress report rather than its last event, so it
//!   survives a rolling restart.
//! * A watch does not outlive the store in which it began.
//! * The client leaves a node that is silent, has had no leader for a while, or has a stalled disk,
//!   because that node might never send another event.
//!
//! Any node can serve a watch. If one no longer has the events, the client tries the others, and
//! the watch ends only if none has them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::route::Route;
use super::{Config, Dial};
use crate::types::{Moment, StoreId};
use crate::wire::client::{
    Begin, ErrorCode, Events, Failure, Hello, NO_RESUMING, Op, RawReply, Replies, Success, WatchOp,
    decode_event, decode_success, encode_request, is_shared_report, store_of_reply,
};
use watch_state::{Refusals, WatchState, is_final};

mod store_change;
mod watch_state;

/// How long a node may be out of touch with the cluster before the client leaves it.
const BLIND: Duration = Duration::from_secs(3);
/// The shortest silence limit, in round trips. Opening a connection takes three.
const ROUND_TRIPS: u32 = 5;

/// An action for the driver. Actions must be carried out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatcherAction {
    /// Open a connection, then call [`Watcher::connected`] or [`Watcher::disconnected`].
    Connect {
        /// The node's client address.
        address: String,
    },
    /// Close the connection, or stop opening it. Report no more events from it.
    Disconnect,
    /// Send a binary message.
    Send(Bytes),
    /// A watch has begun. It reports changes after `revision`, or from the revision it requested.
    Began {
        /// The watch's token.
        token: u64,
        /// The node's revision when the watch began.
        revision: u64,
    },
    /// Events of a watch, or its progress.
    Deliver {
        /// The watch's token.
        token: u64,
        /// The events of one revision; empty for a progress report.
        events: Events,
    },
    /// A watch has ended permanently.
    Ended {
        /// The watch's token.
        token: u64,
        /// Why the watch ended.
        failure: Failure,
    },
}

/// The state of the connection.
#[derive(Debug, PartialEq, Eq)]
enum LinkState {
    /// Not connected. The next attempt starts no earlier than `until`.
    Idle {
        until: Moment,
    },
    Connecting,
    Greeting,
    Open,
}

/// The purpose of a request on this connection.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Watch(u64),
    Members,
    /// Whether the node is alive and knows a leader.
    Status,
}

/// All watches of a client.
#[derive(Debug)]
pub struct Watcher {
    config: Config,
    now: Moment,
    route: Route,
    link_state: LinkState,
    /// The address of the current or most recent node.
    address: String,
    watches: BTreeMap<u64, WatchState>,
    asked: BTreeMap<u64, Asked>,
    next_id: u64,
    /// When the node was last heard.
    heard: Moment,
    /// How long the node may be silent.
    silence: Duration,
    /// When the unanswered status probe was sent.
    probed: Option<Moment>,
    /// Since when the node has been out of touch: it knows no leader, or its disk has stalled.
    blind: Option<Moment>,
    /// Whether this node has refused a watch that another may serve. The client leaves once all its
    /// watches are answered, so that the watches try each node together, not one watch at a time.
    is_leaving: bool,
    /// The store id, once a node has reported it.
    store: StoreId,
    actions: VecDeque<WatcherAction>,
}

impl Watcher {
    /// Creates a watcher. It does not connect until the first watch is added.
    #[must_use]
    pub fn new(mut config: Config, now: Moment) -> Self {
        // Start at a random endpoint, so that clients spread over the nodes.
        let count = u64::try_from(config.endpoints.len()).unwrap_or(1).max(1);
        config.endpoints.rotate_left(usize::try_from(config.seed % count).unwrap_or(0));
        Self {
            route: Route::new(&config),
            silence: config.silence,
            config,
            now,
            link_state: LinkState::Idle { until: now },
            address: String::new(),
            watches: BTreeMap::new(),
            asked: BTreeMap::new(),
            next_id: 1,
            heard: now,
            probed: None,
            blind: None,
            is_leaving: false,
            store: StoreId::UNKNOWN,
            actions: VecDeque::new(),
        }
    }

    /// Starts a watch, identified by the caller's `token`.
    pub fn follow(&mut self, now: Moment, token: u64, begin: Begin) {
        self.now = self.now.max(now);
        self.watches.insert(token, WatchState::new(begin));
    }

    /// Cancels a watch. It delivers no more events.
    pub fn leave(&mut self, now: Moment, token: u64) {
        self.now = self.now.max(now);
        self.unwatch(token);
        self.watches.remove(&token);
    }

    /// Pauses a watch because the caller has no room for the events just delivered. They and all
    /// later events are delivered after [`resume`](Self::resume), if the history still has them.
    pub fn pause(&mut self, token: u64, delivered: &Events) {
        self.unwatch(token);
        if let Some(followed) = self.watches.get_mut(&token) {
            followed.paused = true;
            followed.give_back(delivered);
        }
    }

    /// Resumes a paused watch.
    pub fn resume(&mut self, token: u64) {
        if let Some(followed) = self.watches.get_mut(&token) {
            followed.paused = false;
        }
    }

    /// Reports that the connection is established.
    pub fn connected(&mut self, now: Moment) {
        self.hear(now);
        if self.link_state == LinkState::Connecting {
            self.link_state = LinkState::Greeting;
            let token = self.config.token.clone();
            let client = self.config.client_name.clone();
            self.send(0, &Op::Hello(Hello { session: Some(0), token, client, relay: None }));
        }
    }

    /// The race for the latest [`WatcherAction::Connect`], for a driver that can run one.
    pub fn race(&mut self) -> Dial {
        let address = self.address.clone();
        // A watch that a node has refused must reach each of the others.
        if self.watches.values().any(|followed| !followed.refusals.by.is_empty()) {
            return Dial::race(address, &[]);
        }
        Dial { others: self.route.attempts_beside(&address, Duration::ZERO, &self.config), address }
    }

    /// Like [`Self::connected`], for the winner of a race, which took `opening`. A slow link gets more
    /// time.
    pub fn connected_after(&mut self, now: Moment, address: &str, opening: Duration) {
        address.clone_into(&mut self.address);
        self.route.answered(address);
        self.silence = self.config.silence.max(ROUND_TRIPS * opening);
        self.connected(now);
    }

    /// Handles a binary message from the node.
    pub fn frame(&mut self, now: Moment, frame: &Bytes) {
        if self.link_state == LinkState::Greeting && !frame.is_empty() {
            let enough = self.config.silence.max(ROUND_TRIPS * now.since(self.heard));
            self.silence = self.silence.min(enough);
        }
        self.hear(now);
        for reply in Replies::new(frame) {
            match reply {
                Ok(reply) => self.reply(reply),
                Err(_) => return self.depart(),
            }
        }
    }

    /// Reports that the connection was lost or could not be opened.
    pub fn disconnected(&mut self, now: Moment) {
        self.now = self.now.max(now);
        if self.link_state == LinkState::Open {
            self.route.end_search();
        }
        self.lose();
    }

    /// Advances the time. Call this at [`Watcher::wake_at`]; extra calls are harmless.
    pub fn tick(&mut self, now: Moment) {
        self.now = self.now.max(now);
        let silence = self.silence;
        let since = |since: Option<Moment>, time| since.is_some_and(|since| since + time <= now);
        match self.link_state {
            LinkState::Idle { .. } => {}
            LinkState::Connecting | LinkState::Greeting if self.heard + silence <= now => {
                self.depart();
            }
            LinkState::Connecting | LinkState::Greeting => {}
            LinkState::Open if since(self.probed, silence) => self.give_up(),
            LinkState::Open if since(self.blind, BLIND) => self.give_up(),
            LinkState::Open => {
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
        match self.link_state {
            LinkState::Idle { until } => (!self.watches.is_empty()).then_some(until),
            LinkState::Connecting | LinkState::Greeting => Some(self.heard + self.silence),
            LinkState::Open => Some(self.probed.unwrap_or(self.heard) + self.silence),
        }
    }

    /// The next thing to do; `None` until the next event.
    pub fn poll(&mut self) -> Option<WatcherAction> {
        if self.actions.is_empty() {
            if self.is_leaving && !self.watches.values().any(WatchState::awaits_answer) {
                self.give_up();
            }
            self.connect();
            self.watch();
        }
        while let Some(action) = self.actions.pop_front() {
            let WatcherAction::Deliver { token, events } = &action else { return Some(action) };
            let Some(followed) = self.watches.get_mut(token) else { continue };
            if followed.accept_events(self.now, events) {
                return Some(action);
            }
        }
        None
    }

    fn connect(&mut self) {
        match self.link_state {
            LinkState::Idle { until } if until <= self.now && !self.watches.is_empty() => {
                self.link_state = LinkState::Connecting;
                self.heard = self.now;
                let address = self.route.next();
                self.address.clone_from(&address);
                self.actions.push_back(WatcherAction::Connect { address });
            }
            LinkState::Idle { .. } => {}
            LinkState::Connecting | LinkState::Greeting | LinkState::Open => {
                if self.watches.is_empty() {
                    self.actions.push_back(WatcherAction::Disconnect);
                    self.lose();
                }
            }
        }
    }

    /// Requests all unpaused watches that are not yet registered on this connection.
    fn watch(&mut self) {
        if self.link_state != LinkState::Open || self.is_leaving {
            return;
        }
        let mut out = BytesMut::new();
        for (token, followed) in &mut self.watches {
            if followed.id.is_none() && !followed.paused {
                followed.request(self.next_id);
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
        if self.link_state == LinkState::Open {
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

    /// Leaves a node that is out of touch with the cluster, or cannot serve all watches.
    fn give_up(&mut self) {
        for WatchState { refusals, .. } in self.watches.values_mut() {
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
        self.link_state = LinkState::Idle { until: self.now + self.route.pause(&self.config) };
        self.asked.clear();
        self.probed = None;
        self.blind = None;
        self.is_leaving = false;
        for followed in self.watches.values_mut() {
            followed.id = None;
            followed.refusals.before.clear();
        }
    }

    fn reply(&mut self, RawReply { id, result, event }: RawReply) {
        match self.link_state {
            LinkState::Idle { .. } | LinkState::Connecting => {}
            LinkState::Greeting => match result {
                Ok(ok) if id == 0 => {
                    self.link_state = LinkState::Open;
                    if self.meet(store_of_reply(&ok)) {
                        self.ask(Asked::Members, &Op::Members);
                    }
                }
                Err(failure) if is_final(failure.code) => self.turned_away(&failure),
                Ok(_) | Err(_) => self.depart(),
            },
            LinkState::Open => match self.asked.get(&id).copied() {
                Some(Asked::Watch(token)) if event => self.receive_events(token, result),
                Some(Asked::Watch(token)) => self.answered(token, result),
                Some(other) => {
                    self.asked.remove(&id);
                    self.learn(other, result);
                }
                // A reply for a cancelled watch.
                None => {}
            },
        }
    }

    fn learn(&mut self, asked: Asked, result: Result<Bytes, Failure>) {
        let Ok(ok) = result else { return };
        let op = if matches!(asked, Asked::Members) { Op::Members } else { Op::Status };
        match decode_success(&op, &ok) {
            Ok(Success::Members(members)) => {
                self.route.learn_members(members.iter().map(|member| &member.client));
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

    fn receive_events(&mut self, token: u64, event: Result<Bytes, Failure>) {
        let Ok(event) = event else { return self.depart() };
        let Ok(events) = decode_event(&event) else { return self.depart() };
        self.learn_number(store_of_reply(&event));
        self.blind = None;
        let is_shared = events.events.is_empty() && is_shared_report(&event);
        if !is_shared {
            return self.deliver(token, events);
        }
        let sharing = self.watches.iter().filter(|(_, followed)| followed.takes_shared_reports());
        for token in sharing.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.deliver(token, events.clone());
        }
    }

    fn deliver(&mut self, token: u64, events: Events) {
        if let Some(followed) = self.watches.get_mut(&token) {
            followed.refusals = Refusals::default();
        }
        self.actions.push_back(WatcherAction::Deliver { token, events });
    }

    /// Why a node last refused a watch that is still being tried.
    #[must_use]
    pub fn last_refusal(&self, token: u64) -> Option<&str> {
        self.watches.get(&token)?.refusals.reason.as_deref()
    }

    fn answered(&mut self, token: u64, answer: Result<Bytes, Failure>) {
        let Some(followed) = self.watches.get_mut(&token) else { return };
        followed.is_answered = true;
        let failure = match answer {
            Err(failure) => failure,
            Ok(ok) => {
                let op = Op::Watch(WatchOp::Begin(followed.wanted()));
                let Ok(Success::Watch { revision, .. }) = decode_success(&op, &ok) else {
                    return self.depart();
                };
                if !self.meet(store_of_reply(&ok)) {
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
        if failure.code == ErrorCode::Compacted && failure.revision != Some(NO_RESUMING) {
            let by = &mut followed.refusals.by;
            // A second refusal from one node means that the others have refused or are unreachable.
            if by.insert(self.address.clone()) && by.len() < self.route.count() {
                followed.id = None;
                self.is_leaving = true;
                return;
            }
        } else if !is_final(failure.code) {
            followed.refusals.reason = Some(failure.message);
            return self.depart();
        }
        self.watches.remove(&token);
        self.actions.push_back(WatcherAction::Ended { token, failure });
    }

    /// Ends all watches after a refusal that every node would repeat.
    fn turned_away(&mut self, failure: &Failure) {
        for (token, _) in std::mem::take(&mut self.watches) {
            self.actions.push_back(WatcherAction::Ended { token, failure: failure.clone() });
        }
        self.depart();
    }
}
