//! The side connection for stale reads. It goes to the node that accepts it first, has no session,
//! and never follows the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_protocol::client::{Config, Dial, Learning, Session};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{
    Hello, MemberInfo, Op, RawReply, Replies, Success, decode_success, encode_request,
};

use crate::deliver_outcomes::Reply;
use crate::link::{Credentials, Link};
use crate::socket::Event;

/// A node is not relied on once it has been silent for this long, plus the time it took to connect.
const OVERDUE: Duration = Duration::from_millis(400);
const PAUSE_AFTER_LOSS: Duration = Duration::from_millis(100);
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);
/// If connecting took longer than this, a nearer node may have been down.
const SLOW_OPENING: Duration = Duration::from_millis(15);
/// How long a connection that was slow to open is used before the nodes are compared again.
const SLOW_LIFETIME: Duration = Duration::from_secs(30);
const HELLO_ID: u64 = 0;

/// A read's number, and its result unless the node refused it.
type Answer = (u64, Option<Success>);

pub(super) struct SideConnection {
    link: Link,
    config: Config,
    /// The members' addresses.
    learned: Vec<String>,
    state: State,
    /// The failures since a node last welcomed the client.
    losses: usize,
    /// The unanswered reads by number, which is also the request's id.
    sent: BTreeMap<u64, Op>,
    /// When the current wait for the node began.
    heard: Moment,
}

#[derive(Clone, Copy)]
enum State {
    Closed { until: Moment },
    Opening,
    Open { since: Moment, opening: Duration },
}

impl SideConnection {
    pub(super) fn new(config: &Config, credentials: Credentials) -> Self {
        Self {
            link: Link::new("connection for stale reads", credentials),
            config: config.clone(),
            learned: Vec::new(),
            state: State::Closed { until: Moment(0) },
            losses: 0,
            sent: BTreeMap::new(),
            heard: Moment(0),
        }
    }

    pub(super) fn learn(&mut self, members: &[MemberInfo]) {
        if self.config.learns(Learning::WhenAsked) {
            self.learned = members.iter().map(|member| member.client.clone()).collect();
        }
    }

    fn is_open(&self) -> bool {
        matches!(self.state, State::Open { .. })
    }

    /// Sends a read unless it is in flight, or begins to connect. Returns whether an answer can be
    /// expected soon.
    pub(super) fn ask(
        &mut self,
        main: &Session,
        now: Moment,
        number: u64,
        op: Op,
        reply: &Reply,
    ) -> bool {
        if matches!(self.state, State::Closed { until } if until <= now) {
            self.dial(main, now);
        }
        let State::Open { opening, .. } = self.state else { return false };
        if self.sent.is_empty() {
            self.heard = now;
        }
        if !self.sent.contains_key(&number) {
            if self.sent.len() as u64 >= self.config.window.max(1) {
                return false;
            }
            self.send(number, &op);
            self.sent.insert(number, op);
            reply.count_attempt();
        }
        now.since(self.heard) < OVERDUE + opening
    }

    pub(super) async fn event(&mut self) -> Event {
        self.link.event().await
    }

    pub(super) fn handle(&mut self, main: &Session, now: Moment, event: Event) -> Vec<Answer> {
        self.heard = now;
        match event {
            Event::Connected => {
                self.state = State::Open { since: now, opening: self.link.opening() };
                self.send(HELLO_ID, &self.hello());
            }
            Event::Lost(reason) => self.lose(now, &reason),
            Event::Arriving => {}
            Event::Frame(frame) => match self.receive(main, &frame) {
                Ok(answers) => return answers,
                Err(reason) => self.close_until(now + PAUSE_AFTER_REFUSAL, &reason),
            },
        }
        Vec::new()
    }

    /// Leaves a node that is silent, or may no longer be the nearest.
    pub(super) fn review(&mut self, now: Moment) {
        let is_waiting = matches!(self.state, State::Opening) || !self.sent.is_empty();
        if is_waiting && now.since(self.heard) >= self.config.silence.max(4 * self.link.opening()) {
            self.close("the node did not answer in time");
        }
        if let State::Open { since, opening } = self.state
            && opening > SLOW_OPENING
            && now.since(since) > SLOW_LIFETIME
        {
            self.close("another node may be nearer");
        }
    }

    pub(super) fn close(&mut self, reason: &str) {
        self.close_until(Moment(0), reason);
    }

    fn close_until(&mut self, until: Moment, reason: &str) {
        self.link.leave(reason);
        self.sent.clear();
        self.state = State::Closed { until };
    }

    fn addresses(&self) -> Vec<String> {
        let given = &self.config.endpoints;
        given.iter().chain(self.learned.iter().filter(|it| !given.contains(it))).cloned().collect()
    }

    fn next_race(&self, main: &Session) -> Dial {
        let mut addresses = self.addresses();
        let is_answering = main.is_open() && !main.is_overdue();
        // Among equally near nodes, prefer the one that has the client's writes.
        if let Some(address) = main.address().filter(|_| is_answering && self.losses == 0) {
            return Dial::race(address.to_owned(), &addresses);
        }
        // A race fails if its first address fails, so a different address goes first each time.
        let address = addresses.remove(self.losses % addresses.len());
        Dial { address, others: addresses.into_iter().map(|it| (it, Duration::ZERO)).collect() }
    }

    fn lose(&mut self, now: Moment, reason: &str) {
        self.losses += 1;
        let has_tried_all = self.losses.is_multiple_of(self.addresses().len());
        let pauses = has_tried_all || self.is_open();
        self.close_until(if pauses { now + PAUSE_AFTER_LOSS } else { now }, reason);
    }

    fn dial(&mut self, main: &Session, now: Moment) {
        self.link.update_token();
        self.link.race(self.next_race(main));
        self.state = State::Opening;
        self.heard = now;
    }

    fn hello(&self) -> Op {
        let token = self.config.token.clone();
        let client = self.config.client_name.clone();
        Op::Hello(Hello { session: Some(0), token, client, relay: None })
    }

    fn send(&mut self, id: u64, op: &Op) {
        let mut message = BytesMut::new();
        encode_request(&mut message, id, op, 0);
        self.link.send(message.freeze());
    }

    /// Returns the answers in a message, or the reason to leave the node.
    fn receive(&mut self, main: &Session, frame: &Bytes) -> Result<Vec<Answer>, String> {
        let mut answers = Vec::new();
        for reply in Replies::new(frame) {
            let reply = reply.map_err(|malformed| malformed.to_string())?;
            if reply.id == HELLO_ID {
                self.check_welcome(main, reply)?;
                self.losses = 0;
            } else if let Some(op) = self.sent.remove(&reply.id) {
                let success = reply.result.ok().and_then(|ok| decode_success(&op, &ok).ok());
                answers.push((reply.id, success));
            }
        }
        Ok(answers)
    }

    fn check_welcome(&self, main: &Session, reply: RawReply) -> Result<(), String> {
        let ok = reply.result.map_err(|failure| failure.message)?;
        let Ok(Success::Hello(welcome)) = decode_success(&self.hello(), &ok) else {
            return Err("the reply to hello is not valid".to_owned());
        };
        // A node that knows no store yet reports 0.
        let store = main.welcome().map_or(0, |welcome| welcome.store);
        if store != 0 && welcome.store != 0 && welcome.store != store {
            return Err("the node belongs to another store".to_owned());
        }
        Ok(())
    }
}
