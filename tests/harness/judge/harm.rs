//! Finds a lost write or a stale read while the run goes on.
//!
//! A cluster that has lost a write may never agree again, so a verdict at the end could only
//! report a timeout. This check needs nothing but the revisions in the answers.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_protocol::client::Outcome;
use quorate_sim::history::{Operation, has_written};

use crate::recorder::Recorder;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Two answers that cannot both be true.
#[derive(Clone, Debug)]
pub enum Harm {
    /// The second call wrote to a store that lacked the first answer's revision.
    Lost(Box<[Operation; 2]>),
    /// The second call began after the first had ended, and read an older revision.
    Stale(Box<[Operation; 2]>),
}

impl fmt::Display for Harm {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, both) = match self {
            Self::Lost(both) => ("lost: a write found the store without an earlier write", both),
            Self::Stale(both) => ("stale: a read did not see what was answered before it", both),
        };
        write!(out, "{text}\n  {:?}\n  {:?}", both[0], both[1])
    }
}

/// Checks the calls as they are recorded. Ends only if it finds harm.
pub async fn first_harm(recorder: &Recorder) -> Harm {
    let mut revisions = Revisions::default();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Err(harm) = revisions.check_new(&recorder.record().operations) {
            return harm;
        }
    }
}

/// What the checked calls have shown. A call is known by its place in the history.
#[derive(Default)]
struct Revisions {
    checked: usize,
    /// The call that wrote each revision.
    writers: BTreeMap<u64, usize>,
    /// Each revision that was the highest when it was answered, with its call. Oldest first.
    highest: Vec<(u64, usize)>,
}

impl Revisions {
    /// Checks the calls that were added to `history`, which is in the order of their ends.
    fn check_new(&mut self, history: &[Operation]) -> Result<(), Harm> {
        (self.checked..history.len()).try_for_each(|call| self.check(history, call))?;
        self.checked = history.len();
        Ok(())
    }

    fn check(&mut self, history: &[Operation], call: usize) -> Result<(), Harm> {
        let this = &history[call];
        let Some(Outcome::Done(success)) = &this.outcome else { return Ok(()) };
        let Some((revision, _)) = success.place() else { return Ok(()) };
        let with = |other: usize| Box::new([history[other].clone(), this.clone()]);
        let has_ended = |(_, other): &(u64, usize)| history[*other].ended < Some(this.invoked);
        let known = self.highest[..self.highest.partition_point(has_ended)].last().copied();
        if has_written(&this.op, success) {
            let missed = known.filter(|(known, _)| *known >= revision).map(|(_, other)| other);
            if let Some(other) = self.writers.insert(revision, call).or(missed) {
                return Err(Harm::Lost(with(other)));
            }
        } else if let Some((known, other)) = known
            && known > revision
            && !this.is_stale_read()
        {
            return Err(Harm::Stale(with(other)));
        }
        if self.highest.last().is_none_or(|(highest, _)| *highest < revision) {
            self.highest.push((revision, call));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_protocol::wire::client::{Op, Success};

    use super::*;
    use crate::ops::{get, put};

    fn call(invoked: u64, op: Op, success: Success) -> Operation {
        let outcome = Some(Outcome::Done(success));
        Operation { client: 1, invoked, ended: Some(invoked + 10), op, outcome }
    }

    fn write(invoked: u64, revision: u64) -> Operation {
        call(invoked, put("key", "value"), Success::Put { revision, index: 0, previous: None })
    }

    fn read(invoked: u64, revision: u64) -> Operation {
        call(invoked, get("key"), Success::Get { revision, index: 0, entry: None })
    }

    #[test]
    fn only_a_call_that_begins_after_an_answer_must_find_its_revision() {
        let after = |second| Revisions::default().check_new(&[write(0, 7), second]).err();
        for harmless in [write(10, 6), write(11, 8), read(10, 6), read(11, 7)] {
            assert!(after(harmless).is_none());
        }
        assert_matches!(after(write(11, 6)), Some(Harm::Lost(_)));
        assert_matches!(after(write(5, 7)), Some(Harm::Lost(_)));
        assert_matches!(after(read(11, 6)), Some(Harm::Stale(_)));
    }
}
