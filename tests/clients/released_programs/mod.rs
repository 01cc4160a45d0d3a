//! A program written against version 0.9.0 of `quorate-client`. It uses every name that the manual
//! shows, and builds or matches every exhaustive type without `..` or `_`. Do not change it: whatever
//! fails to compile or run here also breaks users' programs.

#![allow(
    unused_must_use,
    deprecated,
    clippy::unnecessary_to_owned,
    reason = "a later version may warn of a released program"
)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::Stream;
use quorate_client::{
    Append, Appended, Builder, Bytes, Client, Committed, Compare, CompareAndSwap, Connection,
    Consistency, Contender, Delete, DeleteRange, Deleted, DeletedRange, Election, Error, ErrorCode,
    Event, EventKind, Events, Expect, Failure, Following, Found, Get, Grant, Held, Increment,
    Incremented, ItemState, JsonError, KeyRange, KeyValue, LEASE_TTL, Leader, Leaders, Lease,
    LeaseInfo, Limits, Lock, LockError, Lost, MemberInfo, Mode, Op, Origin, Outcomes, Pages,
    Pending, Present, Put, Queue, QueueCounts, QueueItem, QueueItems, Queued, Range, Read,
    Registration, Relation, Resolved, Resource, ResourceKind, Resume, Role, Scan, Security, Spent,
    Status, Store, Success, Swapped, Tagged, Taken, Target, Token, TokenHash, Tokens, Transaction,
    Ttl, Txn, View, Watch, Watched, Watching, Welcome, Written, expired,
};
use quorate_harness::Cluster;

use crate::quorate;

mod embedded;

const SOON: Duration = quorate_harness::TIMEOUT;
const HOUR: Duration = Duration::from_hours(1);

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

fn create(key: &'static str, value: impl Into<Bytes>) -> Txn {
    let value: Bytes = value.into();
    Txn::new().if_absent(key).put(key, value).otherwise().get(key)
}

async fn publish(on: &Lease, key: String, value: &'static str) -> u64 {
    on.put(key, value).await.unwrap().revision
}

async fn enqueue(queue: &Queue, value: &'static str) -> Result<u64, Error> {
    queue.put(value).await
}

async fn stand(election: &Election, value: String) -> Result<Held, Error> {
    election.campaign(value).await
}

async fn value(client: &Client, key: &str) -> Option<Bytes> {
    client.store().get(key).await.unwrap().map(|entry| entry.value)
}

#[tokio::test]
async fn single_keys_and_ranges() {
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
    let rest = client.delete_everything().await.unwrap();
    let DeletedRange { revision: _, index: _, deleted } = rest;
    assert_eq!(deleted, 1);
    client.ping().await.unwrap();
    client.close().await.unwrap();
}

#[tokio::test]
async fn transactions() {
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
async fn operations_as_struct_literals() {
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
async fn watches_and_sessions() {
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
async fn status_and_members() {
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

#[tokio::test]
async fn the_store_and_its_past() {
    let cluster = cluster();
    let store: Store = Store::from(connect(&cluster).await).client().store();
    let first: u64 = store.put("a", "1").await.unwrap();
    assert_eq!(text(store.replace("a", "2").await.unwrap()).unwrap(), "1");
    assert!(store.put_if("ab", Expect::Absent, "1").await.unwrap().swapped);
    store.update("a", |_: Option<&KeyValue>| Some("3")).await.unwrap();
    assert_eq!(store.add("a", 1).await.unwrap(), 4);
    assert_eq!(text(store.get("a").await.unwrap()).unwrap(), "4");
    assert_eq!(text(store.get_at("a", first).await.unwrap()).unwrap(), "1");
    let mut scan: Scan = store.scan("a");
    assert_eq!(scan.next().await.unwrap().unwrap().key, "a");
    assert!(scan.revision() > first);
    assert_eq!(store.scan_at("a", first).all().await.unwrap().len(), 1);
    let client = store.client();
    assert_eq!(client.range_at(KeyRange::all(), first).await.unwrap().count, 1);
    let _: u64 = client.compact(first + 2).await.unwrap();
    let error = client.get_at("a", first).await.unwrap_err();
    assert!(matches!(error, Error::Compacted { .. }) && !error.may_retry());
    let nested = Txn::new().transaction(Txn::new().get("a"));
    assert!(store.transaction(nested).await.unwrap().nested().unwrap().succeeded);
    assert!(!store.delete_if("a", Expect::Absent).await.unwrap().swapped);
    assert!(store.delete("a").await.unwrap().is_some());
    assert_eq!(store.delete_all("a").await.unwrap(), 1);
}

#[tokio::test]
async fn following_and_views() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    client.put("a/1", "x").await.unwrap();
    let mut following: Following = client.store().follow("a/").await.unwrap();
    let mut view: View = client.view("a/");
    view.ready().await.unwrap();
    let watch = Watch::of(Watched::Prefix("a/".into()));
    let mut watching = client.watch_omitting_long_previous(watch).await.unwrap();
    let revision = client.put("a/2", "y").await.unwrap().revision;
    assert_eq!(watching.next().await.unwrap().revision, revision);
    assert_eq!(following.changed().await.unwrap().len(), 1);
    while view.get("a/2").is_none() {
        view.changed().await;
    }
    let entries: Arc<BTreeMap<Bytes, KeyValue>> = view.entries();
    assert_eq!(&*entries, following.entries());
    assert!(view.revision() >= revision && view.age().is_some());
}

#[tokio::test]
async fn leases() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let LeaseInfo { lease, ttl_ms, left_ms: _, keys: _ } = client.lease_grant(SOON).await.unwrap();
    assert_eq!(client.lease_keep_alive(lease).await.unwrap().ttl_ms, ttl_ms);
    client.put_on(lease, "a", "1").await.unwrap();
    client.transaction(Txn::new().put_on(lease, "b", "1")).await.unwrap();
    assert_eq!(client.lease_info(lease).await.unwrap().keys.unwrap().len(), 2);
    assert_eq!(client.leases().await.unwrap().len(), 1);
    let mut watching = client.store().watch("a").await.unwrap();
    let _: u64 = client.lease_revoke(lease).await.unwrap();
    assert_eq!(expired(&watching.next().await.unwrap().events[0]), Some(lease));
    let kept: Lease = client.lease().await.unwrap();
    assert!(kept.ttl() == LEASE_TTL && kept.number() != 0 && !kept.is_lost());
    kept.during(kept.put("c", "1")).await.unwrap().unwrap();
    tokio::spawn(kept.lost());
    kept.release().await.unwrap();
    assert_eq!(client.get("c").await.unwrap().entry, None);
    assert_eq!(client.lease_of(SOON).await.unwrap().ttl(), SOON);
}

#[tokio::test]
async fn locks() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let lock: Lock = client.lock("job").holder("me").slots(1).ttl(SOON);
    let moved = lock.clone();
    let held: Held = tokio::spawn(async move { moved.acquire().await }).await.unwrap().unwrap();
    held.announce("still me").await.unwrap();
    let Contender { value, fence, lease, holds, .. } = lock.contenders().await.unwrap().remove(0);
    assert!(value == "still me" && fence == held.fence() && holds && !held.is_lost());
    assert_eq!(lease, held.lease().number());
    assert!(lock.try_acquire().await.unwrap().is_none());
    assert!(client.transaction(held.guard(Txn::new().put("a", "1"))).await.unwrap().succeeded);
    assert!(client.transaction(Txn::new().if_held(&held).get("a")).await.unwrap().succeeded);
    client.delete(held.key().clone()).await.unwrap();
    match held.transaction(Txn::new().put("a", "2")).await.unwrap_err() {
        LockError::Lost(Lost { .. }) => held.lost().await,
        LockError::Client(error) => panic!("{error}"),
        other => panic!("{other:?}"),
    }
    let held = lock.acquire_within(SOON).await.unwrap().unwrap();
    assert!(held.run(async |held| held.fence()).await.unwrap() > fence);
    assert_eq!(lock.run(async |_| 7).await.unwrap(), 7);
    for held in client.lock_all(["one", "two"]).await.unwrap() {
        held.release().await.unwrap();
    }
}

#[tokio::test]
async fn elections_and_queues() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let election: Election = client.election("primary").ttl(SOON);
    assert_eq!(election.run("first", async |_| 7).await.unwrap(), 7);
    let _leading: Held = election.campaign("second").await.unwrap();
    let mut leaders: Leaders = election.leaders();
    assert_eq!(leaders.changed().await.unwrap().unwrap().value, "second");
    assert_eq!(election.leader().await.unwrap().unwrap().value, "second");
    let _: &dyn Stream<Item = Option<Contender>> = &leaders;
    assert_eq!(election.candidates().await.unwrap().len(), 1);
    let queue: Queue = client.queue("mail").ttl(SOON).retry_delay(Duration::ZERO);
    assert!(queue.put("1").await.unwrap() < queue.put("2").await.unwrap());
    let taken: Taken = queue.take().await.unwrap();
    assert!(taken.value() == "1" && !taken.held().is_lost());
    taken.give_back().await.unwrap();
    queue.take_within(SOON).await.unwrap().unwrap().acknowledge().await.unwrap();
    let taken = queue.try_take().await.unwrap().unwrap();
    assert!(taken.acknowledge_with(Txn::new().put("sent", "2")).await.unwrap().succeeded);
    assert_eq!(queue.count().await.unwrap(), (0, 0));
}

#[tokio::test]
async fn tokens_and_unknown_outcomes() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let Resume { session, next_id: id } = client.connection().await.unwrap().session.unwrap();
    client.put("a", "1").await.unwrap();
    match client.resolve_in(session, id + 100).await.unwrap() {
        Resolved::NotExecuted => {}
        other @ (Resolved::Executed(_) | Resolved::Forgotten) => panic!("{other:?}"),
    }
    let refused = client.increment("a", i64::MAX).await.unwrap_err();
    assert!(client.resolve(&refused).await.unwrap_err().is_certain());
    let admin = Grant { role: Role::Admin, prefixes: vec![] };
    let secret: String = client.create_token("root", admin.clone(), None).await.unwrap();
    let builder = Client::builder().endpoints(cluster.endpoints()).security(Security::Clear);
    let root = builder.token(secret).connect_now().await.unwrap();
    root.set_access(Mode::Require).await.unwrap();
    root.create_token("brief", admin, Some(SystemTime::now() + SOON)).await.unwrap();
    root.revoke_token("brief").await.unwrap();
    let Tokens { mode, mut tokens } = root.tokens().await.unwrap();
    let (Mode::Off | Mode::Accept | Mode::Require) = mode;
    let Token { name, grant: Grant { role, prefixes }, ends_at } = tokens.remove(0);
    assert!(matches!(role, Role::Reader | Role::Writer | Role::Operator | Role::Admin));
    assert!(mode == Mode::Require && name == "root" && prefixes.is_empty() && ends_at == 0);
    let builder = Client::builder().endpoints(cluster.endpoints()).ca("missing.pem");
    assert!(builder.certificate("missing.pem", "missing.key").start().is_err());
}

/// A program only receives these types, as parts of other types.
#[test]
fn the_fields_of_exported_types() {
    let _: fn(Welcome) -> [u64; 3] = |welcome| [welcome.session, welcome.store, welcome.next_id];
    let _: fn(Failure) -> (ErrorCode, Option<Leader>) = |failure| (failure.code, failure.leader);
    assert_eq!(size_of::<TokenHash>(), 32);
}

#[tokio::test]
async fn pages_lists_and_watches() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let store = client.store();
    let first: u64 = store.put_with_ttl("a/1", "x", SOON).await.unwrap();
    assert_eq!(store.increment("a/2", 5).await.unwrap(), 5);
    let keys: Vec<KeyValue> = store.scan("a/").limit(1).keys_only().all().await.unwrap();
    assert!(keys.len() == 1 && keys[0].value.is_empty());
    let mut pages: Pages = client.pages(Range::of(KeyRange::prefix("a/"))).await.unwrap();
    assert_eq!(pages.next().await.unwrap().unwrap().len(), 2);
    assert!(pages.revision() > first && !pages.more());
    let watch = Watch::of(Watched::Prefix("a/".into()));
    let Present { entries, revision, mut changes, .. } =
        client.list_and_watch(watch).await.unwrap();
    assert_eq!((entries.len(), revision), (2, pages.revision()));
    store.delete("a/2").await.unwrap();
    let Event { kind, entry, previous: _ } = loop {
        let Events { revision: _, mut events } = changes.next().await.unwrap();
        if let Some(event) = events.pop() {
            break event;
        }
    };
    match kind {
        EventKind::Put => panic!("{entry:?}"),
        EventKind::Delete => assert_eq!(entry.key, "a/2"),
    }
    let error: Error = store.increment("a/1", 1).await.unwrap_err();
    assert!(!error.may_resolve() && advice(&error) == "correct it");
}

#[tokio::test]
async fn work_that_can_fail_under_leases_and_locks() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let lease = client.lease().await.unwrap();
    assert!(lease.put_if("claim", Expect::Absent, "me").await.unwrap());
    assert!(!lease.put_if("claim", Expect::Absent, "me").await.unwrap());
    let lock = client.lock("job");
    let done = lock.run_fallible(async |held| held.transaction(Txn::new().put("a", "1")).await);
    assert!(done.await.unwrap().succeeded);
    let election = client.election("primary");
    let failed = election.run_fallible("me", async |_| Ok(client.increment("claim", 1).await?));
    assert!(matches!(failed.await, Err(LockError::Client(_))));
    let queue = client.queue("mail").retry_delay(Duration::ZERO);
    queue.put("1").await.unwrap();
    let taken = queue.take().await.unwrap();
    assert!(!taken.acknowledge_if(Txn::new().if_absent("a")).await.unwrap().succeeded);
    assert_eq!(queue.count().await.unwrap(), (1, 0));
}

#[tokio::test]
async fn a_transaction_queues_a_job() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    client.put("a", "1").await.unwrap();
    let queue = client.queue("mail");
    let Queued { number, committed, .. } =
        queue.put_if("1", Txn::new().if_absent("a")).await.unwrap();
    let committed: Committed = committed;
    assert!(number.is_none() && !committed.succeeded);
    let lock = client.lock("job");
    let queued = lock.run_fallible(async |held| {
        Ok(queue.put_if("2", Txn::new().if_held(held).put("b", "2")).await?.number)
    });
    let number: Option<u64> = queued.await.unwrap();
    assert!(number.is_some());
    assert_eq!(queue.count().await.unwrap(), (1, 0));
}

#[tokio::test]
async fn a_client_sees_what_takes_the_space_and_that_a_prefix_is_full() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await.with_deadline(SOON);
    cluster.quorate(&["quota", "set", "tenant/", "100KB"]).success();
    client.put("tenant/a", vec![0; 85_000]).await.unwrap();
    let refused = client.put("tenant/b", vec![0; 85_000]).await;
    let Err(Error::NotExecuted { code, message, leader: _ }) = refused else {
        panic!("{refused:?}")
    };
    assert!(Failure::new(code, message).is_out_of_space());

    let warning = async || client.status().await.ok().filter(|it| it.prefixes_near_quota == 1_u64);
    let status = quorate_harness::wait_for("a prefix near its quota", SOON, warning).await;
    let Status { data_level, size_bytes, size_parts, alarms_since, archives, .. } = status;
    assert!(data_level >= Some(4_u64));
    let parts: BTreeMap<String, u64> = size_parts;
    assert!(parts["keys"] >= 85_000 && parts.values().sum::<u64>() == size_bytes);
    let _: BTreeMap<String, String> = alarms_since;
    let archives: Vec<(u64, String, u64, u64)> =
        archives.into_iter().map(|it| (it.id, it.name, it.revision, it.lag_ms)).collect();
    assert!(archives.is_empty());
}

#[test]
fn a_program_builds_replies_for_its_own_tests() {
    let full = Failure::out_of_space("the quota is reached");
    assert_eq!(full.code, ErrorCode::Overloaded);
    let full = full.without_session();
    assert!(full.code == ErrorCode::TooLarge && full.is_out_of_space());
    let mut reply = Success::Append { revision: 1, index: 2, length: 3 };
    reply.set_revision(7);
    assert_eq!(reply, Success::Append { revision: 7, index: 2, length: 3 });
}

#[tokio::test]
async fn a_write_whose_future_is_dropped_is_still_executed() {
    let cluster = cluster();
    let client = cluster.client().await;
    let put = Op::Put(Put { key: "a".into(), value: "1".into(), lease: 0, return_previous: false });
    assert!(put.has_effect() && !Op::Status.has_effect());
    drop(client.submit(put, Some(SOON)));
    assert_eq!(client.increment("a", 1).await.unwrap().number, 2);
}

#[tokio::test]
async fn a_guard_outlasts_the_session_and_a_lost_lock_is_released_without_an_error() {
    let cluster = cluster();
    let client = cluster.client().await;
    let held = client.lock("a").ttl(SOON).acquire().await.unwrap();
    client.close().await.unwrap();
    assert!(held.transaction(Txn::new().put("b", "1")).await.unwrap().succeeded);
    cluster.client().await.lease_revoke(held.lease().number()).await.unwrap();
    held.release().await.unwrap();
}

#[tokio::test]
async fn transactions_and_leases_take_owned_arguments() {
    let cluster = cluster();
    let client = cluster.client().await;
    assert!(client.transaction(create("a", String::from("1"))).await.unwrap().succeeded);
    let again = client.transaction(create("a", vec![b'2'])).await.unwrap();
    assert!(!again.succeeded && again.entry(0).unwrap().value == "1");

    let lease = client.lease_of(SOON).await.unwrap();
    let txn = Txn::new()
        .when(String::from("a"), Relation::Greater, Target::Value("0".into()))
        .if_value(b"a".to_vec(), Bytes::from("1"))
        .if_exists(b"a".as_slice())
        .if_mod_revision(Box::<[u8]>::from(*b"none"), 0)
        .increment(String::from("a"), 1)
        .append(Bytes::from("b"), "x")
        .put_on(lease.number(), b"c".to_vec(), String::from("y"))
        .delete("none");
    assert!(client.transaction(txn).await.unwrap().succeeded);
    lease.put(Bytes::from("d"), vec![b'z']).await.unwrap();
    assert!(publish(&lease, String::from("e"), "z").await > 0);
    client.put_on(lease.number(), b"f".to_vec(), Bytes::new()).await.unwrap();
    lease.release().await.unwrap();
    assert_eq!(value(&client, "a").await.unwrap(), "2");
    assert_eq!(value(&client, "c").await, None);
}

#[tokio::test]
async fn queues_and_elections_take_owned_arguments() {
    let cluster = cluster();
    let client = cluster.client().await;
    let queue = client.queue("jobs").ttl(SOON).retry_delay(Duration::ZERO);
    queue.put(String::from("1")).await.unwrap();
    queue.put(vec![b'2']).await.unwrap();
    let third = queue.put_if(Bytes::from("3"), Txn::new().if_absent("stop")).await.unwrap();
    assert_eq!(third.number, Some(3));
    enqueue(&queue, "4").await.unwrap();
    queue.take().await.unwrap().give_back().await.unwrap();
    for expected in ["1", "2", "3", "4"] {
        let item = queue.take().await.unwrap();
        assert_eq!(item.value(), expected);
        item.acknowledge().await.unwrap();
    }

    let election = client.election("boss").ttl(SOON);
    let mut leaders = election.leaders();
    assert!(leaders.changed().await.unwrap().is_none());
    let held = stand(&election, String::from("ann")).await.unwrap();
    let leader: Option<Contender> = leaders.changed().await.unwrap();
    assert_eq!(leader.unwrap().value, "ann");
    held.announce(b"bob".to_vec()).await.unwrap();
    assert_eq!(leaders.changed().await.unwrap().unwrap().value, "bob");
    held.release().await.unwrap();
    assert!(leaders.changed().await.unwrap().is_none());
    election.campaign(Bytes::from("eve")).await.unwrap().release().await.unwrap();
}

/// Nothing but the signature of `run_fallible` names the closures' type of error.
#[tokio::test]
async fn fallible_work_needs_no_type_for_its_errors() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = cluster();
    let client = cluster.client().await;
    let lock = client.lock("a").holder(String::from("me")).ttl(SOON);
    lock.run_fallible(async |held| {
        client.put("a", "1").await?;
        held.transaction(Txn::new().increment("a", 1)).await?;
        Ok(())
    })
    .await?;
    let election = client.election("boss").ttl(SOON);
    let leading = election.run_fallible(vec![b'x'], async |held| {
        held.transaction(Txn::new().increment("a", 1)).await?;
        Ok(())
    });
    leading.await.unwrap();
    assert_eq!(lock.run_fallible::<u8>(async |_| Ok(7)).await?, 7);
    assert_eq!(value(&client, "a").await.unwrap(), "3");
    Ok(())
}

#[tokio::test]
async fn a_loss_that_only_the_release_shows_is_reported() {
    let cluster = cluster();
    let client = cluster.client().await;
    let lock = client.lock("a").ttl(SOON);
    let ended = lock.run(async |held| client.lease_revoke(held.lease().number()).await).await;
    assert!(matches!(ended, Err(LockError::Lost(_))), "{ended:?}");
}

#[tokio::test]
async fn json_counters_payments_and_registrations() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let store = client.store();
    let _: u64 = store.put_json("json", &[1, 2]).await.unwrap();
    assert_eq!(store.get_json("json").await.unwrap(), Some(vec![1, 2]));
    assert!(matches!(store.get_json::<bool>("json").await, Err(JsonError::Value { .. })));
    let _: fn(Error) -> JsonError = JsonError::Client;
    assert!(store.put_if_with_ttl("login", Expect::Absent, "yes", SOON).await.unwrap().swapped);
    assert_eq!(store.increment_with_ttl("ann", 50, SOON).await.unwrap(), 50_i64);
    for expected in [(true, false), (false, true)] {
        let Spent { succeeded, is_short, revision, results, .. } =
            store.spend("ann", 30, Txn::new().increment("bob", 30)).await.unwrap();
        assert_eq!((succeeded, is_short), expected);
        assert!(revision > 1_u64 && results.len() == usize::from(succeeded));
    }
    let paid = store.get("bob").await.unwrap().unwrap();
    assert_eq!((paid.text(), paid.number()), (Some("30"), Some(30)));
    let registration: Registration = client.register("workers/1", "up", SOON).await.unwrap();
    registration.release().await.unwrap();
    assert_eq!(value(&client, "workers/1").await, None);
}

#[tokio::test]
async fn retries_in_queues_and_errors_of_the_program() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let queue = client.queue("mail").ttl(SOON).retry_delay(SOON).max_attempts(5).dead("failed");
    let _: u64 = queue.put_after("later", SOON * 10).await?;
    queue.put("now").await?;
    let taken = queue.take().await?;
    assert!(taken.value() == "now" && taken.attempts() == 1_u64);
    taken.give_back_after(SOON * 10).await?;
    assert!(queue.try_take().await?.is_none());

    let work = async |_: &Held| Ok::<u8, Box<dyn std::error::Error>>("7".parse()?);
    assert_eq!(client.lock("job").ttl(SOON).try_run(work).await?, 7);
    assert_eq!(client.election("boss").ttl(SOON).try_run("me", work).await?, 7);
    Ok(())
}

#[tokio::test]
async fn numbers_in_conditions_and_deletes_without_an_end() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    client.put("a", "9").await.unwrap();
    let txn = Txn::new().if_number("a", Relation::Less, 50);
    let txn = txn.when("a", Relation::Greater, Target::Number(-1)).put("b", "").put("c", "");
    assert!(client.transaction(txn).await.unwrap().succeeded);
    assert_eq!(client.delete_from("c").await.unwrap().deleted, 1);
    let done = client.transaction(Txn::new().delete_from("b").get("a").get("b")).await.unwrap();
    assert!(done.entry(1).is_some() && done.entry(2).is_none());
    assert!(client.transaction(Txn::new().delete_everything()).await.unwrap().succeeded);
    assert_eq!(value(&client, "a").await, None);
}

#[tokio::test]
async fn a_view_reports_a_key_outside_its_range() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    client.put("a/1", "[1]").await.unwrap();
    let view = client.view("a/");
    view.ready().await.unwrap();
    assert_eq!(text(view.try_get("a/1").unwrap()).unwrap(), "[1]");
    assert_eq!(view.get_json("a/1").unwrap(), Some(vec![1]));
    let outside: Result<Option<KeyValue>, Error> = view.try_get("b");
    assert!(outside.is_err());
}

#[tokio::test]
async fn the_time_that_a_key_has_left() {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let store = client.store();
    let hours_left = async |key: &str| match store.ttl(key).await.unwrap().unwrap() {
        Ttl::Forever => None,
        Ttl::Left(time) => Some(time.as_secs().div_ceil(3_600)),
    };
    assert_eq!(store.ttl("a").await.unwrap(), None);
    assert!(!store.touch("a").await.unwrap());
    store.put("a", "1").await.unwrap();
    assert_eq!(hours_left("a").await, None);
    assert!(store.touch_with_ttl("a", HOUR / 2).await.unwrap() && store.touch("a").await.unwrap());
    assert_eq!(hours_left("a").await, Some(1));

    let time = HOUR * 3 / 2;
    let txn = Txn::new().touch_with_ttl("a", time).put_with_ttl("b", "1", time);
    assert!(store.transaction(txn.increment_with_ttl("c", 1, time)).await.unwrap().succeeded);
    assert_eq!(client.increment_with_ttl("d", 2, time).await.unwrap().number, 2);
    for key in ["a", "b", "c", "d"] {
        assert_eq!(hours_left(key).await, Some(2));
    }
}

#[tokio::test]
async fn a_pipeline_of_queues() -> Result<(), LockError> {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let orders = client.queue("orders").ttl(SOON).retry_delay(Duration::ZERO);
    let three = Txn::new().enqueue("orders", "1").enqueue(&orders, "2").enqueue(&orders, "3");
    assert!(client.transaction(three).await?.succeeded);
    orders.take().await?.give_back_untried().await?;
    orders.take().await?.fail("out of stock").await?;
    let first = orders.take().await?;
    assert_eq!((first.number(), first.attempts()), (1, 2));
    assert_eq!(first.last_error(), Some("out of stock"));
    let second: Taken = first.acknowledge_and_take().await?.unwrap();
    let hand_on = Txn::new().acknowledge(&second).enqueue_after("invoices", second.value(), HOUR);
    assert!(client.transaction(hand_on).await?.succeeded);
    assert_eq!(client.queue("invoices").counts().await?.delayed, 1);

    let refused = orders.take().await?.acknowledge_with(Txn::new().if_exists("none")).await;
    assert!(matches!(refused, Err(LockError::ConditionFailed)), "{refused:?}");
    assert_eq!(orders.count().await?, (1, 0));
    Ok(())
}

#[tokio::test]
async fn a_program_looks_into_queues() -> Result<(), Error> {
    let cluster = cluster();
    let client = connect(&cluster).await;
    let mails = client.queue("mails").ttl(SOON).max_attempts(1);
    let failed = mails.put("bad").await?;
    mails.take().await?.fail("no such user").await?;
    let later = mails.put_after("later", HOUR).await?;
    let QueueCounts { name, ready, taken, delayed, dead: _, ready_since_ms: _ } =
        mails.counts().await?;
    assert_eq!((name.as_str(), ready, taken, delayed), ("mails", 0, 0, 1));
    let names: Vec<String> = client.queues("mail").await?.into_iter().map(|it| it.name).collect();
    assert_eq!(names, ["mails", "mails/dead"]);

    let listed: Vec<QueueItem> = mails.items().await?;
    assert!(listed.len() == 1 && listed[0].state == ItemState::Delayed && listed[0].due_ms > 0);
    assert!(mails.cancel(later).await? && !mails.cancel(later).await?);

    let state = Some(ItemState::Ready);
    let asked = QueueItems { queue: "mails/dead".into(), state, after: 0, limit: 1, values: true };
    let QueueItem { number: _, state, attempts, due_ms: _, fence, lease, error, origin, value } =
        client.queue_items(asked).await?.remove(0);
    match state {
        ItemState::Ready => assert_eq!((attempts, fence, lease), (0, 0, 0)),
        ItemState::Taken | ItemState::Delayed | ItemState::Dead | ItemState::Removed => {
            panic!("{state:?}")
        }
    }
    assert_eq!((value, error.as_deref()), (Some(Bytes::from("bad")), Some("no such user")));
    assert_eq!(origin, Some(Origin { queue: "mails".into(), number: failed, attempts: 1 }));
    Ok(())
}

#[tokio::test]
async fn a_token_gets_more_rights_and_a_new_secret() -> Result<(), Error> {
    let cluster = cluster();
    let client = connect(&cluster).await;
    for (name, role) in [("monitor", Role::Monitor), ("backup", Role::Backup)] {
        client.create_token(name, Grant { role, prefixes: vec![] }, None).await?;
    }
    let reader = Grant { role: Role::Reader, prefixes: vec!["a/".into()] };
    let old = client.create_token("app", reader, None).await?;
    client.grant_to_token("app", Some(Role::Writer), vec!["b/".into()]).await?;
    let new: String = client.rotate_token("app", SOON, None).await?;
    assert_ne!(new, old);
    client.rotate_token_to("backup", [7; 32], Duration::ZERO, None).await?;
    let app = client.tokens().await?.tokens.into_iter().find(|it| it.name == "app").unwrap();
    assert_eq!(app.grant, Grant { role: Role::Writer, prefixes: vec!["a/".into(), "b/".into()] });
    let kind: Option<ResourceKind> = Resource::parse(b"a/").map(|resource| resource.kind());
    assert_eq!(kind, None);
    Ok(())
}
