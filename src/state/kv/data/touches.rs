//! Remembers which places and queues have changed lately, so that a write costs nothing for the
//! waits that it does not concern. The history cannot serve for this, because a store may keep none.

use imbl::OrdMap;

use super::places::{NameHash, Place};

/// How many touches are remembered. A reader that has missed more looks at all its waits.
const KEPT: usize = 2_048;

/// A change that may concern a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Touch {
    /// A place was overwritten or removed.
    Place(Place),
    /// A key of a queue was written or removed.
    Queue(NameHash),
}

/// The latest touches, by their numbers. They are neither stored nor hashed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Touches {
    /// The touch with the number `count`. Repeating it only raises that number, which is cheap.
    newest: Option<Touch>,
    count: u64,
    earlier: OrdMap<u64, Touch>,
    /// The number of the newest touch that is no longer remembered.
    forgotten: u64,
}

impl Touches {
    pub(super) fn note(&mut self, touch: Touch) {
        if let Some(before) = self.newest.replace(touch).filter(|before| *before != touch) {
            self.earlier.insert(self.count, before);
        }
        self.count += 1;
        if self.earlier.len() > KEPT
            && let Some((oldest, _)) = self.earlier.get_min().copied()
        {
            self.earlier.remove(&oldest);
            self.forgotten = oldest;
        }
    }

    /// How many touches there have been since the state was loaded.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// The touches since [`Self::count`] was `seen`; `None` if some are forgotten.
    pub(crate) fn since(&self, seen: u64) -> Option<impl Iterator<Item = Touch>> {
        let newest = self.newest.filter(|_| seen < self.count);
        let all = || self.earlier.range(seen + 1..).map(|(_, touch)| *touch).chain(newest);
        (self.forgotten..=self.count).contains(&seen).then(all)
    }
}
