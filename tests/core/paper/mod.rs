//! The paper, sentence by sentence: Ongaro and Ousterhout, *In Search of an Understandable
//! Consensus Algorithm (Extended Version)*, 2014 ("Raft §..."), and Ongaro's dissertation,
//! *Consensus: Bridging Theory and Practice*, 2014 ("dissertation §...").
//!
//! Each test's comment cites its source. Text in quotation marks is the author's wording; the rest
//! is paraphrase. If Quorate deviates on purpose (see the table in `src/raft/lib.rs`), the comment says
//! "Here:" and the test checks what holds instead.
//!
//! The servers are real nodes, alone or a few; every message is delivered by hand.

mod clients;
mod elections;
mod figure2;
mod liveness;
mod reads;
mod receivers;
mod replication;
mod safety;
mod server;
