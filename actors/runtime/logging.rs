//! Helpers for the log: a limit on lines that repeat, and the trace of a request.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_protocol::types::{Entry, Payload};
use quorate_state::kv::Command;
use quorate_sync::Published;

/// The same line is logged again only after this time.
const EVERY: Duration = Duration::from_secs(60);
/// The most distinct lines that are logged within `EVERY`. This bounds the log and the memory.
const MOST: usize = 100;

/// The lines logged in the last minute. Threads share it without a lock.
#[derive(Debug, Default)]
pub struct Repeated(Published<BTreeMap<String, Instant>>);

impl Repeated {
    /// Whether to log a line now; if so, it counts as logged. The line must not contain details
    /// that change with each attempt, such as a client's port.
    pub fn is_due(&self, sentence: &str) -> bool {
        self.is_due_at(Instant::now(), sentence)
    }

    fn is_due_at(&self, now: Instant, sentence: &str) -> bool {
        let is_recent = |logged: &Instant| now.duration_since(*logged) < EVERY;
        let allows = |lines: &BTreeMap<String, Instant>| {
            !lines.get(sentence).is_some_and(is_recent)
                && lines.values().filter(|logged| is_recent(logged)).count() < MOST
        };
        // Only a line that is due pays for a copy of the table.
        allows(&self.0.get())
            && self.0.update(|lines| {
                let is_due = allows(lines);
                if is_due {
                    lines.retain(|_, logged| is_recent(logged));
                    lines.insert(sentence.to_owned(), now);
                }
                is_due
            })
    }
}

/// Whether a character controls a terminal, breaks the line or changes the direction of text.
#[must_use]
pub fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Formats a client's address, which the system may not know.
pub fn or_unknown(address: Option<impl ToString>) -> String {
    address.map_or("?".to_owned(), |address| address.to_string())
}

/// Logs a trace line for an entry that carries a client's write. The request can then be followed
/// through every node's log by its session and id.
pub(crate) fn trace(what: &str, entry: &Entry) {
    if log::log_enabled!(log::Level::Trace)
        && let Payload::Command(bytes) = &entry.payload
        && let Ok(Command::Write { session, id, .. }) = Command::decode(bytes)
    {
        log::trace!("request {session}:{id} {what} at index {}, term {}", entry.index, entry.term);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_that_take_turns_are_each_logged_once_a_minute() {
        let said = Repeated::default();
        quorate_sync::forbid_locks();
        let start = Instant::now();
        for now in [start, start + EVERY] {
            let due = ["a", "a", "b", "a", "b"].map(|sentence| said.is_due_at(now, sentence));
            assert_eq!(due, [true, false, true, false, false]);
        }
    }

    #[test]
    fn different_sentences_are_bounded_too() {
        let said = Repeated::default();
        let now = Instant::now();
        let due = (0..3 * MOST).filter(|number| said.is_due_at(now, &number.to_string()));
        assert_eq!(due.count(), MOST);
        assert!(said.is_due_at(now + EVERY, "later"));
    }
}
