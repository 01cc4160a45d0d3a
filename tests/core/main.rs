//! Checks the core against its specifications: the Raft paper, golden scripts and the protocol.

mod paper;
mod protocol_doc;
mod script;
mod scripts;
mod vectors;
