//! Property tests over arbitrary requests, replies and bytes.

use std::collections::BTreeSet;

use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use quorate_draw::{Coverage, variants};

use super::*;
use crate::wire::client::{
    Expiring, ItemState, Origin, QueueAction, QueueCounts, QueueItem, QueueItems, QueueOp, Queues,
    Relay, Retries, Token,
};

fn blob(min: usize) -> impl Strategy<Value = Bytes> {
    let lengths = prop_oneof![3 => min..4, 1 => min..300];
    (lengths, any::<[u8; 5]>())
        .prop_map(|(length, bytes)| bytes.into_iter().cycle().take(length).collect())
}

/// Favours 0, which an encoder may leave out, and the numbers at which MessagePack's forms change.
fn number() -> BoxedStrategy<u64> {
    let edge = (0..64u32, 0..2u64).prop_map(|(bits, less)| (1u64 << bits) - less);
    prop_oneof![Just(0), 0..300u64, edge, any::<u64>()].boxed()
}

fn numbers<const N: usize>() -> impl Strategy<Value = [u64; N]> {
    prop::array::uniform(number())
}

fn signed() -> impl Strategy<Value = i64> {
    (number(), any::<bool>())
        .prop_map(|(bits, flips)| (if flips { !bits } else { bits }).cast_signed())
}

fn ttl_ms() -> impl Strategy<Value = u64> {
    let (shortest, longest) = (LeaseOp::SHORTEST_MS, LeaseOp::LONGEST_MS);
    prop_oneof![Just(shortest), Just(QueueOp::DEFAULT_TTL_MS), Just(longest), shortest..longest]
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
    (option(number()), option(".{0,40}"), option("[a-z]{0,40}"), option(relay)).prop_map(
        |(session, token, client, relay)| Op::Hello(Hello { session, token, client, relay }),
    )
}

fn put() -> impl Strategy<Value = Put> {
    (blob(1), blob(0), any::<bool>(), number())
        .prop_map(|(key, value, return_previous, lease)| Put { key, value, lease, return_previous })
}

fn increment() -> impl Strategy<Value = Increment> {
    (blob(1), signed()).prop_map(|(key, by)| Increment { key, by })
}

fn expiring(write: impl Strategy<Value = Expiring>) -> impl Strategy<Value = Op> {
    (write, ttl_ms()).prop_map(|(write, ttl_ms)| Op::Expiring { write, ttl_ms })
}

/// A read's consistency, `revision`, `min_revision` and `max_age_ms`.
type Freshness = (Consistency, u64, u64, Option<u64>);

fn freshness() -> impl Strategy<Value = Freshness> {
    let consistency = prop::sample::select(vec![Consistency::Linearizable, Consistency::Lease]);
    prop_oneof![
        (consistency, number(), Just(0), Just(None)),
        (Just(Consistency::Stale), number(), number(), option(number())),
    ]
}

fn read(freshness: impl Strategy<Value = Freshness>) -> impl Strategy<Value = Op> {
    let range = option((keys(), number(), any::<[bool; 3]>()));
    (blob(1), range, freshness).prop_map(|(key, range, freshness)| {
        let (consistency, revision, min_revision, max_age_ms) = freshness;
        let Some((keys, limit, [reverse, keys_only, count_only])) = range else {
            return Op::Get(Get { key, consistency, revision, min_revision, max_age_ms });
        };
        let range = Range { limit, reverse, keys_only, count_only, ..Range::of(keys) };
        Op::Range(Range { consistency, revision, min_revision, max_age_ms, ..range })
    })
}

/// Generates the writes that a transaction can hold.
fn write() -> BoxedStrategy<Op> {
    let expires = prop_oneof![
        put().prop_map(|put| Expiring::Put(Put { lease: 0, ..put })),
        increment().prop_map(Expiring::Increment),
    ];
    prop_oneof![
        put().prop_map(Op::Put),
        increment().prop_map(Op::Increment),
        expiring(expires),
        (blob(1), blob(0)).prop_map(|(key, value)| Op::Append(Append { key, value })),
        (blob(1), any::<bool>())
            .prop_map(|(key, return_previous)| Op::Delete(Delete { key, return_previous })),
        (keys(), any::<bool>()).prop_map(|(keys, return_previous)| {
            Op::DeleteRange(DeleteRange { keys, return_previous })
        }),
        (blob(1), option(ttl_ms())).prop_map(|(key, ttl_ms)| Op::Touch { key, ttl_ms }),
        queue_write(),
    ]
    .boxed()
}

fn swap() -> impl Strategy<Value = Op> {
    let expect = prop_oneof![
        Just(Expect::Absent),
        blob(0).prop_map(Expect::Value),
        number().prop_map(Expect::ModRevision)
    ];
    (blob(1), expect, option((blob(0), option(ttl_ms())))).prop_map(|(key, expect, value)| {
        let (value, ttl_ms) = value.unzip();
        let swap = CompareAndSwap { key, expect, value };
        match ttl_ms.flatten() {
            Some(ttl_ms) => Op::Expiring { write: Expiring::CompareAndSwap(swap), ttl_ms },
            None => Op::CompareAndSwap(swap),
        }
    })
}

fn admin() -> impl Strategy<Value = Admin> {
    let node = || (1..=65_535u64).prop_map(NodeId);
    let address = || "[a-z]{1,9}:[1-9][0-9]{0,3}";
    prop_oneof![
        (node(), address(), address(), any::<bool>()).prop_map(|(id, peer, client, standby)| {
            Admin::AddMember { id, peer, client, standby }
        }),
        (node(), any::<bool>()).prop_map(|(id, force)| Admin::PromoteMember { id, force }),
        (node(), any::<bool>()).prop_map(|(id, force)| Admin::RemoveMember { id, force }),
        (node(), option(address()), option(address()))
            .prop_map(|(id, peer, client)| Admin::MoveMember { id, peer, client }),
        (0..9u64).prop_map(|to| Admin::TransferLeadership { to: NodeId(to) }),
        Just(Admin::Snapshot),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    let plain = prop::sample::select(vec![Op::Ping, Op::Bye, Op::Status, Op::Members, Op::Tokens]);
    // Without the boxes, a value takes too much of the stack.
    prop_oneof![
        1 => hello().boxed(),
        1 => plain.boxed(),
        2 => read(freshness()).boxed(),
        8 => write(),
        1 => swap().boxed(),
        2 => transaction().boxed(),
        1 => blob(1).prop_map(|key| Op::Ttl { key }).boxed(),
        1 => queue_read().boxed(),
        2 => lease().prop_map(Op::Lease).boxed(),
        2 => watch().prop_map(Op::Watch).boxed(),
        2 => admin().prop_map(Op::Admin).boxed(),
        2 => access().prop_map(Op::Access).boxed(),
        1 => later().boxed(),
    ]
}

const QUEUE: &str = "[a-zé/]{1,9}";

fn queue_write() -> BoxedStrategy<Op> {
    let delay_ms = || number().prop_map(|it| it.min(LeaseOp::LONGEST_MS));
    let retries = || {
        (option(delay_ms()), option((1..9u64, option("[A-Z ]{1,9}")))).prop_map(
            |(delay_ms, limit)| {
                let (max_attempts, dead) = limit.unzip();
                Retries { delay_ms, max_attempts, dead: dead.flatten() }
            },
        )
    };
    let action = prop_oneof![
        (blob(0), delay_ms()).prop_map(|(value, delay_ms)| QueueAction::Put { value, delay_ms }),
        (ttl_ms(), retries()).prop_map(|(ttl_ms, retries)| QueueAction::Take { ttl_ms, retries }),
        numbers::<2>().prop_map(|[number, fence]| QueueAction::Acknowledge { number, fence }),
        (numbers::<2>(), option(".{0,9}"), any::<bool>(), retries()).prop_map(
            |([number, fence], error, untried, retries)| {
                QueueAction::GiveBack { number, fence, error, untried, retries }
            }
        ),
        (number(), option(QUEUE)).prop_map(|(number, to)| QueueAction::Retry { number, to }),
        (number(), any::<bool>()).prop_map(|(number, force)| QueueAction::Remove { number, force }),
    ];
    (QUEUE, action).prop_map(|(queue, action)| QueueOp { queue, action }.into()).boxed()
}

fn queue_read() -> impl Strategy<Value = Op> {
    let state = option(prop::sample::select(ItemState::STORED.to_vec()));
    prop_oneof![
        QUEUE.prop_map(|queue| Op::Queues(Queues::Named(queue))),
        ("[a-zé/]{0,3}", option(QUEUE))
            .prop_map(|(prefix, after)| Op::Queues(Queues::Page { prefix, after })),
        (QUEUE, state, numbers::<2>(), any::<bool>()).prop_map(
            |(queue, state, [after, limit], values)| {
                Op::QueueItems(QueueItems { queue, state, after, limit, values })
            }
        ),
    ]
}

/// Builds an item with all fields, or with the fewest.
fn queue_item(number: u64, entry: Option<KeyValue>) -> QueueItem {
    use ItemState::{Dead, Delayed, Ready, Removed, Taken};
    const STATES: [ItemState; 5] = [Ready, Taken, Delayed, Dead, Removed];
    let Some(entry) = entry else { return QueueItem { number, ..QueueItem::default() } };
    QueueItem {
        number,
        state: STATES[entry.key.len() % STATES.len()],
        attempts: entry.version,
        due_ms: entry.mod_revision,
        fence: entry.create_revision,
        lease: entry.lease,
        error: Some("é".repeat(entry.value.len() % 3)),
        origin: Some(Origin {
            queue: number.to_string(),
            number: number / 2,
            attempts: number / 3,
        }),
        value: Some(entry.value),
    }
}

fn queue_written([revision, index, count]: [u64; 3], entry: Option<KeyValue>) -> Success {
    let item = (count % 3 != 0).then(|| Box::new(queue_item(count, entry)));
    Success::Queue { revision, index, item, dead: count % 5, more: count % 2 == 0 }
}

fn lease() -> impl Strategy<Value = LeaseOp> {
    let id = || 1..=u64::MAX;
    prop_oneof![
        (number().prop_map(|it| it >> 11), ttl_ms())
            .prop_map(|(lease, ttl_ms)| LeaseOp::Grant { lease, ttl_ms }),
        id().prop_map(LeaseOp::KeepAlive),
        id().prop_map(LeaseOp::Revoke),
        id().prop_map(LeaseOp::EndWhenEmpty),
        id().prop_map(LeaseOp::Info),
        number().prop_map(LeaseOp::List),
    ]
}

fn token() -> impl Strategy<Value = Token> {
    let role = prop::sample::select(Role::ALL.to_vec());
    let prefixes = prop::collection::vec(prop::collection::vec(any::<u8>(), 1..9), 0..4);
    ("[a-zé]{1,9}", role, prefixes, number()).prop_map(|(name, role, prefixes, ends_at)| {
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

fn tokens() -> impl Strategy<Value = Tokens> {
    (prop::sample::select(Mode::ALL.to_vec()), prop::collection::vec(token(), 0..3))
        .prop_map(|(mode, tokens)| Tokens { mode, tokens })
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
    let flag = count / 14 % 2 == 0;
    let previous = flag.then(|| entry.clone());
    let all: Vec<KeyValue> = entry.clone().into_iter().collect();
    let done = match count % 14 {
        0 => return Resolved::NotExecuted,
        1 => return Resolved::Forgotten,
        2 => return Resolved::Executed(Err(Failure::new(ErrorCode::TooLarge, index.to_string()))),
        3 => Success::Put { revision, index, previous },
        4 => Success::Append { revision, index, length: count },
        5 => Success::Delete { revision, index, deleted: count, previous },
        6 => Success::CompareAndSwap { revision, index, swapped: flag, entry },
        7 => Success::Increment { revision, index, number: count.cast_signed() },
        // Without its entries, it has the same bytes as the delete of one key.
        8 => Success::DeleteRange { revision, index, deleted: count, previous: Some(all) },
        9 => Success::Lease(Lease { lease: revision, ttl_ms: index, ..Lease::default() }),
        10 => Success::Compact { revision, index, oldest: count },
        11 => Success::Empty,
        12 => queue_written([revision, index, count / 14], entry),
        _ => {
            let range = Success::Range { revision, index, entries: all, count, more: flag };
            let mut results = vec![Success::Get { revision, index, entry }, range];
            results.truncate(usize::try_from(index % 3).unwrap());
            Success::Transaction { revision, index, succeeded: flag, results }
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

fn transaction() -> impl Strategy<Value = Op> {
    let own_state = Just((Consistency::Linearizable, 0, 0, None));
    let leaf = prop_oneof![3 => write(), 1 => read(own_state).boxed()];
    let target = prop_oneof![
        blob(0).prop_map(Target::Value),
        number().prop_map(Target::Version),
        number().prop_map(Target::CreateRevision),
        number().prop_map(Target::ModRevision),
        number().prop_map(Target::Lease),
        signed().prop_map(Target::Number),
    ];
    let relation = prop::sample::select(Relation::ALL.to_vec());
    let compare = (blob(1), relation, target)
        .prop_map(|(key, relation, target)| Compare { key, relation, target })
        .boxed();
    let of = move |op: BoxedStrategy<Op>| {
        let ops = || prop::collection::vec(op.clone(), 0..3);
        (prop::collection::vec(compare.clone(), 0..3), ops(), ops()).prop_map(
            |(compare, success, failure)| {
                Op::Transaction(Transaction { compare, success, failure })
            },
        )
    };
    of(leaf.prop_recursive(2, 8, 3, of.clone()).boxed())
}

/// Builds a result for an operation that a transaction can hold, from these numbers and this entry.
fn given(op: &Op, numbers: [u64; 3], entry: Option<&KeyValue>) -> Success {
    let [revision, index, count] = numbers;
    let entries: Vec<KeyValue> = entry.cloned().into_iter().collect();
    let flag = count % 2 == 0;
    let previous = flag.then(|| entry.cloned());
    match op {
        Op::Put(_) | Op::Expiring { write: Expiring::Put(_), .. } => {
            Success::Put { revision, index, previous }
        }
        Op::Touch { .. } => Success::Put { revision, index, previous: None },
        Op::Append(_) => Success::Append { revision, index, length: count },
        Op::Get(_) => Success::Get { revision, index, entry: entry.cloned() },
        Op::Delete(_) => Success::Delete { revision, index, deleted: count, previous },
        Op::Increment(_) | Op::Expiring { write: Expiring::Increment(_), .. } => {
            Success::Increment { revision, index, number: count.cast_signed() }
        }
        Op::Range(_) => Success::Range { revision, index, entries, count, more: flag },
        Op::DeleteRange(_) => Success::DeleteRange {
            revision,
            index,
            deleted: count,
            previous: flag.then_some(entries),
        },
        Op::Queue(_) => queue_written(numbers, entry.cloned()),
        Op::Transaction(transaction) => {
            let ops = if flag { &transaction.success } else { &transaction.failure };
            let results = ops.iter().map(|op| given(op, numbers, entry)).collect();
            Success::Transaction { revision, index, succeeded: flag, results }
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
    let begin = (keys, kinds, numbers::<2>(), any::<[bool; 3]>()).prop_map(
        |(keys, filters, numbers, flags)| {
            let [from_revision, progress_ms] = numbers;
            let [return_previous, omit_long_previous, shared_progress] = flags;
            let watch = Watch { keys, from_revision, filters, return_previous, progress_ms };
            WatchOp::Begin(Begin { watch, omit_long_previous, shared_progress })
        },
    );
    let item = "[a-z/]{1,20}".prop_map(|queue| Wait::Item { queue });
    let turn = (blob(1), numbers::<2>()).prop_map(|(place, [fence, slots])| Wait::Turn {
        place,
        fence,
        slots,
    });
    let wait = prop_oneof![item, turn].prop_map(WatchOp::Wait);
    prop_oneof![number().prop_map(WatchOp::End), begin, wait]
}

fn entry() -> impl Strategy<Value = KeyValue> {
    (blob(1), blob(0), numbers::<4>()).prop_map(|(key, value, numbers)| {
        let [create_revision, mod_revision, version, lease] = numbers;
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    })
}

fn leader() -> impl Strategy<Value = Leader> {
    (number(), ".{0,30}").prop_map(|(id, address)| Leader { id: NodeId(id), address })
}

fn welcome() -> impl Strategy<Value = Welcome> {
    (numbers::<10>(), option(leader()), ".{0,20}", ".{0,20}").prop_map(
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
    (numbers::<4>(), option(leader()), ".{0,20}", 0..3usize).prop_map(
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
    let rest = (any::<(bool, bool, i64)>(), numbers::<5>(), 0..3usize);
    (
        op(),
        numbers::<3>(),
        option(entry()),
        rest,
        welcome().boxed(),
        status().boxed(),
        tokens().boxed(),
    )
        .prop_map(|(op, [revision, index, count], entry, rest, welcome, status, tokens)| {
            let ((swapped, with, number), counts, length) = rest;
            let success = match &op {
                Op::Hello(_) => Success::Hello(welcome),
                Op::Ping | Op::Bye => Success::Empty,
                Op::Ttl { .. } => Success::Lease(Lease {
                    lease: revision,
                    ttl_ms: index,
                    left_ms: with.then_some(count),
                    keys: None,
                }),
                Op::Queues(_) => {
                    let [ready, taken, delayed, dead, ready_since_ms] = counts;
                    let name = number.to_string();
                    let queue = QueueCounts { name, ready, taken, delayed, dead, ready_since_ms };
                    Success::Queues { revision, index, queues: vec![queue; length], more: with }
                }
                Op::QueueItems(_) => Success::QueueItems {
                    revision,
                    index,
                    items: vec![queue_item(count, entry); length],
                    more: with,
                },
                Op::CompareAndSwap(_) | Op::Expiring { write: Expiring::CompareAndSwap(_), .. } => {
                    Success::CompareAndSwap { revision, index, swapped, entry }
                }
                Op::Put(_)
                | Op::Append(_)
                | Op::Get(_)
                | Op::Delete(_)
                | Op::Increment(_)
                | Op::Expiring { write: Expiring::Put(_) | Expiring::Increment(_), .. }
                | Op::Touch { .. }
                | Op::Range(_)
                | Op::DeleteRange(_)
                | Op::Queue(_)
                | Op::Transaction(_) => given(&op, [revision, index, count], entry.as_ref()),
                Op::Tokens => Success::Tokens(tokens),
                Op::Access(_) => Success::Put { revision, index, previous: None },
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
                    let [peer, client, role] =
                        [revision, count, counts[0]].map(|it| it.to_string());
                    let member = MemberInfo { id: NodeId(index), peer, client, role };
                    Success::Members(vec![member; length])
                }
            };
            (op, success)
        })
}

fn failure() -> impl Strategy<Value = Failure> {
    let code = prop::sample::select(ErrorCode::ALL.to_vec());
    (code, ".{0,300}", option(leader()), option(number()))
        .prop_map(|(code, message, leader, revision)| Failure { code, message, leader, revision })
}

/// Generates almost valid input by corrupting a request.
fn nearly() -> impl Strategy<Value = Vec<u8>> {
    (op(), number(), prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4))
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

/// The first values of a generator, which are the same in each run.
fn samples<T>(strategy: &impl Strategy<Value = T>, count: usize) -> Vec<T> {
    let mut runner = TestRunner::deterministic();
    (0..count).map(|_| strategy.new_tree(&mut runner).unwrap().current()).collect()
}

#[test]
fn every_operation_is_drawn_with_every_option_and_comes_back() {
    let ops = samples(&op(), 2_500);
    for op in &ops {
        let id = u64::from(!matches!(op, Op::Hello(_)));
        let decoded = decode(|out| encode_request(out, id, op, 0));
        assert_eq!(decoded, Ok(Decoded::Request(Request { id, op: op.clone(), acked: 0 })));
    }
    assert_eq!(BTreeSet::from_iter(ops.iter().map(Op::name)), Op::NAMES.iter().copied().collect());
    // `Debug` hides a token, so the coverage does not see it.
    assert!(ops.iter().any(|op| matches!(op, Op::Hello(Hello { token: Some(_), .. }))));
    let enums = [
        variants!(Op: Hello Ping Bye Put Append Get Delete CompareAndSwap Increment Range
            DeleteRange Transaction Expiring Touch Ttl Queue Queues QueueItems Lease Resolve Compact
            Status Members Admin Tokens Access Watch),
        variants!(Relay: Near Unreachable Always Never),
        variants!(Consistency: Linearizable Lease Stale),
        variants!(Expect: Absent Value ModRevision),
        variants!(Expiring: Put CompareAndSwap Increment),
        variants!(KeyRange: Prefix Between),
        variants!(Relation: Equal NotEqual Less Greater),
        variants!(Target: Value Version CreateRevision ModRevision Lease Number),
        variants!(QueueAction: Put Take Acknowledge GiveBack Retry Remove),
        variants!(Queues: Named Page),
        variants!(LeaseOp: Grant KeepAlive Revoke Info List EndWhenEmpty),
        variants!(Admin: AddMember PromoteMember RemoveMember MoveMember TransferLeadership Snapshot),
        variants!(AccessOp: Create Revoke Set Grant Rotate),
        variants!(Role: Monitor Reader Backup Writer Operator Admin),
        variants!(Mode: Off Accept Require),
        variants!(WatchOp: Begin Wait End),
        variants!(Watched: Key Range Prefix),
        variants!(EventKind: Put Delete),
        variants!(Wait: Item Turn),
    ];
    // A hash has a fixed length, and a request names only the states that are stored.
    Coverage::of(&ops).assert_complete(&enums, &[".hash never", ".state? is"]);
}

#[test]
fn every_result_is_drawn_with_every_field_and_comes_back() {
    let mut outcomes = samples(&outcome(), 2_500);
    // One operation has a result for each kind of write, so it needs more draws than the others.
    let settled = (any::<[u64; 3]>(), option(entry())).prop_map(|(numbers, entry)| {
        (Op::Resolve { session: 1, id: 1 }, Success::Resolved(Box::new(resolved(numbers, entry))))
    });
    outcomes.extend(samples(&settled, 500));
    for (op, success) in &outcomes {
        let mut out = BytesMut::new();
        encode_answer(&mut out, 7, &Ok(success.clone()));
        let reply = Replies::new(&out.freeze()).next().unwrap().unwrap();
        assert_eq!(decode_success(op, &reply.result.unwrap()).as_ref(), Ok(success));
    }
    let enums = [
        variants!(Success: Hello Empty Put Append Get Delete CompareAndSwap Increment Range
            DeleteRange Transaction Queue Queues QueueItems Lease Leases Resolved Compact Status
            Tokens Members Watch Wait),
        variants!(Resolved: Executed NotExecuted Forgotten),
        variants!(OpResult: Ok Err),
        variants!(ItemState: Ready Taken Delayed Dead Removed),
        variants!(WaitState: Waiting Ready Turn Gone),
        variants!(Role: Monitor Reader Backup Writer Operator Admin),
        variants!(Mode: Off Accept Require),
    ];
    // Serde writes and reads a status, and failures have their own generator.
    // A list of leases has each one's time and never its keys. For the last, see `resolved`.
    let constants = [
        "Status.",
        "Err.Failure.",
        "Leases.Lease.keys",
        "Leases.Lease.left_ms",
        "Ok.DeleteRange.previous never",
    ];
    Coverage::of(outcomes.iter().map(|it| &it.1)).assert_complete(&enums, &constants);
}

proptest! {
    #[test]
    fn requests_come_back(asked in prop::collection::vec((op(), 1u64.., number()), 1..6)) {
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
    fn successes_come_back(answered in prop::collection::vec((outcome(), number()), 1..6)) {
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
