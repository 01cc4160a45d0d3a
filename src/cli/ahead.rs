//! Reads records on a thread of its own, a little ahead of who writes them: a pipe may be slow, and
//! what has come is to be written meanwhile.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::output::Failed;
use super::records::{Record, Records};

/// The most bytes of records that are held at a time, read ahead or written and not answered; a
/// single longer one may be held alone.
const MOST_BYTES: usize = 8 << 20;
/// What a record is counted with beside its key and value.
const OVERHEAD_BYTES: usize = 256;

/// A record, which counts as held until this is dropped.
pub(super) struct BufferedRecord {
    /// The record.
    pub(super) record: Record,
    /// How many bytes of the source had been read behind it.
    pub(super) read: u64,
    _room: OwnedSemaphorePermit,
}

/// Records in their order, up to the first one that is wrong.
pub(super) type RecordReceiver = mpsc::UnboundedReceiver<Result<BufferedRecord, Failed>>;

/// Begins to read. The thread ends with the records, or when nobody takes them any more.
///
/// # Panics
/// Outside of a runtime, or when no thread can be started.
pub(super) fn read(mut records: Records) -> RecordReceiver {
    let (sender, incoming) = mpsc::unbounded_channel();
    let room = Arc::new(Semaphore::new(MOST_BYTES));
    let runtime = Handle::current();
    let reading = move || {
        while let Some(record) = records.next() {
            let held = record.map(|record| {
                let bytes = record.key.len() + record.value.len() + OVERHEAD_BYTES;
                let read = records.read;
                BufferedRecord { record, read, _room: take(&room, &runtime, bytes.min(MOST_BYTES)) }
            });
            let wrong = held.is_err();
            if sender.send(held).is_err() || wrong {
                break;
            }
        }
    };
    std::thread::Builder::new().name("records".into()).spawn(reading).expect("a thread can start");
    incoming
}

/// Waits until there is room.
fn take(room: &Arc<Semaphore>, runtime: &Handle, bytes: usize) -> OwnedSemaphorePermit {
    let bytes = u32::try_from(bytes).expect("less than is ever held");
    let at_once = Arc::clone(room).try_acquire_many_owned(bytes);
    at_once.unwrap_or_else(|_| {
        let later = runtime.block_on(Arc::clone(room).acquire_many_owned(bytes));
        later.expect("it is never closed")
    })
}
