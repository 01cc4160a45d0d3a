//! A short history of a store, from which the samples of all files are made.

use bytes::Bytes;
use quorate::cli::data::txn::parse::transaction;
use quorate_protocol::types::{Entry, Member, Membership, NodeId, Payload, StoreId, Term};
use quorate_protocol::wire::client::{Op, QueueAction, QueueOp, Retries};
use quorate_state::kv::users::{RoleChange, UserChange, UserOp};
use quorate_state::kv::{Command, Retention, StateMachine, WriteOp};

use super::texts::TXN_AS_JSON;

pub(super) const STORE: StoreId = StoreId(7);
const SESSION: u64 = 1 << 52;

/// Each entry, with the state after it. The last state has every kind of record.
pub(super) fn history() -> Vec<(Entry, StateMachine)> {
    let member = Member::voter(NodeId(1), "a:1".to_owned(), "a:2".to_owned());
    let members = Payload::Membership(Membership::of(vec![member]));
    let commands = commands().into_iter().map(|command| Payload::Command(command.encode()));
    let mut state = StateMachine::new();
    let apply = |payload| {
        let entry = Entry { term: Term(1), index: state.applied().next(), payload };
        state.apply(&entry);
        (entry, state.clone())
    };
    commands.chain([members, Payload::Noop]).map(apply).collect()
}

pub(super) fn last_state() -> StateMachine {
    history().pop().expect("there are entries").1
}

fn commands() -> Vec<Command> {
    let bytes = 1 << 20;
    let retention = Retention {
        recent_ms: 9_000,
        recent_bytes: bytes,
        removal_bytes: bytes,
        memory_bytes: bytes,
        quota_bytes: bytes,
    };
    let mut commands = vec![
        Command::NameStore { number: STORE, revision: 0 },
        Command::KeepHistory { bytes, stores_prefixes: true },
        Command::Retain(retention),
        Command::Time { unix_ms: 1_000 },
        Command::OpenSession { ttl_ms: 9_000, window: 99, max_sessions: 9, number: SESSION },
    ];
    let write = |(op, id)| Command::Write { session: SESSION, id, acked: 0, value_bytes: 999, op };
    commands.extend(writes().into_iter().zip(1..).map(write));
    // The sample of an archive has a base here, at this time.
    commands.insert(11, Command::Time { unix_ms: 12_000 });
    commands.push(Command::Clock { advance_ms: 10, renewed: vec![7] });
    commands.push(Command::Time { unix_ms: 18_000 });
    commands
}

fn writes() -> Vec<WriteOp> {
    let put = |key: &'static str, lease| WriteOp::Put {
        key: Bytes::from(key),
        value: "1".into(),
        return_previous: true,
        lease,
    };
    let on_queue = |action| WriteOp::Queue {
        op: Box::new(QueueOp { queue: "q".to_owned(), action }),
        unix_ms: 12_000,
    };
    let nested = Op::Transaction(transaction(TXN_AS_JSON).expect("it is valid"));
    vec![
        WriteOp::GrantLease { lease: 7, ttl_ms: 9_000 },
        WriteOp::SetQuota { prefix: "a".into(), bytes: 9_000 },
        WriteOp::Users(UserOp::User("u".to_owned(), UserChange::Add(None)).into()),
        WriteOp::Users(UserOp::Role("r".to_owned(), RoleChange::Add).into()),
        put("a", 0),
        put("b", 7),
        put("c", 8),
        WriteOp::Compact { revision: 2 },
        WriteOp::from_op(&nested).expect("it is a write"),
        put("d", 0),
        WriteOp::Delete { key: "d".into(), return_previous: true },
        // The history stores the versions before these appends as prefixes.
        WriteOp::Append { key: "e".into(), value: vec![b'e'; 300].into() },
        WriteOp::Append { key: "e".into(), value: "f".into() },
        WriteOp::Append { key: "e".into(), value: "g".into() },
        WriteOp::Expiring { op: Box::new(put("f", 0)), ttl_ms: 9_000 },
        WriteOp::Touch { key: "f".into(), ttl_ms: None },
        on_queue(QueueAction::Put { value: "1".into(), delay_ms: 0 }),
        on_queue(QueueAction::Put { value: "2".into(), delay_ms: 5_000 }),
        on_queue(QueueAction::Take { ttl_ms: 9_000, retries: Retries::default() }),
    ]
}
