//! The claims that need to see inside a process: its requests, its queues and its state. These
//! checks only observe, so they never change a run.
//!
//! | File | Claim |
//! |---|---|
//! | `unanswered_requests.rs`, `steady_state.rs` | I51 |
//! | `sizes.rs` | I52 |
//! | `checkpoint_schedule.rs` | I53 |
//! | `read_back.rs` | I54 |
//! | `../damage.rs` | I56 |
//! | `../../server/audit.rs` | I57 |
//! | `queue_items.rs` | I58, I59, I60 |
//! | `../../server/waits.rs` | I61, I62 |

pub(super) mod checkpoint_schedule;
pub(crate) mod queue_items;
mod read_back;
mod sizes;
pub(super) mod steady_state;
pub(crate) mod unanswered_requests;

/// The id and the sentence of each claim that is checked inside the processes.
pub const AUDITS: [(&str, &str); 11] = [
    (
        "I51",
        "in a healthy cluster, a request needs no retry, and waits only for links, disks, \
         CPUs and the documented pauses",
    ),
    ("I52", "the size of a store, and what a write would add to it, are what the model computes"),
    ("I53", "a checkpoint begins when it is due by entries, bytes, time or request, and only then"),
    ("I54", "each checkpoint and snapshot reads back as the state that it was made from"),
    (
        "I56",
        "a bit that flips in a value or in a change of the history reaches no checkpoint or \
         snapshot, and a running node repairs such a state or a damaged checkpoint by itself, even \
         in a cluster of one",
    ),
    (
        "I57",
        "a connection starts a request only within its window and its memory for answers, and \
         does so when it has both; it answers each one that has started before it closes",
    ),
    (
        "I58",
        "an item stays in its queue or in a dead-letter queue, also through a restore, until it is \
         removed, or is acknowledged once by the holder of its claim",
    ),
    ("I59", "a put to a queue overwrites no item, even after its counter was set back"),
    ("I60", "an item is taken neither before its due time, nor while it has a claim"),
    ("I61", "a waiter is woken only for a ready item, its own turn, or the loss of its position"),
    ("I62", "no waiter sleeps at a node that has a ready item for it, or knows of its turn"),
];
