//! The Rust client meets Rust's habits: runtimes that end, `Drop`, loops and borrowed arguments.

use std::assert_matches;
use std::process::Command;
use std::time::Duration;

use futures_util::StreamExt;
use quorate_client::{Client, Error, ErrorCode, Expect, Grant, LockError, Role, Txn};
use quorate_harness::proxy::{Party, Way};
use quorate_harness::{Cluster, Setup};
use tokio::runtime::{Builder, Runtime};

use super::{TIMEOUT, secured};
use crate::quorate;

const HOUR: Duration = Duration::from_secs(3_600);

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn node() -> Cluster {
    let cluster = Cluster::start(quorate(), 1, "");
    runtime().block_on(cluster.leader());
    cluster
}

fn start(cluster: &Cluster) -> Client {
    Client::builder().endpoints(cluster.endpoints()).deadline(TIMEOUT).start().unwrap()
}

fn holders(cluster: &Cluster, name: &str) -> usize {
    pollster::block_on(start(cluster).lock(name).contenders()).unwrap().len()
}

#[test]
fn watches_views_and_locks_outlive_the_runtime_that_asked_for_them() {
    let cluster = node();
    let client = start(&cluster);
    let (mut watch, mut view, held) = runtime().block_on(async {
        let held = client.lock("a").ttl(HOUR).acquire().await.unwrap();
        (client.store().watch("k").await.unwrap(), client.view("k"), held)
    });
    let later = async {
        client.put("k", "1").await.unwrap();
        assert_eq!(watch.next().await.unwrap().events.len(), 1);
        view.ready().await.unwrap();
        while view.get("k").is_none() {
            view.changed().await;
        }
        client.lease_revoke(held.lease().number()).await.unwrap();
        held.lost().await;
    };
    runtime().block_on(async { tokio::time::timeout(TIMEOUT, later).await.unwrap() });
}

#[test]
fn a_client_that_has_stopped_with_its_runtime_invites_no_retry_and_ends_no_loop_silently() {
    let cluster = node();
    let (client, mut watch) = runtime().block_on(async {
        let client = cluster.client().await;
        let watch = client.store().watch("k").await.unwrap();
        (client, watch)
    });
    let errors = runtime().block_on(async {
        [
            client.put("k", "1").await.unwrap_err(),
            client.queue("jobs").take().await.unwrap_err(),
            client.election("boss").leaders().changed().await.unwrap_err(),
            StreamExt::next(&mut watch).await.unwrap().unwrap_err(),
        ]
    });
    for error in errors {
        assert!(!error.may_retry() && !error.may_resolve(), "{error}");
    }
}

/// The release may take two seconds, which a busy machine can exceed. So one of a few must succeed.
fn assert_is_freed(cluster: &Cluster, hold_and_end: impl Fn(&str)) {
    let is_freed = |name: &str| {
        hold_and_end(name);
        holders(cluster, name) == 0
    };
    assert!((0..5).any(|turn| is_freed(&format!("job{turn}"))));
}

#[test]
fn a_lock_is_freed_when_its_guard_is_dropped_before_with_or_after_its_runtime() {
    let cluster = node();
    let hold =
        async |name: &str| cluster.client().await.lock(name).ttl(HOUR).acquire().await.unwrap();
    assert_is_freed(&cluster, |name| runtime().block_on(async { drop(hold(name).await) }));
    assert_is_freed(&cluster, |name| {
        runtime().block_on(async {
            let held = hold(name).await;
            drop(tokio::spawn(held.run(async |_| std::future::pending::<()>().await)));
        });
    });
    assert_is_freed(&cluster, |name| {
        let held = runtime().block_on(hold(name));
        drop(held);
    });
}

#[test]
fn a_lock_is_freed_when_a_program_without_tokio_ends() {
    let cluster = node();
    assert_is_freed(&cluster, |name| {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--ignored", "--exact", "clients::rust_habits::child_that_holds_and_exits"]);
        child.env("QUORATE_ENDPOINTS", cluster.endpoint(1)).env("LOCK", name);
        assert_eq!(child.output().unwrap().status.code(), Some(7));
    });
}

#[test]
#[ignore = "the child process of another test"]
fn child_that_holds_and_exits() {
    let main = std::thread::Builder::new().name("main".to_owned()).spawn(|| {
        let client = quorate_client::Builder::from_env().deadline(TIMEOUT).start().unwrap();
        let lock = client.lock(std::env::var("LOCK").unwrap()).ttl(HOUR);
        drop(pollster::block_on(lock.acquire()).unwrap());
        // Unlike a return from the test, this gives the background thread no time.
        std::process::exit(7);
    });
    main.unwrap().join().unwrap();
}

#[tokio::test]
async fn a_loop_over_leaders_outlives_a_moment_without_one_and_reports_a_refusal() {
    let cluster = secured::start().await;
    let client = cluster.client().await;
    let election = client.election("boss").ttl(HOUR);
    let mut leaders = election.leaders();
    for name in ["ann".to_owned(), "bob".to_owned()] {
        assert_eq!(leaders.changed().await, Ok(None));
        let leading = election.campaign(&name).await.unwrap();
        assert_eq!(leaders.changed().await.unwrap().unwrap().value, name);
        leading.release().await.unwrap();
    }
    let grant = Grant { role: Role::Writer, prefixes: vec!["other/".into()] };
    let token = client.create_token("other", grant, None).await.unwrap();
    let builder = Client::builder().endpoints(cluster.endpoints()).ca(secured::ca(&cluster));
    let stranger = builder.token(token).deadline(TIMEOUT).start().unwrap();
    let error = stranger.election("boss").leaders().changed().await.unwrap_err();
    assert_matches!(error, Error::NotExecuted { code: ErrorCode::PermissionDenied, .. });
}

#[tokio::test]
async fn a_lease_that_is_lost_by_the_clock_refuses_writes_although_the_cluster_still_has_it() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let held = client.lock("a").ttl(Duration::from_secs(3)).acquire().await.unwrap();
    cluster.pause(1);
    held.lost().await;
    let key = String::from("claim");
    let refusal = held.lease().put_if(&key, Expect::Absent, &key).await.unwrap_err();
    assert_matches!(refusal, Error::NotExecuted { code: ErrorCode::NotFound, .. });
    let guarded = held.transaction(Txn::new().put(key.as_str(), key.as_str())).await;
    assert_matches!(guarded, Err(LockError::Lost(_)));
    cluster.resume(1);
}

#[tokio::test]
async fn waiting_for_a_lock_or_a_lease_never_ends_with_an_unknown_outcome() {
    let cluster = Setup::new(quorate(), 1).proxies(0).start();
    let client = cluster.client().await.with_deadline(Duration::from_millis(200));
    cluster.net().change(Way::new(Party::Node(1), Party::Clients), |rules| rules.clogged = true);
    let errors = [
        client.lock("a").acquire().await.unwrap_err(),
        client.election("a").campaign("me").await.unwrap_err(),
        client.lease().await.unwrap_err(),
    ];
    assert!(errors.iter().all(Error::may_retry), "{errors:?}");
}
