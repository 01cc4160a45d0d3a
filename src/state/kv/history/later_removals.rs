//! Finds the keys that a range has lost since a revision.
//!
//! The index lists a range's removals by key, the earlier ones too, and a queue leaves many of those.
//! The chunks list the later ones by time, those of other ranges too. Either can be far longer than
//! the other. So a read begins with the index, and changes over once it has passed more earlier
//! removals than the chunks would cost.

use quorate_protocol::wire::client::EventKind;

use super::index::{Removal, directed};
use super::{CHUNK, Chunk, History};
use crate::kv::read_budget::Allowance;

impl History {
    /// Like [`Self::removals`], but it may leave out those up to `revision`.
    pub(in crate::kv) fn removals_since<'a>(
        &'a self,
        revision: u64,
        (start, end): (&'a [u8], Option<&'a [u8]>),
        reverse: bool,
        allowance: &'a Allowance,
    ) -> impl Iterator<Item = Removal<'a>> {
        let mut removals = self.removals(start, end, reverse);
        let mut passed = 0_usize;
        std::iter::from_fn(move || {
            let next = removals.next()?;
            if next.1 > revision {
                return Some(next);
            }
            passed += 1;
            if passed >= CHUNK
                && passed.is_power_of_two()
                && let Some(mut later) = self.removals_in_chunks(revision, passed, allowance)
            {
                let is_ahead = |it: &Removal<'a>| if reverse { *it < next } else { *it > next };
                let is_inside = |key: &[u8]| key >= start && end.is_none_or(|end| key < end);
                later.retain(|it| is_ahead(it) && is_inside(it.0));
                later.sort_unstable();
                removals = directed(later.into_iter(), reverse);
            }
            Some(next)
        })
    }

    /// All removals after `revision`, unless finding them takes more than `most` steps.
    fn removals_in_chunks(
        &self,
        revision: u64,
        most: usize,
        allowance: &Allowance,
    ) -> Option<Vec<Removal<'_>>> {
        let mut steps = 0;
        let mut chunks: Vec<&Chunk> = Vec::new();
        for chunk in self.chunks.iter().rev() {
            if chunk.last_revision <= revision {
                self.require(chunk.matches_last_change());
                break;
            }
            steps += if chunk.has_removals { chunk.changes.len() } else { 1 };
            if steps > most {
                return None;
            }
            chunks.extend(chunk.has_removals.then_some(&**chunk));
        }
        allowance.spend(steps as u64);
        let changes = chunks.into_iter().flat_map(|chunk| &chunk.changes);
        let later = changes.filter(|it| self.check(it) && it.revision > revision);
        let removals = later.filter(|it| it.kind == EventKind::Delete && !it.is_doubted);
        Some(removals.map(|it| (&it.key, it.revision)).collect())
    }
}
