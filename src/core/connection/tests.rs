//! Drawn lives of a connection. Its host is a naive model, which checks each request that starts:
//! its order, its room, and that it is answered once.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use quorate_draw::{Draw, cases};
use quorate_protocol::types::{Moment, NodeId, SessionId};
use quorate_protocol::wire::client::{
    ErrorCode, Failure, Get, Hello, KeyRange, Limits, Op, OpResult, Put, Range, Relay, Request,
    Success, Welcome, encode_request,
};
use quorate_state::kv::{Command, Page, ReadOp, WriteOp};

use crate::connection::{Action, Connection, Host, POLICY_VIOLATION, Standing};

const MIB: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Write,
    /// A write that is charged half of the work that a connection may have.
    LongWrite,
    Get,
    Range,
    Ping,
    Resolve,
    Bye,
}

impl Kind {
    fn is_write(self) -> bool {
        matches!(self, Self::Write | Self::LongWrite)
    }

    fn is_ordered(self) -> bool {
        self.is_write() || matches!(self, Self::Resolve | Self::Bye)
    }

    fn op(self) -> Op {
        match self {
            Self::Write => Op::Put(Put { key: "k".into(), ..Put::default() }),
            Self::LongWrite => Op::Touch { key: "k".into(), ttl_ms: None },
            Self::Get => Op::Get(Get { key: "k".into(), ..Get::default() }),
            Self::Range => Op::Range(Range::of(KeyRange::all())),
            Self::Ping => Op::Ping,
            Self::Resolve => Op::Resolve { session: 1, id: 1 },
            Self::Bye => Op::Bye,
        }
    }
}

/// The node. A request moves through its four lists in their order.
#[derive(Debug, Default)]
struct Node {
    unread: Vec<u64>,
    waiting: Vec<u64>,
    running: Vec<u64>,
    answered: Vec<u64>,
    kinds: BTreeMap<u64, Kind>,
    /// The size of each request's list, as it is now.
    sizes: BTreeMap<u64, usize>,
    reserved: BTreeMap<u64, usize>,
    list_room: usize,
    window: u64,
    is_short_of_memory: bool,
    request_bytes: u64,
    has_unsent_answers: bool,
    is_revoked: bool,
    /// The close code of the first reason to end.
    ending: Option<u16>,
    is_closed: bool,
    kept: Rc<()>,
}

impl Node {
    fn is_busy(&self) -> bool {
        let running = |kind| self.running.iter().filter(|id| self.kinds[*id] == kind).count();
        self.running.len() as u64 >= self.window
            || self.is_short_of_memory
            || running(Kind::Range) >= 8
            || running(Kind::LongWrite) >= 2
    }

    fn may_read(&self) -> bool {
        let is_full = (self.running.len() + self.waiting.len()) as u64 >= self.window
            || self.request_bytes >= 2 * MIB;
        !self.is_busy() && (self.waiting.is_empty() || !is_full)
    }

    fn fits(&self, id: u64) -> bool {
        self.sizes[&id] == 0 || self.has_room_for_list(self.sizes[&id])
    }

    /// The requests that came before this one, and still wait.
    fn before(&self, id: u64) -> impl Iterator<Item = Kind> {
        self.waiting.iter().take_while(move |it| **it != id).map(|it| self.kinds[it])
    }

    /// Whether a request would overtake one that it must follow.
    fn overtakes(&self, id: u64) -> bool {
        match self.kinds[&id] {
            Kind::Write | Kind::LongWrite => {
                self.waiting.iter().any(|it| *it < id && self.kinds[it].is_write())
            }
            Kind::Resolve => self.before(id).any(Kind::is_write),
            Kind::Bye => self.before(id).next().is_some(),
            Kind::Get | Kind::Range | Kind::Ping => false,
        }
    }

    /// Whether nothing excuses a request's wait. It may wait behind those of its own queue.
    fn is_due(&self, id: u64) -> bool {
        let is_ordered = self.kinds[&id].is_ordered();
        let is_first = !self.before(id).any(|it| it.is_ordered() == is_ordered);
        let is_small_read = !is_ordered && self.sizes[&id] == 0;
        let has_reads = self.waiting.iter().any(|it| !self.kinds[it].is_ordered());
        let must_follow = self.overtakes(id) || self.kinds[&id] == Kind::Bye && has_reads;
        is_small_read || is_first && !must_follow && self.fits(id) && !self.is_busy()
    }

    fn begin(&mut self, id: u64) {
        assert!(self.waiting.contains(&id), "{id} starts twice: {self:?}");
        assert!(self.ending.is_none() && !self.is_revoked, "{id} starts too late: {self:?}");
        assert!(!self.overtakes(id), "{id} starts out of order: {self:?}");
        assert!(!self.is_busy(), "{id} starts without room: {self:?}");
        assert_eq!(self.reserved.get(&id), self.sizes.get(&id), "{id} is not charged");
        self.waiting.retain(|it| *it != id);
        self.running.push(id);
    }

    /// Checks that the connection has done all that it can.
    fn assert_idle(&self, connection: &Connection<Rc<()>>) {
        if self.ending.is_some() {
            let is_done = self.running.is_empty() && !self.has_unsent_answers;
            assert_eq!(self.is_closed, is_done, "{self:?}");
            assert!(Rc::strong_count(&self.kept) == 1 && !connection.awaits_room(), "{self:?}");
            return;
        }
        assert!(!self.is_revoked || connection.has_frames(), "it goes on: {self:?}");
        assert!(self.unread.is_empty() || !self.may_read(), "it does not read: {self:?}");
        assert_eq!(connection.wants_frames(self), self.may_read(), "{self:?}");
        assert_eq!(self.waiting.iter().find(|id| self.is_due(**id)), None, "{self:?}");
        assert_eq!(Rc::strong_count(&self.kept) - 1, self.waiting.len(), "{self:?}");
        assert_eq!(connection.awaits_room(), !self.waiting.is_empty(), "{self:?}");
        assert_eq!(connection.has_unanswered(), !self.running.is_empty(), "{self:?}");
    }
}

impl Host for Node {
    type Kept = Rc<()>;

    fn observe(&mut self, request: &Request, _: Option<Option<SessionId>>) {
        if request.id != 0 {
            assert!(self.may_read(), "{} is read without room: {self:?}", request.id);
            assert_eq!(self.unread.remove(0), request.id);
            self.waiting.push(request.id);
        }
    }

    fn write(&mut self, request: &Request, _: WriteOp, _: Option<SessionId>) -> bool {
        self.begin(request.id);
        true
    }

    fn read(&mut self, id: u64, _: ReadOp, _: bool) {
        self.begin(id);
    }

    fn start(&mut self, id: u64, _: Action) -> Option<OpResult> {
        if id == 0 {
            return Some(Ok(Success::Empty));
        }
        self.begin(id);
        None
    }

    fn answer(&mut self, id: u64, result: OpResult) {
        assert!(!self.answered.contains(&id), "{id} is answered twice: {self:?}");
        assert!(result.is_ok() || self.is_revoked, "{id}: {result:?}");
        if result.is_ok() && self.waiting.contains(&id) {
            assert!(matches!(self.kinds[&id], Kind::Ping | Kind::Bye), "{id} has not run");
            self.begin(id);
        }
        if result.is_ok() && self.kinds.get(&id) == Some(&Kind::Bye) {
            self.ending.get_or_insert(1000);
        }
        self.waiting.retain(|it| *it != id);
        self.running.retain(|it| *it != id);
        self.reserved.remove(&id);
        self.answered.push(id);
    }

    fn close(&mut self, code: u16, _: &str) {
        assert_eq!(Some(code), self.ending, "{self:?}");
        assert!(!self.is_closed && self.running.is_empty(), "{self:?}");
        self.is_closed = true;
    }

    fn check_token(&mut self) -> Result<u64, Failure> {
        if self.is_revoked { Err(Failure::new(ErrorCode::Unauthenticated, "")) } else { Ok(0) }
    }

    fn lose_rights(&mut self) {
        assert!(self.is_revoked && (self.unread.is_empty() || self.ending.is_some()), "{self:?}");
        self.ending.get_or_insert(POLICY_VIOLATION);
    }

    fn listed_bytes(&self, request: &Request, _: Option<&WriteOp>) -> usize {
        self.sizes[&request.id]
    }

    fn has_room_for_list(&self, bytes: usize) -> bool {
        self.reserved.values().sum::<usize>() + bytes <= self.list_room
    }

    fn reserve(&mut self, id: u64, bytes: usize) {
        assert!(self.fits(id), "the list of {id} does not fit: {self:?}");
        self.reserved.insert(id, bytes);
    }

    fn work_of(&self, op: &WriteOp) -> usize {
        if matches!(op, WriteOp::Touch { .. }) { 16 << 20 } else { 0 }
    }

    fn window(&self) -> u64 {
        self.window
    }

    fn has_room(&self, _: bool) -> bool {
        !self.is_short_of_memory
    }

    fn keep(&mut self, _: usize) -> Rc<()> {
        Rc::clone(&self.kept)
    }

    fn request_bytes(&self) -> u64 {
        self.request_bytes
    }

    fn has_unsent_answers(&self) -> bool {
        self.has_unsent_answers
    }

    // The rest has no part in the order of requests.

    fn now(&mut self) -> Moment {
        Moment::default()
    }

    fn draw(&mut self, id: u64) -> u64 {
        id
    }

    fn keep_alive_interval(&self) -> Duration {
        Duration::from_hours(1)
    }

    fn range_page(&self) -> Page {
        Page { entries: 1, bytes: 1 }
    }

    fn require_leader(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn without_store(&self, _: &Op) -> Option<OpResult> {
        None
    }

    fn admit(&mut self, _: &Op) -> Result<(), Failure> {
        Ok(())
    }

    fn restrict(&self, success: Success) -> OpResult {
        Ok(success)
    }

    fn present(&mut self, _: &Hello) -> Standing {
        Standing::Known
    }

    fn take_slot(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn bind(&mut self, _: Relay, _: Duration) -> bool {
        false
    }

    fn relay(&mut self, _: u64) {}

    fn unbind(&mut self) {}

    fn must_settle_token(&self) -> bool {
        false
    }

    fn identify(&mut self) {}

    fn keep_alive(&mut self, _: Command) {}

    fn new_session(&mut self) -> Result<(Command, SessionId), Failure> {
        Ok((Command::KeepAlive { session: 1 }, SessionId::new(1).unwrap()))
    }

    fn welcome(&self, _: Option<SessionId>, next_id: u64) -> Welcome {
        let (cluster, version, limits) = Default::default();
        let node = NodeId(1);
        Welcome { session: 1, node, leader: None, cluster, version, limits, store: 1, next_id }
    }
}

/// A connection, with its client and its node.
struct Life {
    connection: Connection<Rc<()>>,
    node: Node,
    last_id: u64,
    /// The ids of writes that are resent later, after some with higher ids.
    delayed: Vec<u64>,
}

impl Life {
    fn begin(has_session: bool) -> Self {
        let node = Node { window: 16, list_room: 6, ..Node::default() };
        let connection = Connection::new(Moment::default());
        let mut life = Self { connection, node, last_id: 0, delayed: vec![] };
        let hello = Hello { session: (!has_session).then_some(0), ..Hello::default() };
        life.send(&[(0, Op::Hello(hello))]);
        life.go_on();
        life
    }

    fn send(&mut self, requests: &[(u64, Op)]) {
        let mut frame = BytesMut::new();
        requests.iter().for_each(|(id, op)| encode_request(&mut frame, *id, op, 0));
        self.connection.add_frame(&frame.freeze(), &Limits::default());
    }

    fn request(&mut self, draw: &mut Draw, kinds: &[Kind]) -> (u64, Op) {
        let has_said_bye = self.node.kinds.values().any(|it| *it == Kind::Bye);
        let kind = if !has_said_bye && draw.one_in(60) { Kind::Bye } else { draw.pick(kinds) };
        if draw.one_in(8) {
            self.last_id += 1;
            self.delayed.push(self.last_id);
        }
        self.last_id += 1;
        let id = self.delayed.pop_if(|_| kind.is_write() && draw.one_in(3)).unwrap_or(self.last_id);
        let has_list = kind.is_write() || kind == Kind::Range;
        self.node.sizes.insert(id, if has_list { draw.pick(&[0, 0, 1, 2, 5]) } else { 0 });
        self.node.kinds.insert(id, kind);
        self.node.unread.push(id);
        (id, kind.op())
    }

    fn change(&mut self, draw: &mut Draw, kinds: &[Kind]) {
        let node = &mut self.node;
        match draw.below(100) {
            0..30 => {
                let requests = draw.list(1..=5, |it| self.request(it, kinds));
                self.send(&requests);
            }
            30..55 => self.finish(|| draw.one_in(3)),
            55..70 => {
                let lists = node
                    .waiting
                    .iter()
                    .filter(|id| node.kinds[*id].is_write() || node.sizes[*id] > 0);
                for id in lists.copied().collect::<Vec<_>>() {
                    node.sizes.entry(id).and_modify(|size| *size += draw.pick(&[0, 0, 1, 3]));
                }
            }
            70..82 => node.list_room = draw.pick(&[0, 2, 5, 9, 40]),
            82..88 => node.window = draw.pick(&[1, 3, 16, 40]),
            88..92 => node.is_short_of_memory = draw.one_in(3),
            92..96 => node.request_bytes = draw.pick(&[0, 2 * MIB - 1, 2 * MIB]),
            96..99 => node.has_unsent_answers = draw.flag(),
            _ if draw.flag() => node.is_revoked = true,
            _ => {
                node.ending.get_or_insert(1001);
                self.connection.end(1001, "the node stops".to_owned());
            }
        }
    }

    /// Answers the running requests that `is_done` chooses.
    fn finish(&mut self, mut is_done: impl FnMut() -> bool) {
        let done = self.node.running.iter().filter(|_| is_done());
        let results: Vec<_> = done.map(|id| (*id, Ok(Success::Empty))).collect();
        self.connection.answered(&mut self.node, results);
    }

    fn go_on(&mut self) {
        self.connection.take_requests(&mut self.node);
        self.node.assert_idle(&self.connection);
    }

    /// Lifts all limits, and answers until nothing is left.
    fn recover(&mut self) {
        self.node.is_short_of_memory = false;
        self.node.has_unsent_answers = false;
        self.node.list_room = 1_000;
        for _ in 0..=self.node.kinds.len() {
            if !self.node.is_closed {
                self.finish(|| true);
                self.go_on();
            }
        }
    }
}

#[test]
fn requests_start_in_order_as_soon_as_they_have_room_and_each_is_answered_once() {
    use Kind::{Get, LongWrite, Ping, Range, Resolve, Write};
    let mixed = [Write, Write, Write, LongWrite, Get, Range, Range, Ping, Resolve];
    let mut endings = BTreeSet::new();
    cases(300, |draw| {
        let kinds = draw.pick(&[&mixed[..], &mixed, &[Write], &[Range, Range, Range, Write]]);
        let mut life = Life::begin(draw.flag());
        for _ in 0..40 {
            if !life.node.is_closed {
                life.change(draw, kinds);
                life.go_on();
            }
        }
        life.recover();
        let node = life.node;
        assert_eq!(node.is_closed, node.ending.is_some(), "{node:?}");
        assert!(
            node.is_closed || node.kinds.keys().all(|id| node.answered.contains(id)),
            "{node:?}"
        );
        endings.insert(node.ending);
    });
    assert_eq!(endings, [None, Some(1000), Some(1001), Some(POLICY_VIOLATION)].into());
}
