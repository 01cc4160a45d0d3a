//! The data that several threads use. Nothing here knows an actor.
//!
//! | module | subject |
//! |---|---|
//! | [`settings`] | the node's configuration |
//! | [`node_status`] | what the parts of a node publish; reading it never waits |
//! | [`applied_state`] | the keys and tokens; reading the keys takes a lock |
//! | [`budget`] | each client's share of what can run out |
//! | [`events`] | what has happened, for `quorate events` and the web UI |
//! | [`jwt`] | the keys for JWTs, and the JWTs that they have verified |

pub mod applied_state;
pub mod budget;
pub mod events;
pub mod jwt;
pub mod node_status;
pub mod settings;
