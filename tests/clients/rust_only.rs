//! Behaviour of the Rust client that the shared scenarios cannot express.

use std::any::Any;
use std::assert_matches;
use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_client::{Builder, Client, Error, ErrorCode, LockError, Txn};
use quorate_harness::raw::http;
use quorate_harness::{Cluster, free_addresses, wait_for, wait_until};

use super::{QUICK, TIMEOUT, secured};
use crate::quorate;

fn node() -> Cluster {
    Cluster::start(quorate(), 1, QUICK)
}

fn secure_builder(cluster: &Cluster) -> Builder {
    let builder = Client::builder().endpoints(cluster.endpoints()).ca(secured::ca(cluster));
    builder.token_file(secured::token_file(cluster))
}

#[tokio::test]
async fn no_write_is_doubled_if_the_old_token_is_revoked_at_once() {
    let cluster = secured::start().await;
    let client = secure_builder(&cluster).connect().await.unwrap();
    let store = client.store();
    let next = Cell::new(0);
    let is_done = Cell::new(false);
    let writers = join_all((0..32).map(async |_| {
        while !is_done.get() {
            match store.increment(format!("k/{}", next.replace(next.get() + 1)), 1).await {
                Ok(sum) => assert_eq!(sum, 1),
                Err(error) => assert!(!error.is_certain(), "{error}"),
            }
        }
    }));
    let operator = async {
        for names in ["first", "second", "third", "fourth"].windows(2) {
            secured::issue_token(&cluster, names[1]).await;
            secured::revoke_token(&cluster, names[0]).await;
            store.get("k/0").await.unwrap();
        }
        is_done.set(true);
    };
    tokio::join!(writers, operator);
    assert!(store.scan("k/").all().await.unwrap().iter().all(|entry| entry.value == "1"));
}

#[tokio::test]
async fn an_emptied_token_file_keeps_the_token_and_a_revoked_one_is_reported() {
    let cluster = secured::start().await;
    let client = secure_builder(&cluster).connect().await.unwrap();
    let with_newline = std::fs::read_to_string(secured::token_file(&cluster)).unwrap();
    assert!(!format!("{client:?}").contains(with_newline.trim()));
    secure_builder(&cluster).token(with_newline).connect().await.unwrap();
    std::fs::write(secured::token_file(&cluster), "").unwrap();
    client.store().watch("a").await.unwrap();
    secured::revoke_token(&cluster, "first").await;
    let error = client.get("a").await.unwrap_err();
    assert_matches!(error, Error::NotExecuted { code: ErrorCode::Unauthenticated, .. });
    secured::issue_token(&cluster, "second").await;
    client.get("a").await.unwrap();
}

/// This test has no async runtime, so the errors must come before any address is dialled.
#[test]
fn unusable_settings_are_refused_at_once() {
    let refusal = |builder: Builder| builder.start().unwrap_err().to_string();
    for endpoint in ["::1:7101", "localhost", ":7101", "localhost:71010"] {
        assert!(refusal(Client::builder().endpoint(endpoint)).contains("HOST:PORT"), "{endpoint}");
    }
    let builder = || Client::builder().endpoints(free_addresses(1));
    let file = tempfile::NamedTempFile::new().unwrap();
    assert!(refusal(builder().token_file(file.path())).contains("it is empty"));
    let token = format!("qt_{}", "ab".repeat(32));
    assert!(!format!("{:?}", builder().token_file(&token)).contains(&token));
    assert!(!refusal(builder().token_file(&token)).contains(&token));
}

#[tokio::test]
async fn work_that_blocks_beyond_its_lease_reports_the_loss() {
    let cluster = node();
    let lock = cluster.client().await.lock("a").ttl(Duration::from_secs(2));
    let done = lock.run(async |held| wait_until("the lease's end", || held.is_lost())).await;
    assert_matches!(done, Err(LockError::Lost(_)));
}

#[tokio::test]
async fn an_item_stays_queued_if_the_lock_for_its_result_is_lost() {
    let cluster = node();
    let client = cluster.client().await;
    let queue = client.queue("jobs");
    queue.put("job").await.unwrap();
    let count = || Txn::new().increment("done", 1);
    let lock = client.lock("a");
    let stale = lock.run(async |held| held.guard(count())).await.unwrap();
    assert!(!queue.take().await.unwrap().acknowledge_if(stale).await.unwrap().succeeded);
    let done = lock.run_fallible(async |held| {
        queue.take().await?.acknowledge_if(held.guard(count()).otherwise().get("done")).await
    });
    assert!(done.await.unwrap().nested().unwrap().succeeded);
    assert_eq!(queue.count().await.unwrap(), (0, 0));
    assert_eq!(client.store().increment("done", 0).await.unwrap(), 1);
}

#[tokio::test]
async fn a_forgotten_write_ends_a_loop_that_resolves_it() {
    let cluster = node();
    let unknown = Error::Unknown { session: 7, id: 1, reason: "no answer".to_owned() };
    assert!(unknown.may_resolve());
    let error = cluster.client().await.resolve(&unknown).await.unwrap_err();
    assert!(!error.is_certain() && !error.may_resolve() && !error.may_retry(), "{error}");
}

#[tokio::test]
async fn a_refused_put_leaves_no_lease_and_a_scan_reads_only_what_is_asked_for() {
    let cluster = node();
    let client = cluster.client().await;
    let store = client.store();
    store.put_with_ttl("", "x", Duration::from_secs(3_600)).await.unwrap_err();
    store.put("a", "x").await.unwrap();
    assert_eq!(client.leases().await.unwrap(), []);
    assert_eq!(store.scan("a").limit(0).keys_only().all().await.unwrap(), []);
    assert_eq!(store.scan("a").keys_only().limit(1).next().await.unwrap().unwrap().value, "");
}

#[tokio::test]
async fn the_release_reports_a_loss_that_the_work_did_not_notice() {
    let cluster = node();
    let held = cluster.client().await.lock("a").ttl(TIMEOUT).acquire().await.unwrap();
    // The command blocks this thread, so the lock's watch cannot report the loss first.
    let delete = |key| cluster.quorate(&["del", key]).success();
    let key = String::from_utf8(held.key().to_vec()).unwrap();
    assert!(held.run(async |_| delete(&key)).await.is_err());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_lease_is_renewed_while_its_connection_is_clogged() {
    use quorate_harness::proxy::{Party, Way};
    let cluster = quorate_harness::Setup::new(quorate(), 1).proxies(0).start();
    cluster.leader().await;
    let builder = Client::builder().endpoints(cluster.endpoints()).deadline(TIMEOUT);
    let client = builder.silence(TIMEOUT).connect().await.unwrap();
    let lease = client.lease_of(Duration::from_secs(15)).await.unwrap();
    assert!(cluster.net().silence_one(Way::new(Party::Clients, Party::Node(1)), 0, true, false));
    lease.during(tokio::time::sleep(lease.ttl())).await.unwrap();
}

/// The command has a logger and no subscriber, and `tracing` is built with its feature `log`.
#[test]
fn a_program_that_only_logs_sees_no_spans() {
    let put = node().quorate(&["--verbose", "--timeout-ms", "30000", "put", "a", "1"]);
    let said = &put.err;
    assert_eq!(put.code, Some(0), "{said}");
    assert!(said.contains("quorate_client") && !said.contains("quorate.call"), "{said}");
}

#[tokio::test]
async fn whatever_a_program_drops_ends_at_the_node_while_its_client_goes_on() {
    const HOUR: Duration = Duration::from_secs(3_600);
    let cluster = node();
    let client = cluster.client().await;
    let store = client.store();
    let _kept = store.watch("kept").await.unwrap();
    let at_node = async || {
        let (_, metrics) = http(cluster.endpoint(1), "GET /metrics", b"").unwrap();
        let mut lines = metrics.lines();
        let watches = lines.find_map(|it| it.strip_prefix("etcd_debugging_mvcc_watcher_total "));
        (watches.unwrap().parse::<f64>().unwrap(), client.leases().await.unwrap().len())
    };
    let until = async |what, is_idle| {
        let is_reached = async || ((at_node().await == (1.0, 0)) == is_idle).then_some(());
        wait_for(what, TIMEOUT, is_reached).await;
    };
    let ends = async |what, handle: Box<dyn Any>| {
        until(what, false).await;
        drop(handle);
        until(what, true).await;
    };
    until("one watch", true).await;
    ends("watch", Box::new(store.watch("a").await.unwrap())).await;
    ends("following", Box::new(store.follow("a").await.unwrap())).await;
    ends("view", Box::new(client.view("a"))).await;
    ends("lease", Box::new(client.lease_of(HOUR).await.unwrap())).await;
    ends("registration", Box::new(client.register("a", "", HOUR).await.unwrap())).await;
    ends("lock", Box::new(client.lock("a").ttl(HOUR).acquire().await.unwrap())).await;
}
