//! Draws tokens, and operations whose keys are at the borders of what they cover.

use bytes::Bytes;
use quorate_draw::Draw;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::rights::ResourceKind;
use quorate_protocol::wire::client::{
    AccessOp, Admin, Append, Begin, Compare, CompareAndSwap, Delete, DeleteRange, Expect, Expiring,
    Get, Grant, Hello, Increment, KeyRange, LeaseOp, Mode, Op, Put, QueueAction, QueueItems,
    QueueOp, Queues, Range, Relation, Retries, Role, Target, Token, Transaction, Wait, Watch,
    WatchOp, Watched,
};

use super::model::{Holder, Scope, after, single};

const NAMES: [&str; 5] = ["mail", "mail", "mail", "mail/dead", "mail/2"];

pub(super) fn scope(draw: &mut Draw) -> Scope {
    if draw.flag() {
        let prefixes = ["app/", "app/a", "queue/", "queue/mail", "queue/mail/", "lock/mail/"];
        let last: [&[u8]; 2] = [b"a\xff", b"\xff"];
        let prefix = draw.pick(&[&prefixes.map(str::as_bytes)[..], &last].concat());
        return Scope::Prefix(near_key(draw, prefix));
    }
    use ResourceKind::{Election, Lock, Queue};
    Scope::Only(draw.pick(&[Queue, Queue, Lock, Election]), name(draw))
}

pub(super) fn holder(draw: &mut Draw, roles: &[Role]) -> Holder {
    let role = draw.pick(roles);
    let has_scopes = ![Role::Monitor, Role::Backup].contains(&role) && !draw.one_in(6);
    Holder { role, scopes: if has_scopes { draw.list(1..=3, scope) } else { vec![] } }
}

fn near_key(draw: &mut Draw, key: &[u8]) -> Bytes {
    Some(draw.near(key)).filter(|it| !it.is_empty()).unwrap_or_else(|| key.to_vec()).into()
}

fn name(draw: &mut Draw) -> String {
    Some(draw.near_text(&NAMES)).filter(|it| !it.is_empty()).unwrap_or_else(|| "mail".to_owned())
}

/// Draws keys in and beside one scope.
pub(super) struct Near<'a> {
    pub(super) draw: &'a mut Draw,
    scope: Scope,
}

impl<'a> Near<'a> {
    pub(super) fn one_of(draw: &'a mut Draw, scopes: &[Scope]) -> Self {
        let scope =
            if scopes.is_empty() || draw.one_in(8) { scope(draw) } else { draw.pick(scopes) };
        Self { draw, scope }
    }

    pub(super) fn key(&mut self) -> Bytes {
        let start = self.scope.start();
        let rest = match self.scope {
            Scope::Prefix(_) => self.draw.near_text(&["", "a", "k/1"]),
            Scope::Only(ResourceKind::Queue, _) => {
                let queue = self.draw.pick(&["", "", "", "/dead", "/dead", "/2", "/dead/dead"]);
                let parts = [
                    "",
                    "/taker",
                    "/note",
                    "/origin",
                    "/due-001800000000000",
                    "/due-000000000000000",
                ];
                let item = format!("/{:019}{}", 7, self.draw.pick(&parts));
                [queue, if self.draw.one_in(5) { "" } else { &item }].concat()
            }
            Scope::Only(..) => self.draw.pick(&["ab", "0", "00000000000000af", "x/ab"]).to_owned(),
        };
        near_key(self.draw, &[&start[..], rest.as_bytes()].concat())
    }

    pub(super) fn range(&mut self) -> KeyRange {
        let mut wholes = self.scope.listings();
        wholes.push(KeyRange::Prefix(self.scope.start()));
        let whole = self.draw.pick(&wholes);
        let last = match &whole {
            KeyRange::Prefix(prefix) => after(prefix).unwrap_or_default(),
            KeyRange::Between { end, .. } => end.clone(),
        };
        let (start, end) = (near_key(self.draw, whole.start()), Bytes::from(self.draw.near(last)));
        match self.draw.below(8) {
            0 => KeyRange::Prefix(start),
            1 => KeyRange::Prefix(self.key()),
            2 => single(&self.key()),
            3 => KeyRange::between(self.key(), end),
            4 => KeyRange::between(start, self.key()),
            5 => KeyRange::between(start, end),
            6 => {
                let key = self.key();
                KeyRange::between(key.clone(), self.draw.near([&key[..], b"\0"].concat()))
            }
            _ => self.draw.pick(&[
                whole.clone(),
                whole,
                KeyRange::between(start, ""),
                KeyRange::all(),
            ]),
        }
    }

    fn queue(&mut self) -> String {
        match &self.scope {
            Scope::Only(_, own) if self.draw.flag() => own.clone(),
            Scope::Only(..) | Scope::Prefix(_) => name(self.draw),
        }
    }

    fn queue_write(&mut self) -> Op {
        let queue = self.queue();
        let other = self.draw.flag().then(|| self.queue());
        let max_attempts = (other.is_some() || self.draw.flag()).then_some(3);
        let retries = Retries { delay_ms: None, max_attempts, dead: other.clone() };
        let (number, fence) = (1, 1);
        let action = match self.draw.below(6) {
            0 => QueueAction::Put { value: Bytes::new(), delay_ms: 0 },
            1 => QueueAction::Take { ttl_ms: 1_000, retries },
            2 => QueueAction::Acknowledge { number, fence },
            3 => QueueAction::GiveBack { number, fence, error: None, untried: false, retries },
            4 => QueueAction::Retry { number, to: other },
            _ => QueueAction::Remove { number, force: self.draw.flag() },
        };
        QueueOp { queue, action }.into()
    }

    /// An operation that a transaction can hold.
    fn step(&mut self, depth: usize) -> Op {
        let (key, return_previous) = (self.key(), self.draw.flag());
        let put = Put { key: key.clone(), return_previous, ..Put::default() };
        let expiring = |write| Op::Expiring { write, ttl_ms: 1_000 };
        match self.draw.below(if depth < 3 { 17 } else { 13 }) {
            0 => Op::Get(Get { key, ..Get::default() }),
            1 => Op::Put(put),
            2 => expiring(Expiring::Put(put)),
            3 => Op::Append(Append { key, value: Bytes::new() }),
            4 => Op::Delete(Delete { key, return_previous }),
            5 => Op::Increment(Increment { key, by: 1 }),
            6 => expiring(Expiring::Increment(Increment { key, by: 1 })),
            7 => Op::Touch { key, ttl_ms: self.draw.flag().then_some(1_000) },
            8 | 9 => Op::Range(Range::of(self.range())),
            10 => Op::DeleteRange(DeleteRange { keys: self.range(), return_previous }),
            11 | 12 => self.queue_write(),
            _ => {
                // With few parts, one missing right often decides.
                let lengths = [0, 0, 0, 1, 1, 2];
                let [compares, successes, failures] = [(); 3].map(|()| self.draw.pick(&lengths));
                let compare = |_| Compare {
                    key: self.key(),
                    relation: Relation::Equal,
                    target: Target::Version(0),
                };
                let compare = (0..compares).map(compare).collect();
                let mut branch = |length| (0..length).map(|_| self.step(depth + 1)).collect();
                let (success, failure) = (branch(successes), branch(failures));
                Op::Transaction(Transaction { compare, success, failure })
            }
        }
    }

    pub(super) fn op(&mut self) -> Op {
        let key = self.key();
        let swap =
            CompareAndSwap { key: key.clone(), expect: Expect::Absent, value: Some("".into()) };
        let watch = |keys| Op::Watch(WatchOp::Begin(Begin::from(Watch::of(keys))));
        match self.draw.below(34) {
            0 => Op::CompareAndSwap(swap),
            1 => Op::Expiring { write: Expiring::CompareAndSwap(swap), ttl_ms: 1_000 },
            2 => Op::Ttl { key },
            3 => watch(Watched::Key(key)),
            4 | 5 => watch(match self.range() {
                KeyRange::Prefix(prefix) => Watched::Prefix(prefix),
                KeyRange::Between { start, end } => Watched::Range { start, end },
            }),
            6 => Op::Watch(WatchOp::Wait(Wait::Turn { place: key, fence: 1, slots: 0 })),
            7 => Op::Watch(WatchOp::Wait(Wait::Item { queue: self.queue() })),
            8 => Op::Queues(Queues::Named(self.queue())),
            9 => {
                Op::Queues(Queues::Page { prefix: self.draw.near_text(&["", "mail"]), after: None })
            }
            10 => Op::QueueItems(QueueItems { queue: self.queue(), ..QueueItems::default() }),
            11..16 => self.draw.pick(&without_keys()),
            _ => self.step(0),
        }
    }
}

fn without_keys() -> Vec<Op> {
    let (id, name, hash) = (NodeId(1), String::new, [0; 32]);
    let token = Token { name: name(), grant: Grant::of(Role::Reader), ends_at: 0 };
    vec![
        Op::Hello(Hello::default()),
        Op::Ping,
        Op::Bye,
        Op::Status,
        Op::Members,
        Op::Watch(WatchOp::End(1)),
        Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms: 1_000 }),
        Op::Lease(LeaseOp::KeepAlive(7)),
        Op::Lease(LeaseOp::Revoke(7)),
        Op::Lease(LeaseOp::EndWhenEmpty(7)),
        Op::Lease(LeaseOp::Info(7)),
        Op::Lease(LeaseOp::List(0)),
        Op::Resolve { session: 1, id: 1 },
        Op::Compact { revision: 1 },
        Op::Tokens,
        Op::Access(AccessOp::Create { token, hash }),
        Op::Access(AccessOp::Revoke(name())),
        Op::Access(AccessOp::Grant { name: name(), role: None, prefixes: vec![] }),
        Op::Access(AccessOp::Rotate { name: name(), hash, old_ends_at: 0, ends_at: 0 }),
        Op::Access(AccessOp::Set(Mode::Off)),
        Op::Admin(Admin::Snapshot),
        Op::Admin(Admin::TransferLeadership { to: id }),
        Op::Admin(Admin::PromoteMember { id, force: false }),
        Op::Admin(Admin::RemoveMember { id, force: false }),
        Op::Admin(Admin::MoveMember { id, peer: None, client: None }),
        Op::Admin(Admin::AddMember { id, peer: name(), client: name(), standby: false }),
    ]
}
