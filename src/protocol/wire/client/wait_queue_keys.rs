//! The keys and values of wait queues: places in locks and elections, and claims on queue items.

/// The number of hexadecimal digits in the `PLACE` part of a key.
const PLACE_DIGITS: usize = 16;

/// The number of decimal digits in the `ITEM` part of a key.
const ITEM_DIGITS: usize = 19;

/// Precedes the number of slots and a closing bracket at the end of a value.
const SLOTS_MARK: &str = " [quorate-slots=";

/// Whether a key is `lock/NAME/PLACE`, `election/NAME/PLACE` or `queue/NAME/ITEM/taker`, exactly
/// as the clients write them. All other keys under these prefixes are ordinary keys.
#[must_use]
pub fn is_wait_queue_key(key: &[u8]) -> bool {
    if let Some(rest) = key.strip_prefix(b"lock/").or_else(|| key.strip_prefix(b"election/")) {
        return ends_in_number(
            rest,
            PLACE_DIGITS,
            |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        );
    }
    let item = key.strip_prefix(b"queue/").and_then(|rest| rest.strip_suffix(b"/taker"));
    item.is_some_and(|item| ends_in_number(item, ITEM_DIGITS, u8::is_ascii_digit))
}

/// The value to store for a contender. A name that looks like a semaphore's is marked too.
#[must_use]
pub fn with_slots(key: &[u8], name: &[u8], slots: usize) -> Vec<u8> {
    if slots == 1 && name_and_slots(key, name).0 == name {
        return name.to_vec();
    }
    [name, format!("{SLOTS_MARK}{slots}]").as_bytes()].concat()
}

/// The reverse of [`with_slots`]. Only locks have slots.
#[must_use]
pub fn name_and_slots<'a>(key: &[u8], value: &'a [u8]) -> (&'a [u8], usize) {
    let split = || {
        let marked = value.strip_suffix(b"]").filter(|_| key.starts_with(b"lock/"))?;
        let (start, digits) = marked.split_at(marked.iter().rposition(|byte| *byte == b'=')? + 1);
        Some((
            start.strip_suffix(SLOTS_MARK.as_bytes())?,
            str::from_utf8(digits).ok()?.parse().ok()?,
        ))
    };
    split().unwrap_or((value, 1))
}

/// Whether the text ends in a slash followed by exactly `digits` digits.
fn ends_in_number(text: &[u8], digits: usize, is_digit: fn(&u8) -> bool) -> bool {
    let end = text.len().checked_sub(digits + 1).and_then(|start| text.get(start..));
    matches!(end, Some([b'/', number @ ..]) if number.iter().all(is_digit))
}
