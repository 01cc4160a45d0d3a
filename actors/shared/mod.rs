//! The data that several threads use. Nothing here knows an actor.
//!
//! | module | subject |
//! |---|---|
//! | [`settings`] | the node's configuration |
//! | [`node_status`] | what the parts of a node publish; reading it never waits |
//! | [`view`] | the status and the applied state together, for the gateway and the protocols |
//! | [`budget`] | each client's share of what can run out |

pub mod budget;
pub mod node_status;
pub mod settings;
pub mod view;
