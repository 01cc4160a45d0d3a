//! Asks nodes over HTTP, one after another, until one gives an answer. The `quorate` command shares
//! this. It blocks, and must run outside any runtime.

pub mod refusal;
