//! Checks the core against its specifications: golden scripts of Raft, and the protocol.

mod protocol_doc;
mod script;
mod scripts;
mod vectors;
