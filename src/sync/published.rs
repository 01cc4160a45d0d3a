//! An immutable value that is replaced as a whole.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use arc_swap::ArcSwap;

/// The value of a [`Published`] at one moment. It holds up nobody, however long it is kept.
pub type Current<T> = arc_swap::Guard<Arc<T>>;

/// A value that any thread can read or replace without waiting for another thread, even for one that
/// is frozen (`arc_swap::docs::performance`).
#[derive(Debug, Default)]
pub struct Published<T>(ArcSwap<T>);

// A panic cannot leave the value half replaced.
impl<T> UnwindSafe for Published<T> {}
impl<T> RefUnwindSafe for Published<T> {}

impl<T> Published<T> {
    /// Publishes the first value.
    pub fn new(value: T) -> Self {
        Self(ArcSwap::from_pointee(value))
    }

    /// The latest value.
    pub fn get(&self) -> Current<T> {
        self.0.load()
    }

    /// Publishes a new value.
    pub fn set(&self, value: T) {
        self.0.store(Arc::new(value));
    }
}

impl<T: Clone> Published<T> {
    /// A copy of the latest value.
    pub fn copy(&self) -> T {
        T::clone(&self.get())
    }

    /// Publishes a changed copy. `change` runs again if another thread has published meanwhile, so
    /// it must have no other effect.
    pub fn update<R>(&self, mut change: impl FnMut(&mut T) -> R) -> R {
        loop {
            let old = self.get();
            let mut new = T::clone(&old);
            let result = change(&mut new);
            if Arc::ptr_eq(&self.0.compare_and_swap(&*old, Arc::new(new)), &old) {
                return result;
            }
        }
    }
}
