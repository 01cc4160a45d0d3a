//! Property tests over arbitrary requests, replies and bytes.

use std::collections::BTreeSet;

use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::*;
use crate::wire::client::{
    Expiring, ItemState, Origin, QueueAction, QueueCounts, QueueItem, QueueItems, QueueOp, Queues,
    Relay, Retries, Token,
};

fn blob(min: usize) -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), min..300).prop_map(Bytes::from)
}

fn option<T: Clone + std::fmt::Debug + 'static>(
    inner: impl Strategy<Value = T> + 'static,
) -> impl Strategy<Value = Option<T>> {
    prop::option::of(inner)
}

fn hello() -> impl Strategy<Value = Op> {
    let unreachable = (1..u64::MAX).prop_map(|id| Relay::Unreachable(NodeId(id)));
    let relay =
        prop_oneof![Just(Relay::Near), Just(Relay::Always), Just(Relay::Never), unreachable];
    (option(any::<u64>()), option(".{0,40}"), option("[a-z]{0,40}"), option(relay)).prop_map(
        |(session, token, client, relay)| Op::Hello(Hello { session, token, client, relay }),
    )
}

fn plain_op() -> impl Strategy<Value = Op> {
    let hello = hello();
    let put = (blob(1), blob(0), any::<bool>(), any::<u64>()).prop_map(
        |(key, value, return_previous, lease)| Op::Put(Put { key, value, lease, return_previous }),
    );
    let append = (blob(1), blob(0)).prop_map(|(key, value)| Op::Append(Append { key, value }));
    let get = (blob(1), any::<[u64; 2]>(), option(any::<u64>()), 0..3).prop_map(
        |(key, [revision, min_revision], max_age_ms, kind)| {
            let consistency = [Consistency::Linearizable, Consistency::Lease, Consistency::Stale]
                [usize::try_from(kind).unwrap()];
            let mut get = Get { key, consistency, revision, ..Get::default() };
            if consistency == Consistency::Stale {
                get = Get { min_revision, max_age_ms, ..get };
            }
            Op::Get(get)
        },
    );
    let range = (keys(), any::<[u64; 3]>(), any::<[bool; 3]>(), option(any::<u64>()), 0..3)
        .prop_map(|(keys, [limit, revision, min_revision], flags, max_age_ms, kind)| {
            let [reverse, keys_only, count_only] = flags;
            let consistency = [Consistency::Linearizable, Consistency::Lease, Consistency::Stale]
                [usize::try_from(kind).unwrap()];
            let range = Range { limit, reverse, keys_only, count_only, ..Range::of(keys) };
            let range = Range { consistency, revision, ..range };
            Op::Range(if consistency == Consistency::Stale {
                Range { min_revision, max_age_ms, ..range }
            } else {
                range
            })
        });
    let delete = (blob(1), any::<bool>())
        .prop_map(|(key, return_previous)| Op::Delete(Delete { key, return_previous }));
    let expect = prop_oneof![
        Just(Expect::Absent),
        blob(0).prop_map(Expect::Value),
        any::<u64>().prop_map(Expect::ModRevision)
    ];
    let swap = (blob(1), expect, option(blob(0)))
        .prop_map(|(key, expect, value)| Op::CompareAndSwap(CompareAndSwap { key, expect, value }));
    let increment =
        (blob(1), any::<i64>()).prop_map(|(key, by)| Op::Increment(Increment { key, by }));
    let node = || (1..=65_535u64).prop_map(NodeId);
    let address = || "[a-z]{1,9}:[1-9][0-9]{0,3}";
    let admin = prop_oneof![
        (node(), address(), address(), any::<bool>()).prop_map(|(id, peer, client, standby)| {
            Admin::AddMember { id, peer, client, standby }
        }),
        (node(), any::<bool>()).prop_map(|(id, force)| Admin::PromoteMember { id, force }),
        (node(), any::<bool>()).prop_map(|(id, force)| Admin::RemoveMember { id, force }),
        (node(), option(address()), option(address()))
            .prop_map(|(id, peer, client)| Admin::MoveMember { id, peer, client }),
        (0..9u64).prop_map(|to| Admin::TransferLeadership { to: NodeId(to) }),
        Just(Admin::Snapshot),
    ];
    let plain = prop::sample::select(vec![Op::Ping, Op::Bye, Op::Status, Op::Members, Op::Tokens]);
    let plain = prop_oneof![plain, admin.prop_map(Op::Admin), watch().prop_map(Op::Watch)];
    let plain = prop_oneof![6 => plain, 2 => lease().prop_map(Op::Lease), 1 => later(), 1 => access().prop_map(Op::Access)];
    prop_oneof![hello, put, append, get, delete, swap, increment, plain, range, transaction()]
}

fn op() -> impl Strategy<Value = Op> {
    let with_ttl = (plain_op().boxed(), 1_000..1u64 << 40).prop_map(|(op, ttl_ms)| match op {
        Op::Put(put) => Op::Expiring { write: Expiring::Put(Put { lease: 0, ..put }), ttl_ms },
        Op::Increment(it) => Op::Expiring { write: Expiring::Increment(it), ttl_ms },
        Op::CompareAndSwap(it) if it.value.is_some() => {
            Op::Expiring { write: Expiring::CompareAndSwap(it), ttl_ms }
        }
        Op::Get(get) => Op::Ttl { key: get.key },
        Op::Delete(it) => Op::Touch { key: it.key, ttl_ms: it.return_previous.then_some(ttl_ms) },
        other => other,
    });
    // Without the boxes, a value takes too much of the stack.
    prop_oneof![6 => plain_op().boxed(), 3 => with_ttl.boxed(), 1 => on_queue().boxed()]
}

fn on_queue() -> impl Strategy<Value = Op> {
    let numbers = (1_000..1u64 << 40, any::<u64>(), any::<[bool; 3]>());
    ("[a-zé/]{1,9}", 0..9, numbers, blob(0)).prop_map(|(queue, kind, numbers, value)| {
        let (time_ms, number, [first, second, third]) = numbers;
        let text = third.then(|| "é ".to_owned());
        let retries = Retries {
            delay_ms: first.then_some(time_ms - 1_000),
            max_attempts: second.then_some(3),
            dead: text.clone().filter(|_| second),
        };
        let action = match kind {
            0 => QueueAction::Put { value, delay_ms: if first { time_ms } else { 0 } },
            1 => QueueAction::Take {
                ttl_ms: if third { time_ms } else { QueueOp::DEFAULT_TTL_MS },
                retries,
            },
            2 => QueueAction::Acknowledge { number, fence: time_ms },
            3 => QueueAction::GiveBack {
                number,
                fence: time_ms,
                error: text,
                untried: first,
                retries,
            },
            4 => QueueAction::Retry { number, to: text },
            5 => QueueAction::Remove { number, force: first },
            6 => return Op::Queues(Queues::Named(queue)),
            7 => {
                return Op::Queues(Queues::Page {
                    prefix: if first { queue } else { String::new() },
                    after: text,
                });
            }
            _ => {
                let state = first.then_some(ItemState::Delayed);
                return Op::QueueItems(QueueItems {
                    queue,
                    state,
                    after: number,
                    limit: time_ms,
                    values: second,
                });
            }
        };
        QueueOp { queue, action }.into()
    })
}

/// Builds an item with all fields, or with the fewest.
fn queue_item(number: u64, entry: Option<KeyValue>) -> QueueItem {
    let Some(entry) = entry else { return QueueItem { number, ..QueueItem::default() } };
    QueueItem {
        number,
        state: ItemState::Taken,
        attempts: entry.version,
        due_ms: entry.mod_revision,
        fence: entry.create_revision,
        lease: entry.lease,
        error: Some("é".to_owned()),
        origin: Some(Origin { queue: "a".to_owned(), number, attempts: 3 }),
        value: Some(entry.value),
    }
}

fn queue_written([revision, index, count]: [u64; 3], entry: Option<KeyValue>) -> Success {
    let item = (count % 3 != 0).then(|| Box::new(queue_item(count, entry)));
    Success::Queue { revision, index, item, dead: count % 5, more: count % 2 == 0 }
}

fn lease() -> impl Strategy<Value = LeaseOp> {
    let number = || 1..=u64::MAX;
    prop_oneof![
        (0..1u64 << 53, 1_000..1u64 << 40)
            .prop_map(|(lease, ttl_ms)| LeaseOp::Grant { lease, ttl_ms }),
        number().prop_map(LeaseOp::KeepAlive),
        number().prop_map(LeaseOp::Revoke),
        number().prop_map(LeaseOp::EndWhenEmpty),
        number().prop_map(LeaseOp::Info),
        any::<u64>().prop_map(LeaseOp::List),
    ]
}

fn token() -> impl Strategy<Value = Token> {
    let role = prop::sample::select(Role::ALL.to_vec());
    let prefixes = prop::collection::vec(prop::collection::vec(any::<u8>(), 1..9), 0..4);
    ("[a-zé]{1,9}", role, prefixes, any::<u64>()).prop_map(|(name, role, prefixes, ends_at)| {
        let prefixes = prefixes.into_iter().filter(|_| role.takes_prefixes());
        let prefixes = prefixes.map(Bytes::from).collect();
        Token { name, grant: Grant { role, prefixes }, ends_at }
    })
}

fn access() -> impl Strategy<Value = AccessOp> {
    prop_oneof![
        (token(), any::<[u8; 32]>()).prop_map(|(token, hash)| AccessOp::Create { token, hash }),
        "[a-zé]{1,9}".prop_map(AccessOp::Revoke),
        (token(), any::<bool>()).prop_map(|(Token { name, grant, .. }, has_role)| {
            AccessOp::Grant { name, role: has_role.then_some(grant.role), prefixes: grant.prefixes }
        }),
        ("[a-zé]{1,9}", any::<[u8; 32]>(), 0..3_u64, 0..3_u64).prop_map(
            |(name, hash, old_ends_at, ends_at)| AccessOp::Rotate {
                name,
                hash,
                old_ends_at,
                ends_at
            }
        ),
        prop::sample::select(Mode::ALL.to_vec()).prop_map(AccessOp::Set),
    ]
}

/// Builds a reply to `tokens`.
fn tokens(count: u64, entry: Option<&KeyValue>) -> Tokens {
    let prefixes = entry.iter().map(|entry| entry.key.clone()).collect();
    let grant = Grant { role: Role::Writer, prefixes };
    let token = Token { name: "t".to_owned(), grant, ends_at: count };
    Tokens { mode: Mode::Accept, tokens: vec![token] }
}

fn later() -> impl Strategy<Value = Op> {
    prop_oneof![
        (1..=u64::MAX, 1..=u64::MAX).prop_map(|(session, id)| Op::Resolve { session, id }),
        (1..=u64::MAX).prop_map(|revision| Op::Compact { revision }),
    ]
}

/// Builds a reply to a lease operation.
fn leased(op: &LeaseOp, [revision, index, count]: [u64; 3], entry: Option<&KeyValue>) -> Success {
    let told = Lease { lease: revision, ttl_ms: index, ..Lease::default() };
    let keys = entry.iter().map(|entry| entry.key.clone()).collect();
    match op {
        LeaseOp::Grant { .. } | LeaseOp::KeepAlive(_) | LeaseOp::EndWhenEmpty(_) => {
            Success::Lease(told)
        }
        LeaseOp::Info(_) => {
            Success::Lease(Lease { left_ms: Some(count), keys: Some(keys), ..told })
        }
        LeaseOp::Revoke(_) => Success::Delete { revision, index, deleted: count, previous: None },
        LeaseOp::List(_) => {
            let told = Lease { left_ms: Some(count), ..told };
            Success::Leases(entry.iter().map(|_| told.clone()).collect())
        }
    }
}

/// Builds a reply to `resolve`. The inputs select among all kinds of result.
fn resolved([revision, index, count]: [u64; 3], entry: Option<KeyValue>) -> Resolved {
    let previous = entry.clone().map(Some);
    let all: Vec<KeyValue> = entry.clone().into_iter().collect();
    let done = match count % 14 {
        0 => return Resolved::NotExecuted,
        1 => return Resolved::Forgotten,
        2 => return Resolved::Executed(Err(Failure::new(ErrorCode::TooLarge, "long"))),
        3 => Success::Put { revision, index, previous },
        4 => Success::Append { revision, index, length: count },
        5 => Success::Delete { revision, index, deleted: count, previous },
        6 => Success::CompareAndSwap { revision, index, swapped: count % 2 == 0, entry },
        7 => Success::Increment { revision, index, number: -7 },
        8 => Success::DeleteRange { revision, index, deleted: count, previous: Some(all) },
        9 => Success::Lease(Lease { lease: revision, ttl_ms: index, ..Lease::default() }),
        10 => Success::Compact { revision, index, oldest: count },
        11 => Success::Empty,
        12 => queue_written([revision, index, count / 14], entry),
        _ => {
            let range =
                Success::Range { revision, index, entries: all, count, more: count % 2 == 0 };
            let results = vec![Success::Get { revision, index, entry }, range];
            Success::Transaction { revision, index, succeeded: count % 2 == 0, results }
        }
    };
    Resolved::Executed(Ok(done))
}

fn keys() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        blob(0).prop_map(KeyRange::Prefix),
        (blob(0), blob(0)).prop_map(|(start, end)| KeyRange::Between { start, end }),
    ]
}

/// Generates nested transactions, or a single `delete_range`.
fn transaction() -> impl Strategy<Value = Op> {
    let leaf = prop_oneof![
        (blob(1), blob(0)).prop_map(|(key, value)| Op::Put(Put { key, value, ..Put::default() })),
        (blob(1), blob(0)).prop_map(|(key, value)| Op::Append(Append { key, value })),
        blob(1).prop_map(|key| Op::Get(Get { key, ..Get::default() })),
        (blob(1), any::<i64>()).prop_map(|(key, by)| Op::Increment(Increment { key, by })),
        (keys(), any::<bool>()).prop_map(|(keys, return_previous)| {
            Op::DeleteRange(DeleteRange { keys, return_previous })
        }),
        keys().prop_map(|keys| Op::Range(Range { reverse: true, ..Range::of(keys) })),
    ];
    let target = prop_oneof![
        blob(0).prop_map(Target::Value),
        any::<u64>().prop_map(Target::Version),
        any::<u64>().prop_map(Target::CreateRevision),
        any::<u64>().prop_map(Target::ModRevision),
        any::<u64>().prop_map(Target::Lease),
        any::<i64>().prop_map(Target::Number),
    ];
    let relation = prop::sample::select(Relation::ALL.to_vec());
    let compare = (blob(1), relation, target)
        .prop_map(|(key, relation, target)| Compare { key, relation, target })
        .boxed();
    leaf.prop_recursive(3, 12, 3, move |op| {
        let ops = || prop::collection::vec(op.clone(), 0..3);
        (prop::collection::vec(compare.clone(), 0..3), ops(), ops()).prop_map(
            |(compare, success, failure)| {
                Op::Transaction(Transaction { compare, success, failure })
            },
        )
    })
    .prop_filter("a request of its own", |op| matches!(op, Op::Transaction(_) | Op::DeleteRange(_)))
}

/// Builds a result for an operation of a transaction, from these numbers and this entry.
fn given(op: &Op, numbers: [u64; 3], entry: Option<&KeyValue>) -> Success {
    let [revision, index, count] = numbers;
    let entries: Vec<KeyValue> = entry.cloned().into_iter().collect();
    match op {
        Op::Put(_) => Success::Put { revision, index, previous: None },
        Op::Append(_) => Success::Append { revision, index, length: count },
        Op::Get(_) => Success::Get { revision, index, entry: entry.cloned() },
        Op::Increment(_) => Success::Increment { revision, index, number: -7 },
        Op::Range(_) => Success::Range { revision, index, entries, count, more: true },
        Op::DeleteRange(_) => {
            let previous = (count % 2 == 0).then_some(entries);
            Success::DeleteRange { revision, index, deleted: count, previous }
        }
        Op::Transaction(transaction) => {
            let succeeded = count % 2 == 0;
            let ops = if succeeded { &transaction.success } else { &transaction.failure };
            let results = ops.iter().map(|op| given(op, numbers, entry)).collect();
            Success::Transaction { revision, index, succeeded, results }
        }
        other => panic!("{other:?} is no part of a transaction"),
    }
}

fn watch() -> impl Strategy<Value = WatchOp> {
    let keys = prop_oneof![
        blob(1).prop_map(Watched::Key),
        blob(0).prop_map(Watched::Prefix),
        blob(0).prop_map(|start| Watched::Range { start, end: Bytes::new() }),
        blob(0).prop_map(|start| {
            let end = [&start[..], b"!"].concat().into();
            Watched::Range { start, end }
        }),
    ];
    let kinds = prop::sample::subsequence(EventKind::ALL.to_vec(), 0..=EventKind::ALL.len());
    let begin =
        (keys, kinds, any::<(u64, bool, u64, bool, bool)>()).prop_map(|(keys, filters, more)| {
            let (from_revision, return_previous, progress_ms, omit_long_previous, shared_progress) =
                more;
            let watch = Watch { keys, from_revision, filters, return_previous, progress_ms };
            WatchOp::Begin(Begin { watch, omit_long_previous, shared_progress })
        });
    let item = "[a-z/]{1,20}".prop_map(|queue| Wait::Item { queue });
    let turn = (blob(1), any::<(u64, u64)>()).prop_map(|(place, (fence, slots))| Wait::Turn {
        place,
        fence,
        slots,
    });
    let wait = prop_oneof![item, turn].prop_map(WatchOp::Wait);
    prop_oneof![any::<u64>().prop_map(WatchOp::End), begin, wait]
}

fn entry() -> impl Strategy<Value = KeyValue> {
    (blob(1), blob(0), any::<[u64; 4]>()).prop_map(|(key, value, numbers)| {
        let [create_revision, mod_revision, version, lease] = numbers;
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    })
}

fn leader() -> impl Strategy<Value = Leader> {
    (any::<u64>(), ".{0,30}").prop_map(|(id, address)| Leader { id: NodeId(id), address })
}

fn welcome() -> impl Strategy<Value = Welcome> {
    (any::<[u64; 10]>(), option(leader()), ".{0,20}", ".{0,20}").prop_map(
        |(numbers, leader, cluster, version)| {
            let [session, node, key_bytes, value_bytes, request_bytes, rest @ ..] = numbers;
            let [window, session_ttl_ms, txn_ops, store, next_id] = rest;
            let limits =
                Limits { key_bytes, value_bytes, request_bytes, window, session_ttl_ms, txn_ops };
            Welcome {
                session,
                node: NodeId(node),
                leader,
                cluster,
                version,
                limits,
                store,
                next_id,
            }
        },
    )
}

fn status() -> impl Strategy<Value = Success> {
    (any::<[u64; 4]>(), option(leader()), ".{0,20}", 0..3usize).prop_map(
        |(numbers, leader, text, peers)| {
            let [node, term, revision, last_contact_ms] = numbers;
            let peer =
                PeerStatus { id: node, state: text.clone(), last_contact_ms, ..Default::default() };
            let state_hash = StateHash { index: term, hash: text.clone() };
            let peers = vec![peer; peers];
            let cluster = text;
            let numbers = Status { node, term, revision, ..Status::default() };
            Success::Status(Box::new(Status { cluster, leader, state_hash, peers, ..numbers }))
        },
    )
}

/// Generates an operation and a matching result.
fn outcome() -> impl Strategy<Value = (Op, Success)> {
    let place = any::<[u64; 3]>();
    (op(), place, option(entry()), any::<(bool, bool, i64)>(), welcome(), status()).prop_map(
        |(op, [revision, index, count], entry, (swapped, with, number), welcome, status)| {
            let previous = if with { Some(entry.clone()) } else { None };
            let success = match &op {
                Op::Hello(_) => Success::Hello(welcome),
                Op::Ping | Op::Bye => Success::Empty,
                Op::Put(_) | Op::Expiring { write: Expiring::Put(_), .. } => {
                    Success::Put { revision, index, previous }
                }
                Op::Ttl { .. } => Success::Lease(Lease {
                    lease: revision,
                    ttl_ms: index,
                    left_ms: with.then_some(count),
                    keys: None,
                }),
                Op::Queue(_) => queue_written([revision, index, count], entry),
                Op::Queues(_) => {
                    let queue = QueueCounts {
                        name: "é".to_owned(),
                        ready: count,
                        ..QueueCounts::default()
                    };
                    Success::Queues { revision, index, queues: vec![queue], more: with }
                }
                Op::QueueItems(_) => Success::QueueItems {
                    revision,
                    index,
                    items: vec![queue_item(count, entry)],
                    more: with,
                },
                Op::Append(_) => Success::Append { revision, index, length: count },
                Op::Get(_) => Success::Get { revision, index, entry },
                Op::Delete(_) => Success::Delete { revision, index, deleted: count, previous },
                Op::CompareAndSwap(_) | Op::Expiring { write: Expiring::CompareAndSwap(_), .. } => {
                    Success::CompareAndSwap { revision, index, swapped, entry }
                }
                Op::Increment(_) | Op::Expiring { write: Expiring::Increment(_), .. } => {
                    Success::Increment { revision, index, number }
                }
                Op::Range(_) | Op::DeleteRange(_) | Op::Transaction(_) => {
                    given(&op, [revision, index, count], entry.as_ref())
                }
                Op::Tokens => Success::Tokens(tokens(count, entry.as_ref())),
                Op::Access(_) | Op::Touch { .. } => {
                    Success::Put { revision, index, previous: None }
                }
                Op::Status => status,
                Op::Lease(op) => leased(op, [revision, index, count], entry.as_ref()),
                Op::Resolve { .. } => {
                    Success::Resolved(Box::new(resolved([revision, index, count], entry)))
                }
                Op::Compact { .. } => Success::Compact { revision, index, oldest: count },
                Op::Admin(Admin::TransferLeadership { .. } | Admin::Snapshot) => Success::Empty,
                Op::Watch(WatchOp::Wait(_)) => {
                    Success::Wait(WaitState::ALL[usize::try_from(count % 4).unwrap()])
                }
                Op::Watch(WatchOp::End(_)) => Success::Empty,
                Op::Watch(WatchOp::Begin(_)) => Success::Watch { watch: count, revision },
                Op::Members | Op::Admin(_) => {
                    let text = number.to_string();
                    let peer = text.clone();
                    let client = text.clone();
                    let role = text;
                    Success::Members(vec![MemberInfo { id: NodeId(index), peer, client, role }])
                }
            };
            (op, success)
        },
    )
}

fn failure() -> impl Strategy<Value = Failure> {
    let code = prop::sample::select(ErrorCode::ALL.to_vec());
    (code, ".{0,300}", option(leader()), option(any::<u64>()))
        .prop_map(|(code, message, leader, revision)| Failure { code, message, leader, revision })
}

/// Generates almost valid input by corrupting a request.
fn nearly() -> impl Strategy<Value = Vec<u8>> {
    (op(), any::<u64>(), prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4))
        .prop_map(|(op, id, changes)| {
            let mut out = BytesMut::new();
            encode_request(&mut out, id, &op, id);
            for (at, byte) in changes {
                let at = at.index(out.len());
                out[at] = byte;
            }
            out.to_vec()
        })
}

/// Ensures that the decoder and the property tests below cover every operation.
#[test]
fn every_name_is_read_as_its_own_operation() {
    let mut runner = TestRunner::deterministic();
    let mut read = BTreeSet::new();
    for _ in 0..6_000 {
        let op = op().new_tree(&mut runner).expect("no operation is rejected for ever").current();
        let id = u64::from(!matches!(op, Op::Hello(_)));
        let decoded = decode(|out| encode_request(out, id, &op, 0));
        let name = op.name();
        assert_eq!(decoded, Ok(Decoded::Request(Request { id, op, acked: 0 })));
        read.insert(name);
    }
    assert_eq!(read, Op::NAMES.iter().copied().collect());
}

proptest! {
    #[test]
    fn requests_come_back(asked in prop::collection::vec((op(), 1u64.., any::<u64>()), 1..6)) {
        let mut out = BytesMut::new();
        let mut expected = Vec::new();
        for (op, id, acked) in asked {
            let id = if matches!(op, Op::Hello(_)) { 0 } else { id };
            encode_request(&mut out, id, &op, acked);
            expected.push(Ok(Decoded::Request(Request { id, op, acked })));
        }
        let got: Vec<_> = Requests::new(&out.freeze(), &Limits::default()).collect();
        prop_assert_eq!(got, expected);
    }

    #[test]
    fn successes_come_back(answered in prop::collection::vec((outcome(), any::<u64>()), 1..6)) {
        let mut out = BytesMut::new();
        for ((_, success), id) in &answered {
            encode_reply(&mut out, *id, &encode_result(&Ok(success.clone())));
        }
        let replies: Vec<_> = Replies::new(&out.freeze()).collect();
        prop_assert_eq!(replies.len(), answered.len());
        for (reply, ((op, success), id)) in replies.into_iter().zip(answered) {
            let reply = reply.unwrap();
            prop_assert_eq!(reply.id, id);
            prop_assert_eq!(decode_success(&op, &reply.result.unwrap()), Ok(success));
        }
    }

    #[test]
    fn events_come_back(
        id: u64,
        revision: u64,
        told in prop::collection::vec((entry(), option(option(entry())), any::<bool>()), 0..4),
    ) {
        let event = |(entry, previous, is_put)| {
            let kind = if is_put { EventKind::Put } else { EventKind::Delete };
            Event { kind, entry, previous }
        };
        let events = Events { revision, events: told.into_iter().map(event).collect() };
        let mut out = BytesMut::new();
        encode_reply(&mut out, id, &encode_event(&events));
        let replies: Vec<_> = Replies::new(&out.freeze()).map(Result::unwrap).collect();
        let [reply] = &replies[..] else { panic!("{replies:?}") };
        prop_assert!(reply.event && reply.id == id);
        prop_assert_eq!(decode_event(reply.result.as_ref().unwrap()), Ok(events));
    }

    #[test]
    fn failures_come_back(failure in failure(), id: u64) {
        let mut out = BytesMut::new();
        encode_reply(&mut out, id, &encode_result(&Err(failure.clone())));
        let replies: Vec<_> = Replies::new(&out.freeze()).collect();
        prop_assert_eq!(replies, vec![Ok(RawReply { id, result: Err(failure), event: false })]);
    }

    #[test]
    fn any_bytes_end_in_a_value_or_an_error(
        noise in prop_oneof![prop::collection::vec(any::<u8>(), 0..200), nearly()],
        op in op(),
    ) {
        let len = noise.len();
        let frame = Bytes::from(noise);
        let requests: Vec<_> = Requests::new(&frame, &Limits::default()).collect();
        prop_assert!(requests.len() <= len);
        prop_assert!(Replies::new(&frame).count() <= len);
        let _ = decode_success(&op, &frame);
        let _ = decode_event(&frame);
    }

    /// Decodes corrupted replies, for the right operation and for a wrong one.
    #[test]
    fn damaged_replies_end_in_a_value_or_an_error(
        (own, success) in outcome(),
        other in op(),
        failure in failure(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        for result in [Ok(success), Err(failure)] {
            let mut out = BytesMut::new();
            encode_reply(&mut out, 7, &encode_result(&result));
            let mut straight = BytesMut::new();
            encode_answer(&mut straight, 7, &result);
            prop_assert_eq!(&straight, &out);
            for (at, byte) in &changes {
                let at = at.index(out.len());
                out[at] = *byte;
            }
            let frame = out.freeze();
            for reply in Replies::new(&frame) {
                if let Ok(RawReply { result: Ok(bytes), .. }) = reply {
                    prop_assert!(bytes.len() <= frame.len());
                    let _ = decode_success(&own, &bytes);
                    let _ = decode_success(&other, &bytes);
                }
            }
        }
    }
}
