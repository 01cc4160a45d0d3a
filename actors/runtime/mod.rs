//! What a node runs on: its threads and tasks, its clock, its log, and its end after a fatal error.

pub mod clock;
pub mod fatal;
pub mod histogram;
mod kernel;
pub mod logging;
pub mod pace;
pub mod slice;
pub mod supervisor;
pub mod tasks;
mod threads;
pub mod values;
pub(crate) mod vitals;
