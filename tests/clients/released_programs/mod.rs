//! A program written against version 0.1.0 of `quorate-client`. It calls every function, and builds
//! or matches every type without `..` or `_`. Do not change it: whatever fails to compile or run
//! here also breaks users' programs.

#![allow(
    unused_must_use,
    deprecated,
    clippy::unnecessary_to_owned,
    reason = "a later version may warn of a released program"
)]

use std::time::Duration;

use quorate_client::{
    Append, Appended, Builder, Client, Committed, Compare, CompareAndSwap, Connection, Consistency,
    Delete, DeleteRange, Deleted, DeletedRange, Error, ErrorCode, Event, EventKind, Events, Expect,
    Found, Get, Increment, Incremented, KeyRange, KeyValue, Leader, Limits, MemberInfo, Op,
    Outcomes, Pending, Put, Range, Read, Relation, Resume, Status, Success, Swapped, Tagged,
    Target, Transaction, Txn, Watch, Watched, Watching, Written,
};
use quorate_harness::Cluster;

use crate::quorate;

mod version_0_2_0;
mod version_0_3_0;
mod version_0_4_0;
mod version_0_5_0;
mod version_0_6_0;
mod version_0_7_0;

const SOON: Duration = quorate_harness::TIMEOUT;

/// How a program reacts to each kind of error.
fn advice(error: &Error) -> &'static str {
    match error {
        Error::NotExecuted { code, message: _, leader: _ } => match code {
            ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded => "later",
            ErrorCode::UnknownOutcome | ErrorCode::Timeout | ErrorCode::Internal => "look",
            ErrorCode::SessionExpired | ErrorCode::StaleRequest => "begin anew",
            ErrorCode::BadRequest | ErrorCode::TooLarge | ErrorCode::Unsupported => "correct it",
            ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => "ask for the right",
            ErrorCode::Compacted | ErrorCode::NotFound => "read again",
        },
        Error::Compacted { revision: _, message: _ } => "read again",
        Error::Unknown { session: _, id: _, reason: _ } => "look",
        Error::Unreachable { reason: _ } => "later",
    }
}

fn kind(event: &Event) -> &'static str {
    let Event { kind, entry: _, previous: _ } = event;
    match kind {
        EventKind::Put => "written",
        EventKind::Delete => "removed",
    }
}

fn text(entry: Option<KeyValue>) -> Option<String> {
    let KeyValue { key: _, value, create_revision, mod_revision, version, lease } = entry?;
    assert!(create_revision <= mod_revision && version > 0 && lease == 0);
    Some(String::from_utf8(value.to_vec()).unwrap())
}

fn cluster() -> Cluster {
    Cluster::start(quorate(), 1, "")
}

async fn connect(cluster: &Cluster) -> Client {
    let endpoints = cluster.endpoints();
    let builder: Builder = Client::builder();
    let builder = builder.endpoint(endpoints[0].as_str()).endpoints(endpoints.clone());
    let builder = builder.sessionless(false).pinned(false).deadline(SOON).name("program/1");
    let builder = builder.token("any").window(64).queue(1_000).silence(Duration::from_secs(2));
    builder.seed(7).connect().await.unwrap()
}

#[tokio::test]
async fn the_calls_of_a_program_of_0_1_0() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let Written { revision, index, previous } = client.put("a", "1").await.unwrap();
    assert!(revision > 1 && index > 1 && previous.is_none());
    let Appended { revision: _, index: _, length } = client.append("a", "2").await.unwrap();
    assert_eq!(length, 2);
    let Read { revision: _, index: _, entry } = client.get("a").await.unwrap();
    assert_eq!(text(entry).as_deref(), Some("12"));
    let stale = client.get_stale("a").await.unwrap();
    assert_eq!(text(stale.entry).as_deref(), Some("12"));
    for consistency in [Consistency::Linearizable, Consistency::Lease, Consistency::Stale] {
        let max_age_ms = (consistency == Consistency::Stale).then_some(60_000);
        let (key, revision, min_revision) = ("a".into(), 0, 0);
        let get = Get { key, consistency, revision, min_revision, max_age_ms };
        assert!(client.read(get).await.unwrap().entry.is_some());
    }
    let Incremented { revision: _, index: _, number } = client.increment("a", -2).await.unwrap();
    assert_eq!(number, 10);
    let won = client.compare_and_swap("lock", Expect::Absent, Some("me".into())).await.unwrap();
    let Swapped { revision: at, index: _, swapped, entry } = won;
    assert!(swapped && text(entry).is_some());
    for expect in [Expect::Value("you".into()), Expect::ModRevision(at + 1)] {
        assert!(!client.compare_and_swap("lock", expect, None).await.unwrap().swapped);
    }
    let page = client.range(KeyRange::prefix("a")).await.unwrap();
    let Found { revision: _, index: _, entries, count, more } = page;
    assert_eq!((entries.len(), count, more), (1, 1, false));
    let range = Range {
        keys: KeyRange::between("a", "z"),
        limit: 1,
        reverse: true,
        keys_only: true,
        count_only: false,
        consistency: Consistency::Linearizable,
        revision: 0,
        min_revision: 0,
        max_age_ms: None,
    };
    let first = client.page(range.clone()).await.unwrap();
    assert!(first.more);
    let beyond = range.beyond(&first.entries[0].key);
    assert!(!client.page(beyond).await.unwrap().more);
    let gone = client.delete("a").await.unwrap();
    let Deleted { revision: _, index: _, deleted, previous: _ } = gone;
    assert!(deleted);
    let rest = client.delete_range(KeyRange::all()).await.unwrap();
    let DeletedRange { revision: _, index: _, deleted } = rest;
    assert_eq!(deleted, 1);
    client.ping().await.unwrap();
    client.close().await.unwrap();
}

#[tokio::test]
async fn the_transactions_of_a_program_of_0_1_0() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let txn = Txn::new()
        .when("a", Relation::Equal, Target::Lease(0))
        .if_absent("a")
        .put("a", "1")
        .append("a", "0")
        .increment("a", 5)
        .get("a")
        .range(KeyRange::prefix("a"))
        .transaction(Txn::new().if_exists("b").delete("b"))
        .delete_range(KeyRange::prefix("c"))
        .otherwise()
        .op(Op::Get(Get { key: "a".into(), ..Get::default() }));
    let done = client.transaction(txn).await.unwrap();
    assert_eq!(text(done.entry(3).cloned()).as_deref(), Some("15"));
    let Committed { revision, index: _, succeeded, results } = done;
    assert!(succeeded && results.len() == 7);
    let again = Txn::new().if_value("a", "15").if_mod_revision("a", revision).delete("a");
    let compare = Target::CreateRevision(revision);
    let again = again.when("a", Relation::NotEqual, compare);
    assert!(!client.transaction(again).await.unwrap().succeeded);
    let plain = Transaction {
        compare: vec![Compare {
            key: "a".into(),
            relation: Relation::Less,
            target: Target::ModRevision(revision + 1),
        }],
        success: vec![Op::Append(Append { key: "a".into(), value: "!".into() })],
        failure: vec![],
    };
    assert!(client.transaction(plain).await.unwrap().succeeded);
    let greater = Txn::new().when("a", Relation::Greater, Target::Version(0));
    assert!(client.transaction(greater).await.unwrap().succeeded);
}

#[tokio::test]
async fn the_operations_and_queues_of_a_program_of_0_1_0() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let ops = [
        Op::Put(Put { key: "a".into(), value: "1".into(), lease: 0, return_previous: true }),
        Op::Increment(Increment { key: "a".into(), by: 1 }),
        Op::CompareAndSwap(CompareAndSwap {
            key: "a".into(),
            expect: Expect::Value("2".into()),
            value: Some("3".into()),
        }),
        Op::Delete(Delete { key: "a".into(), return_previous: true }),
        Op::DeleteRange(DeleteRange { keys: KeyRange::all(), return_previous: true }),
        Op::Status,
        Op::Members,
        Op::Ping,
    ];
    for op in ops.clone() {
        client.call(op, Some(SOON)).await.unwrap();
    }
    let pending: Pending = client.submit(ops[0].clone(), None);
    assert!(matches!(pending.await.unwrap(), Success::Put { revision: _, index: _, previous: _ }));
    let mut outcomes = Outcomes::new();
    client.submit_to(&outcomes, 9, ops[1].clone(), None);
    let mut taken: Vec<Tagged> = Vec::new();
    assert_eq!(outcomes.take(&mut taken, 10).await, 1);
    assert!(matches!(taken.as_slice(), [(9, Ok(Success::Increment { number: 2, .. }))]));
    let failed = client.increment("b", i64::MAX).await.map(|_| ());
    failed.unwrap();
    let error = client.increment("b", 1).await.unwrap_err();
    assert!(error.is_certain());
    assert_eq!(advice(&error), "correct it");
}

#[tokio::test]
async fn the_watches_and_sessions_of_a_program_of_0_1_0() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let watch = Watch {
        keys: Watched::Range { start: "a".into(), end: "b".into() },
        from_revision: 0,
        filters: vec![EventKind::Put, EventKind::Delete],
        return_previous: true,
        progress_ms: 0,
    };
    let mut watching: Watching = client.watch(watch).await.unwrap();
    let from = watching.revision();
    client.put("a", "1").await.unwrap();
    client.delete("a").await.unwrap();
    let mut seen = Vec::new();
    for _ in 0..2 {
        let Events { revision, events } = watching.next().await.unwrap();
        assert!(revision > from);
        seen.extend(events.iter().map(kind));
    }
    assert_eq!(seen, ["written", "removed"]);
    drop(client.watch(Watch::of(Watched::Prefix("a".into()))).await.unwrap());
    drop(client.watch(Watch::of(Watched::Key("a".into()))).await.unwrap());
    let Connection { session, address, node, cluster: name, version, limits } =
        client.connection().await.unwrap();
    assert!(address.is_some() && node.is_some() && name == cluster.name && !version.is_empty());
    let Limits { key_bytes, value_bytes, request_bytes, window, session_ttl_ms, txn_ops } = limits;
    assert!(key_bytes < value_bytes && value_bytes < request_bytes);
    assert!(window > 0 && session_ttl_ms > 0 && txn_ops > 0);
    // Another process resumes the session.
    let Resume { session, next_id } = session.unwrap();
    let resume = Resume { session, next_id };
    let other = Client::builder().endpoints(cluster.endpoints()).resume(resume).start().unwrap();
    other.put("a", "2").await.unwrap();
    assert_eq!(other.connection().await.unwrap().session.map(|it| it.session), Some(session));
}

#[tokio::test]
async fn what_a_program_of_0_1_0_asks_of_nodes() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let status: Status = client.status().await.unwrap();
    let Leader { id, address } = status.leader.clone().unwrap();
    assert_eq!((id.0, status.role.as_str(), status.is_kept_up()), (1, "leader", true));
    let members: Vec<MemberInfo> = client.members().await.unwrap();
    let [MemberInfo { id: _, peer: _, client: reached, role }] = members.as_slice() else {
        panic!("{members:?}")
    };
    assert_eq!((reached, role.as_str()), (&address, "voter"));
}
