//! Loads values from files into memory for a while, so that a busy thread need not wait for the
//! disk. That thread collects them with [`LargeValues::on_disk`], asks another thread to
//! [lend](LargeValues::lend) them, and reads them while it holds the [`Loan`].

use std::sync::{Arc, Weak};

use super::buffer::Held;
use super::files::LargeValues;
use super::{Large, Lost, Value};

/// The result of reading a value. A failure is lent too, because otherwise the reader would try the
/// file again.
#[derive(Debug)]
pub(super) struct Lent(pub(super) Result<Held, Lost>);

/// While this exists, [`Value::read`] needs no file for its values.
#[derive(Debug, Default)]
#[must_use = "the values leave memory when this is dropped"]
pub struct Loan(Vec<(Arc<Large>, Arc<Lent>)>);

impl LargeValues {
    /// Collects all large `values` if any of them [needs a file](Value::needs_file). Those in
    /// memory are included, because they could leave memory while the file is read.
    pub fn on_disk<'a>(values: impl Iterator<Item = &'a Value> + Clone) -> Option<Self> {
        values.clone().any(Value::needs_file).then(|| values.collect())
    }

    /// Reads the values. This waits for the disk.
    pub fn lend(self) -> Loan {
        let lent = self.values.into_iter().map(|large| {
            let read = Lent(large.read().map(Held::fitted));
            let mut copies = large.copies();
            let lent = copies.lent.upgrade().unwrap_or_else(|| Arc::new(read));
            copies.lent = Arc::downgrade(&lent);
            drop(copies);
            (large, lent)
        });
        Loan(lent.collect())
    }
}

/// A weak pointer would keep some bytes allocated for each value that was ever read.
impl Drop for Loan {
    fn drop(&mut self) {
        for (large, lent) in self.0.drain(..) {
            let mut copies = large.copies();
            if Arc::into_inner(lent).is_some() {
                copies.lent = Weak::new();
            }
        }
    }
}
