//! Reads values from files on other threads, so that a slow disk delays only the requests that need
//! those values.

use std::sync::Arc;

use quorate_state::kv::{LargeValues, Loan};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::tasks;

/// The most reads that one thread has in progress. More would crowd out the pool's other long work.
const READS: usize = 8;

thread_local! {
    static TURNS: Arc<Semaphore> = Arc::new(Semaphore::new(READS));
}

/// Loads values into memory, where they stay while the result is held. Returns at once if there are
/// no values.
pub async fn load(values: Option<LargeValues>) -> Loan {
    match values {
        // Boxed, because it is rare, and would enlarge the future of every call.
        Some(values) => Box::pin(read(values)).await,
        None => Loan::default(),
    }
}

/// Waits until this thread may start other work in the pool that reads values.
pub async fn turn() -> Option<OwnedSemaphorePermit> {
    TURNS.with(Arc::clone).acquire_owned().await.ok()
}

async fn read(values: LargeValues) -> Loan {
    let turn = turn().await;
    let reading = tasks::spawn_blocking(move || {
        let _held = turn;
        values.lend()
    });
    // It fails only if the node stops.
    reading.await.unwrap_or_default()
}
