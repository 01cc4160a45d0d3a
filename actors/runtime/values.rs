//! Reads values from files on other threads, so that a slow disk holds up only those who need them.

use std::sync::Arc;

use quorate_core::kv::{LargeValues, Loan};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::tasks;

/// The most reads that one thread has under way. More would take the pool from its other long work.
const READS: usize = 8;

thread_local! {
    static TURNS: Arc<Semaphore> = Arc::new(Semaphore::new(READS));
}

/// Brings values into memory for as long as the result is held. Without any, it returns at once.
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
