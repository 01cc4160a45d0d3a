//! The tests that run the simulator. As unit tests, they would have it compiled a second time.

mod grammar;
mod models;
mod plans;
mod runs;
mod search;
