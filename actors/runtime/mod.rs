//! What a node runs on: its threads and tasks, its sockets, its clock, its log, and its end
//! after a fatal error.

pub mod clock;
pub mod fatal;
pub mod histogram;
pub mod logging;
mod procfs;
pub mod sockets;
pub mod supervisor;
pub mod tasks;
pub(crate) mod thread_progress;
mod threads;
pub mod tick_schedule;
pub mod time_slice;
pub mod value_reads;
