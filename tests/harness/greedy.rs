//! Clients that all take as much of a node's memory as they can.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use quorate_etcd::messages::{
    AuthUserAddRequest, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
    WatchResponse,
};

use crate::grpc::{Call, Grpc, RANGE, Status, WATCH};

/// Whether etcd's API has refused a write for lack of space.
#[must_use]
pub fn is_no_space(status: &Status) -> bool {
    status.1.contains("database space exceeded")
}

/// A watch of the prefix `k/`, with previous entries.
#[must_use]
pub fn watch_from(node: &Grpc, start_revision: i64) -> Call {
    let create = WatchCreateRequest {
        key: "k/".into(),
        range_end: "k0".into(),
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    node.start(WATCH, &WatchRequest { create_request: Some(create), ..Default::default() })
}

/// What the writers have achieved.
#[derive(Debug, Default)]
pub struct Tally {
    sent: Cell<u64>,
    /// The bytes of the values that were written.
    pub written: Cell<u64>,
    /// How many puts were refused at the quota.
    pub refused: Cell<u64>,
}

/// Runs writers, watchers, listers and password hashes at each address for this long. The values have
/// up to `value_bytes`. Every second put makes a new key under `k/`, and the others overwrite.
pub async fn beset(addresses: &[String], value_bytes: u64, time: Duration, tally: &Tally) {
    let end = Instant::now() + time;
    let loads = addresses.iter().map(async |address| {
        tokio::join!(
            write(address, value_bytes, tally),
            read(address),
            never_read(address),
            hash_passwords(address)
        )
    });
    drop(tokio::time::timeout_at(end.into(), join_all(loads)).await);
}

async fn write(address: &str, value_bytes: u64, tally: &Tally) {
    let node = Grpc::at(address).await;
    let puts = stream::repeat(()).for_each_concurrent(100, async |()| {
        let number = tally.sent.replace(tally.sent.get() + 1);
        let key = if number.is_multiple_of(2) { number } else { number % 16 };
        let bytes = number.wrapping_mul(7_919) % value_bytes;
        match node.put(&format!("k/{key}"), usize::try_from(bytes).unwrap_or(0)).await {
            Ok(_) => tally.written.update(|sum| sum + bytes),
            Err(status) if is_no_space(&status) => tally.refused.update(|count| count + 1),
            Err(_) => {}
        }
    });
    puts.await;
}

fn everything() -> RangeRequest {
    RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() }
}

async fn read(address: &str) {
    let node = Grpc::at(address).await;
    let watches = (0..4).map(async |_| {
        let mut watch = watch_from(&node, 0);
        while watch.next::<WatchResponse>().await.is_ok_and(|response| !response.canceled) {}
    });
    let lists = async {
        loop {
            drop(node.start(RANGE, &everything()).only::<RangeResponse>().await);
        }
    };
    tokio::join!(join_all(watches), lists);
}

/// Starts watches and range reads that it never reads, at intervals, so they hold different values.
async fn never_read(address: &str) {
    let mut unread = Vec::new();
    let mut turns = tokio::time::interval(Duration::from_millis(250));
    for _ in 0..40 {
        turns.tick().await;
        let node = Grpc::at(address).await;
        unread.extend((0..10).map(|_| watch_from(&node, 0)));
        unread.push(node.start(RANGE, &everything()));
    }
    std::future::pending::<()>().await;
}

async fn hash_passwords(address: &str) {
    let node = Grpc::at(address).await;
    let user = AuthUserAddRequest { name: "u".into(), password: "p".into(), ..Default::default() };
    let mut turns = tokio::time::interval(Duration::from_millis(500));
    loop {
        turns.tick().await;
        let add = |_| node.start("/etcdserverpb.Auth/UserAdd", &user).only::<()>();
        join_all((0..3).map(add)).await;
    }
}
