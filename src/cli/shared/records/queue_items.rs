//! Joins the keys of a queue's item, so that an import writes them at once and no worker sees a part.

use bytes::Bytes;
use quorate_protocol::wire::client::{QueueKey, QueuePart};

use super::{Each, Found, Record};
use crate::cli::shared::output::Failed;
use crate::cli::shared::wall_clock::now_ms;

/// Whether a record is a delay as 0.8.0 stored it: a claim that nobody renews.
pub(super) fn is_delay(record: &Record) -> bool {
    record.value == "delayed" && part_of(&record.key) == Some(QueuePart::Claim)
}

/// Whether a key holds an item's value.
pub(crate) fn is_item(key: &[u8]) -> bool {
    matches!(part_of(key), Some(QueuePart::Item | QueuePart::Delayed(_)))
}

fn part_of(key: &[u8]) -> Option<QueuePart> {
    QueueKey::parse(key).map(|key| key.part)
}

/// The latest item, while more of its keys may follow. They sort right after it.
#[derive(Default)]
pub(super) struct HeldItem(Option<Found>);

impl HeldItem {
    pub(super) fn pass(&mut self, next: Found, each: Each<'_>) -> Result<(), Failed> {
        if let Some(item) = &mut self.0
            && let Some(own) = QueueKey::parse(&item.record.key)
            && let Some(key) = QueueKey::parse(&next.record.key)
            && (own.queue, own.number) == (key.queue, key.number)
            && !is_item(&next.record.key)
        {
            match is_delay(&next.record) {
                true => item.record.key = delayed(key, &next.record),
                false => item.notes.push(next.record),
            }
            return Ok(());
        }
        self.flush(each)?;
        if is_item(&next.record.key) {
            self.0 = Some(next);
            return Ok(());
        }
        // Without its item, a delay means nothing.
        if is_delay(&next.record) { Ok(()) } else { each(next) }
    }

    pub(super) fn flush(&mut self, each: Each<'_>) -> Result<(), Failed> {
        self.0.take().map_or(Ok(()), each)
    }
}

/// The key of an item that is due when `delay` ends.
fn delayed(key: QueueKey<'_>, delay: &Record) -> Bytes {
    let due_ms = now_ms().saturating_add(delay.expiry.left_ms().unwrap_or(0));
    QueueKey { part: QueuePart::Delayed(due_ms), ..key }.to_bytes()
}
