//! Reads a state's current values into memory, on several threads.

use std::panic::resume_unwind;
use std::thread;

use quorate_protocol::store::StoreError;
use quorate_state::kv::LargeValues;
use quorate_sync::Mutex;

use super::file::MOST_OPEN;

/// How much a thread reads in one go. That is about one file, so that the kernel can read ahead.
const RUN_BYTES: usize = 16 << 20;

/// Uses at most this many threads, including the calling one.
pub(crate) fn load(values: LargeValues, threads: usize) -> Result<(), StoreError> {
    let runs = values.by_place().split(RUN_BYTES);
    let threads = threads.min(runs.len()).min(MOST_OPEN);
    let runs = Mutex::new(runs);
    let work = || {
        let mut own = std::iter::from_fn(|| runs.lock().pop());
        own.try_for_each(|mut run| run.load_some(|| true).map(drop))
    };
    thread::scope(|scope| {
        let others = (1..threads).flat_map(|_| thread::Builder::new().spawn_scoped(scope, work));
        let others: Vec<_> = others.collect();
        work()?;
        others.into_iter().try_for_each(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}
