//! The web UI, which every node serves at `/ui/`.
//!
//! `report` describes one node, and `collector` gathers the reports of all nodes while a page is
//! open. From them, `page_updates` builds the updates for a browser, `health` the headline, and
//! `history` the account of the past. The browser's files are in `page/`, and the routes in
//! `http/ui/`. `query_nodes` asks all nodes about their clients, for the page and for `quorate top`.

// `build.rs` uses this module. It is compiled here for its tests.
#[cfg(test)]
mod bundle;
mod collector;
mod first_reports;
mod health;
mod history;
mod holder_page;
mod last_seen;
mod node_badges;
mod page_updates;
mod playground;
mod query_nodes;
mod report;

pub use collector::Collector;
pub(crate) use page_updates::PageUpdates;
pub use playground::{PROOF, Playground, PlaygroundReply, SOCKET};
pub use query_nodes::{ClusterTop, Events, NodeEvent, NodeRow};
pub use report::{Report, Reporter};
