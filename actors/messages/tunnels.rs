//! Messages about client connections that a follower relays to its leader.

use std::net::IpAddr;
use std::time::Duration;

use actix::{Message, Recipient};
use quorate_core::wire::client::Relay;
use quorate_core::wire::forward::Request;

use crate::forward::tunnel::Share;
use crate::messages::reply::Reply;

/// Bind a connection to the tunnel, if this node should serve it.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Bind {
    /// The connection's number.
    pub connection: u64,
    /// What its `hello` asks for.
    pub wish: Relay,
    /// The client's address.
    pub from: Option<IpAddr>,
    /// An upper bound for the round trip to the client.
    pub round_trip: Duration,
    /// Notified when the connection has to close.
    pub unbound: Recipient<Unbound>,
    /// Gets the tunnel's number as its index, or 0 if the connection is not relayed.
    pub reply: Reply,
}

/// Forget the connection with this number.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Unbind(pub u64);

/// The connection is no longer relayed, so its client must connect again.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Unbound;

/// Send these requests to the leader, once and in order.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PassOn {
    /// The tunnel that their connection is bound to.
    pub tunnel: u64,
    /// The requests.
    pub requests: Vec<(Request, Reply, Share)>,
}

/// A part of a long message has arrived from the client.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PartArrived;
