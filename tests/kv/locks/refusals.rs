//! Calls of the Rust client that would break a promise are refused, and write nothing.

use quorate_client::{KeyRange, Lost};

use super::*;

fn is_bad<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::NotExecuted { code: ErrorCode::BadRequest, .. }))
}

fn put(key: &'static str) -> Op {
    Op::Put(Put { key: key.into(), ..Put::default() })
}

#[tokio::test]
async fn an_empty_prefix_or_bound_deletes_nothing() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let _ = client.transaction(Txn::new().put("a", "").put("m", "").put("z", "")).await.unwrap();
    for keys in [KeyRange::prefix(""), KeyRange::between("m", ""), KeyRange::between("", "m")] {
        assert!(is_bad(&client.store().delete_all(keys.clone()).await));
        let nested = Txn::new().delete("a").otherwise().transaction(Txn::new().delete_range(keys));
        let error = client.transaction(nested).await.unwrap_err();
        assert!(error.to_string().contains("delete_everything"), "{error}");
    }
    assert!(is_bad(&client.delete_from("").await));
    assert_eq!(client.delete_from("m").await.unwrap().deleted, 2);
    assert_eq!(client.delete_everything().await.unwrap().deleted, 1);
}

#[tokio::test]
async fn a_lease_or_a_time_to_live_of_zero_writes_no_permanent_key() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    assert!(is_bad(&client.put_on(0, "k", "v").await));
    assert!(is_bad(&client.transaction(Txn::new().put_on(0, "k", "v")).await));
    assert!(is_bad(&client.store().put_with_ttl("k", "v", Duration::ZERO).await));
    assert!(is_bad(&client.store().increment_with_ttl("k", 1, Duration::ZERO).await));
    assert!(is_bad(&client.lock("k").slots(0).acquire().await));
    assert_eq!(client.range(KeyRange::all()).await.unwrap().count, 0);
}

#[tokio::test]
async fn a_view_calls_a_key_absent_only_if_it_knows() {
    let cluster = cluster(1);
    let view = cluster.client().await.view("a/");
    assert_matches!(view.try_get("a/1"), Err(Error::Unreachable { .. }));
    view.ready().await.unwrap();
    assert_eq!(view.try_get("a/1"), Ok(None));
    assert!(is_bad(&view.try_get("a")) && is_bad(&view.try_get("a0")));
}

#[tokio::test]
async fn a_lock_is_refused_while_it_is_held_with_another_number_of_slots() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    for (first, second) in [(1, 2), (2, 1), (2, 3)] {
        let held = client.lock("job").slots(first).acquire().await.unwrap();
        held.announce("renamed").await.unwrap();
        let other = client.lock("job").slots(second);
        assert!(is_bad(&other.acquire().await) && is_bad(&other.try_acquire().await));
        assert_eq!(other.contenders().await.unwrap()[0].value, "renamed");
        held.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_block_writes_nothing_after_its_lock_is_lost_but_other_tasks_do() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let held = client.lock("job").ttl(MEDIUM).acquire().await.unwrap();
    let mut sent = None;
    let ran = held.run(async |_| {
        // No renewal runs meanwhile, as in a paused process.
        std::thread::sleep(MEDIUM);
        let shared = client.clone();
        let spawned = tokio::spawn(async move { shared.put("spawned", "").await });
        sent = Some((client.submit(put("late"), None), client.submit(Op::Ping, None), spawned));
    });
    assert_matches!(ran.await, Err(Lost { .. }));
    let (late, read, spawned) = sent.unwrap();
    assert_matches!(late.await, Err(Error::NotExecuted { code: ErrorCode::NotFound, .. }));
    read.await.unwrap();
    spawned.await.unwrap().unwrap();
    assert_eq!(client.get("late").await.unwrap().entry, None);
}

#[tokio::test]
async fn a_write_that_a_finished_block_did_not_await_is_executed() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let sent = client.lock("job").run(async |_| Some(client.submit(put("k"), None))).await;
    sent.unwrap().unwrap().await.unwrap();
}
