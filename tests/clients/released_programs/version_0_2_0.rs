//! A program written against version 0.2.0, with the types and functions that are new in it. Do not
//! change it: what fails to compile or to run here breaks programs that people have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use quorate_client::{
    Bytes, Client, Contender, Election, Error, Expect, Following, Grant, Held, KeyRange, KeyValue,
    LEASE_TTL, Leaders, Lease, LeaseInfo, Lock, LockError, Lost, Mode, Queue, Resolved, Resume,
    Role, Scan, Security, Store, Taken, Token, Tokens, Txn, View, Watch, Watched, expired,
};

use super::{SOON, cluster, connect, text};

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
    assert!(scan.revision() > first && !scan.is_torn());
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
    assert_eq!(leaders.next().await.unwrap().value, "second");
    assert_eq!(election.leader().await.unwrap().unwrap().value, "second");
    assert_eq!(election.candidates().await.unwrap().len(), 1);
    let queue: Queue = client.queue("mail").ttl(SOON);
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
    let (Role::Reader | Role::Writer | Role::Operator | Role::Admin) = role;
    assert!(mode == Mode::Require && name == "root" && prefixes.is_empty() && ends_at == 0);
    let builder = Client::builder().endpoints(cluster.endpoints()).ca("missing.pem");
    assert!(builder.certificate("missing.pem", "missing.key").start().is_err());
}
