//! Helpers for tests that use the harness's gRPC client.

pub(crate) use quorate_harness::grpc::*;
use quorate_harness::wait_for;
use tokio::time::timeout;

pub(super) fn code<T>(result: Result<T, Status>) -> u32 {
    result.err().map_or(0, |(code, _)| code)
}

pub(crate) async fn until(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let waiting = wait_for(what, TIMEOUT, async || is_done().await.then_some(()));
    timeout(TIMEOUT, waiting).await.expect(what);
}
