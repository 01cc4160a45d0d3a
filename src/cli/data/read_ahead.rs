//! Reads records ahead on a separate thread, so that `import` can keep writing the records it has
//! while it waits for a slow pipe.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::records::{Each, Found, Record};

/// The most bytes of records that are read but not yet acknowledged. A single larger record is
/// allowed when the buffer is otherwise empty.
const MOST_BYTES: usize = 8 << 20;
/// How much must be free before a reader that waits is woken, so that it is not woken for each record.
const REFILL_BYTES: usize = MOST_BYTES / 4;
/// The size counted for each record in addition to its key and value.
const OVERHEAD_BYTES: usize = 256;

/// A record that counts against the buffer limit until it is dropped.
pub(super) struct BufferedRecord {
    /// The record.
    pub(super) record: Record,
    /// See [`Found::notes`].
    pub(super) notes: Vec<Record>,
    /// The offset in the input just after this record.
    pub(super) read: u64,
    /// See [`Found::etcd_revision`].
    pub(super) etcd_revision: u64,
    _room: OwnedSemaphorePermit,
}

/// Receives records in input order, up to and including the first error.
pub(super) type RecordReceiver = mpsc::UnboundedReceiver<Result<BufferedRecord, Failed>>;

/// Runs `for_each` on a thread. It exits at the end of the input, or when the receiver is dropped.
///
/// # Panics
/// Outside of a runtime, or when no thread can be started.
pub(super) fn read(
    for_each: impl FnOnce(Each<'_>) -> Result<u64, Failed> + Send + 'static,
) -> RecordReceiver {
    let (sender, incoming) = mpsc::unbounded_channel();
    let room = Arc::new(Semaphore::new(MOST_BYTES));
    let runtime = Handle::current();
    let reading = move || {
        let ended = for_each(&mut |Found { record, notes, read, etcd_revision }| {
            let size = |it: &Record| it.key.len() + it.value.len() + OVERHEAD_BYTES;
            let bytes = size(&record) + notes.iter().map(size).sum::<usize>();
            let _room = take(&room, &runtime, bytes.min(MOST_BYTES));
            let sent =
                sender.send(Ok(BufferedRecord { record, notes, read, etcd_revision, _room }));
            sent.map_err(|_| Failed::silent(exit::INTERNAL))
        });
        if let Err(failed) = ended {
            let _ = sender.send(Err(failed));
        }
    };
    std::thread::Builder::new().name("records".into()).spawn(reading).expect("a thread can start");
    incoming
}

/// Reserves buffer space, blocking until enough is free.
fn take(room: &Arc<Semaphore>, runtime: &Handle, bytes: usize) -> OwnedSemaphorePermit {
    let permits = |bytes: usize| u32::try_from(bytes).expect("bounded by the buffer limit");
    loop {
        if let Ok(taken) = Arc::clone(room).try_acquire_many_owned(permits(bytes)) {
            return taken;
        }
        drop(runtime.block_on(room.acquire_many(permits(bytes.max(REFILL_BYTES)))));
    }
}
