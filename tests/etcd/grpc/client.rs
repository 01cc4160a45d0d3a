//! Helpers for tests that use the harness's gRPC client.

use std::time::Duration;

pub(crate) use quorate_harness::grpc::*;
use tokio::time::{sleep, timeout};

pub(super) fn code<T>(result: Result<T, Status>) -> u32 {
    result.err().map_or(0, |(code, _)| code)
}

pub(crate) async fn until(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_done().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect(what);
}
