//! The live picture of the cluster, at `/ui/` of each node. `portrait` is what a node tells of itself,
//! `gallery` has those of all nodes while somebody looks, `live` sends to a browser what has changed, and
//! `film` tells a failover step by step.

mod film;
mod gallery;
mod health;
mod live;
mod portrait;
mod stage;
#[cfg(test)]
mod tests;

pub use gallery::Gallery;
pub(crate) use live::Scene;
pub use portrait::{Artist, Portrait};
pub use stage::{PROOF, SOCKET, Stage};
