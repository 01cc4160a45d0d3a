//! An array of numbered slots. A clone costs one reference count per thousand slots.
//!
//! Slots are stored in pages, and pages in groups. A page that is shared with a clone is copied
//! when it is first modified, and an empty page is freed.

use std::ops::Range;
use std::sync::Arc;

/// The number of slots in a page. It is small, because a write to a shared page copies all of it.
const PAGE: usize = 16;

/// The number of pages in a group.
const GROUP: usize = 64;

/// A slot's number.
pub(in crate::kv) type Slot = u32;

type Page<T> = [Option<T>; PAGE];
type Group<T> = [Option<Arc<Page<T>>>; GROUP];

/// Slots numbered from 0, each of which may be empty.
#[derive(Debug)]
pub(in crate::kv) struct Slots<T> {
    groups: Vec<Arc<Group<T>>>,
    len: usize,
}

impl<T> Clone for Slots<T> {
    /// Makes a cheap copy-on-write clone.
    fn clone(&self) -> Self {
        Self { groups: self.groups.clone(), len: self.len }
    }
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self { groups: Vec::new(), len: 0 }
    }
}

impl<T> Slots<T> {
    /// The number of slots, including empty ones.
    pub(in crate::kv) fn len(&self) -> usize {
        self.len
    }

    pub(in crate::kv) fn get(&self, place: usize) -> Option<&T> {
        let group = self.groups.get(place / PAGE / GROUP)?;
        let page = group.get(place / PAGE % GROUP)?.as_deref()?;
        page.get(place % PAGE)?.as_ref()
    }

    /// The slots before `end` that are in the same page as the last of them.
    pub(super) fn page_before(&self, end: usize) -> Range<usize> {
        let end = end.min(self.len);
        end.saturating_sub(1) / PAGE * PAGE..end
    }

    /// The page of a slot, unless it is empty or a clone shares it.
    pub(super) fn own_page(&mut self, place: usize) -> Option<&mut Arc<Page<T>>> {
        let group = Arc::get_mut(self.groups.get_mut(place / PAGE / GROUP)?)?;
        group.get_mut(place / PAGE % GROUP)?.as_mut().filter(|page| Arc::strong_count(page) == 1)
    }

    /// Removes the last slot, which must be empty.
    pub(super) fn remove_last(&mut self) {
        self.len -= 1;
        assert!(self.get(self.len).is_none(), "a slot is removed with its key");
        self.groups.truncate(self.len.div_ceil(PAGE * GROUP));
    }

    /// The values in the pages that `other` does not share, each with what `other` has in its slot.
    pub(super) fn unshared<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a T, Option<&'a T>)> {
        let page = |slots: &Self, page: usize| {
            slots.groups.get(page / GROUP)?.get(page % GROUP)?.as_ref().map(Arc::as_ptr)
        };
        let pages =
            (0..self.len.div_ceil(PAGE)).filter(move |it| page(self, *it) != page(other, *it));
        let places = pages.flat_map(|page| page * PAGE..(page + 1) * PAGE);
        places.filter_map(|place| Some((self.get(place)?, other.get(place))))
    }

    /// Iterates over all slots in order.
    pub(in crate::kv) fn iter(&self) -> impl Iterator<Item = Option<&T>> {
        (0..self.len).map(|place| self.get(place))
    }
}

impl<T: Clone> Slots<T> {
    pub(in crate::kv) fn get_mut(&mut self, place: usize) -> Option<&mut T> {
        let group = Arc::make_mut(self.groups.get_mut(place / PAGE / GROUP)?);
        let page = Arc::make_mut(group.get_mut(place / PAGE % GROUP)?.as_mut()?);
        page.get_mut(place % PAGE)?.as_mut()
    }

    /// Fills or clears a slot, and returns its old value. Grows the array if needed.
    pub(in crate::kv) fn set(&mut self, place: usize, value: Option<T>) -> Option<T> {
        self.len = self.len.max(place + 1);
        while self.groups.len() <= place / PAGE / GROUP {
            self.groups.push(Arc::new([const { None }; GROUP]));
        }
        let group = Arc::make_mut(self.groups.get_mut(place / PAGE / GROUP)?);
        let page = group.get_mut(place / PAGE % GROUP)?;
        let clears = value.is_none();
        let slots = Arc::make_mut(page.get_or_insert_with(|| Arc::new([const { None }; PAGE])));
        let old = std::mem::replace(slots.get_mut(place % PAGE)?, value);
        if clears && slots.iter().all(Option::is_none) {
            *page = None;
        }
        old
    }

    /// Fills new slots at the end. Checks only once per page whether a clone shares it.
    pub(in crate::kv) fn extend(&mut self, mut values: impl Iterator<Item = T>) {
        while let Some(first) = values.next() {
            let place = self.len;
            self.set(place, Some(first));
            let group = self.groups.last_mut().map(Arc::make_mut);
            let page = group.and_then(|group| group.get_mut(place / PAGE % GROUP)?.as_mut());
            let rest = page.into_iter().flat_map(Arc::make_mut).skip(place % PAGE + 1);
            for (slot, value) in rest.zip(&mut values) {
                *slot = Some(value);
                self.len += 1;
            }
        }
    }

    /// Clears the filled slots in this sorted list. A page that becomes empty is not copied first.
    pub(in crate::kv) fn clear(&mut self, slots: &[Slot]) {
        for slots in slots.chunk_by(|one, next| *one as usize / PAGE == *next as usize / PAGE) {
            let first = slots.first().map_or(0, |first| *first as usize);
            let group = self.groups.get_mut(first / PAGE / GROUP).map(Arc::make_mut);
            let Some(page) = group.and_then(|it| it.get_mut(first / PAGE % GROUP)) else {
                continue;
            };
            let is_whole = |page: &mut Arc<Page<T>>| {
                slots.len() == PAGE || slots.len() == page.iter().flatten().count()
            };
            if page.take_if(is_whole).is_none() {
                slots.iter().for_each(|slot| drop(self.set(*slot as usize, None)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behave_as_a_vector_and_so_do_their_points_in_time(
            ops in prop::collection::vec((0..4u8, 0..3 * PAGE * GROUP), 0..100),
        ) {
            let mut slots = Slots::default();
            let mut model = Vec::new();
            let mut before = (slots.clone(), model.clone());
            for (step, (what, place)) in ops.into_iter().enumerate() {
                match what {
                    0 => before = (slots.clone(), model.clone()),
                    1 => {
                        let there = model.get_mut(place).and_then(Option::as_mut);
                        prop_assert_eq!(slots.get_mut(place).map(|value| *value = step), there.map(|value| *value = step));
                    }
                    _ => {
                        let value = (what == 2).then_some(step);
                        model.resize(model.len().max(place + 1), None);
                        prop_assert_eq!(slots.set(place, value), std::mem::replace(&mut model[place], value));
                    }
                }
                prop_assert_eq!(slots.get(place), model.get(place).and_then(Option::as_ref));
            }
            for (slots, model) in [before, (slots, model)] {
                prop_assert_eq!(slots.len(), model.len());
                prop_assert!(slots.iter().eq(model.iter().map(Option::as_ref)));
            }
        }
    }
}
