//! Tests of published values and of the order of locks.

use crate::Published;

#[test]
fn an_update_keeps_what_was_published_while_it_ran() {
    let list = Published::new(vec![1]);
    let before = list.get();
    let mut other = Some(vec![1, 2]);
    list.update(|copy| {
        other.take().into_iter().for_each(|other| list.set(other));
        copy.push(3);
    });
    assert_eq!(list.copy(), [1, 2, 3]);
    assert_eq!(**before, [1]);
}

#[cfg(debug_assertions)]
mod order {
    use crate::{Mutex, Rank, RwLock, forbid_locks};

    #[test]
    fn locks_are_taken_in_order_and_released_in_any() {
        let (state, leaf) = (RwLock::ranked(Rank::State, 1), Mutex::new(2));
        let (mut outer, inner) = (state.write(), leaf.lock());
        *outer += *inner;
        drop(outer);
        drop(inner);
        assert_eq!(*state.read(), 3);
    }

    #[test]
    #[should_panic = "wrong order of locks"]
    fn the_state_is_not_locked_under_another_lock() {
        let (state, leaf) = (RwLock::ranked(Rank::State, ()), Mutex::new(()));
        drop((leaf.lock(), state.read()));
    }

    #[test]
    #[should_panic = "wrong order of locks"]
    fn a_thread_does_not_read_twice() {
        let state = RwLock::ranked(Rank::State, ());
        drop((state.read(), state.read()));
    }

    #[test]
    #[should_panic = "wrong order of locks"]
    fn no_mutex_is_locked_under_another() {
        drop((Mutex::new(()).lock(), Mutex::new(()).lock()));
    }

    #[test]
    #[should_panic = "must not wait"]
    fn a_thread_that_must_not_wait_takes_no_lock() {
        forbid_locks();
        drop(Mutex::new(()).lock());
    }
}
