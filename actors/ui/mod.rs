//! The web UI, which every node serves at `/ui/`.
//!
//! `report` describes one node, and `collector` gathers the reports of all nodes while a page is
//! open. From them, `live` builds the updates for a browser, `health` the headline, and `story` the
//! account of the past. The browser's files are in `page/`, and the routes in `http/ui/`.

mod collector;
mod health;
mod live;
mod pace;
mod playground;
mod report;
mod signs;
mod story;

pub use collector::Collector;
pub(crate) use live::Feed;
pub use playground::{PROOF, Playground, PlaygroundReply, SOCKET};
pub use report::{Report, Reporter};
