//! Work queues. They are stored as [ordinary keys](quorate_protocol::wire::client::QueueKey), so
//! watches, the history, backups and tools need no rule for them.
//!
//! | file | job |
//! |---|---|
//! | `index.rs` | knows which items are ready, taken and delayed |
//! | `stored_item.rs` | puts an item together from its keys |
//! | `failure_room.rs` | sets room aside for the keys that a failure adds |
//! | `../executor/queue_run.rs` | executes the writes, and makes due items ready |
//! | `../read/queues.rs` | counts and lists |

pub(super) mod failure_room;
pub(super) mod index;
pub(super) mod stored_item;
