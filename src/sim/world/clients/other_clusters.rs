//! Addresses that lead to a node of another cluster, for one connection at a time. That node
//! welcomes or refuses any client, and the client must not act on either answer (I24). A *twin* is
//! a cluster with the same name as the client's, at an address that the program did not give.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use quorate_protocol::client::{ClusterCheck, HelloDecision, Outcome};
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::{
    Decoded, ErrorCode, Failure, Introduction, Limits, Op, OpResult, Request, Requests, Success,
    Welcome, encode_answer, encode_hello_answer,
};

use super::Clients;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::world::cluster::Cluster;
use crate::world::server::CLUSTER;

const OTHER_CLUSTER: &str = "staging";
const OTHER_STORE: StoreId = StoreId(u64::MAX);
const GIVEN: &str = "given";
const LEARNED: &str = "learned";

/// What a client knows of its cluster, and which of its connections have in fact reached another
/// cluster.
pub(crate) struct OtherClusters {
    check: ClusterCheck,
    conns: BTreeSet<u64>,
    twins: BTreeSet<u64>,
}

impl Default for OtherClusters {
    fn default() -> Self {
        let check = ClusterCheck::new(None, &[GIVEN.to_owned()]);
        Self { check, conns: BTreeSet::new(), twins: BTreeSet::new() }
    }
}

impl Clients {
    /// Bytes have reached the other end of a client's connection.
    pub(crate) fn at_node(&mut self, cluster: &mut Cluster, conn: u64, frame: &Bytes) {
        if !self.reaches_stranger(cluster, conn, frame) {
            cluster.server().hand_to_node(conn, frame);
        }
    }

    /// Passes a frame to another cluster, if the connection leads there. Returns whether it leads
    /// there.
    fn reaches_stranger(&mut self, cluster: &mut Cluster, conn: u64, frame: &Bytes) -> bool {
        let percent = cluster.plan.workload.stranger_percent;
        let Some(known) = cluster.conns.get(&conn).filter(|_| percent > 0) else { return false };
        let client = known.client;
        let node = known.node;
        let Some(end) = self.ends.get_mut(&client) else { return false };
        if end.strangers.conns.contains(&conn) {
            cluster.observer.violated("I24", format!("client {client} uses another cluster"));
            return true;
        }
        let first = Requests::new(frame, &Limits::default()).next();
        let Some(Ok(Decoded::Request(Request { op: Op::Hello(hello), .. }))) = first else {
            return false;
        };
        let mut chance = Chance::stream(cluster.plan.seed, "stranger", conn, 0);
        // A client cannot detect a wrong cluster before it has met its own.
        if cluster.calm || end.strangers.check.name().is_none() || !chance.percent(percent) {
            return false;
        }
        end.strangers.conns.insert(conn);
        let refuses = chance.percent(30);
        let mut name = OTHER_CLUSTER;
        if chance.percent(40) {
            end.strangers.twins.insert(conn);
            name = CLUSTER;
        }
        let result = match hello.session {
            _ if refuses => Err(Failure::new(ErrorCode::Unauthenticated, OTHER_CLUSTER)),
            Some(1..) => Err(Failure::new(ErrorCode::SessionExpired, OTHER_CLUSTER)),
            session => Ok(Success::Hello(Welcome {
                cluster: name.to_owned(),
                leader: None,
                store: OTHER_STORE.0,
                ..cluster.welcome(session.unwrap_or(1), node)
            })),
        };
        cluster.server().send_down(conn, reply(0, &result, name, OTHER_STORE, &[]));
        true
    }

    /// Shows a frame to the client's [`ClusterCheck`] first, as the real driver does.
    pub(crate) fn at_client(&mut self, cluster: &mut Cluster, conn: u64, frame: &Bytes) {
        let has_strangers = cluster.plan.workload.stranger_percent > 0;
        let known = cluster.conns.get(&conn).filter(|_| has_strangers);
        let Some((known, reply)) = known.and_then(|it| Some((it, Introduction::in_frame(frame)?)))
        else {
            return self.hand_to_client(cluster, conn, frame);
        };
        let client = known.client;
        let Some(end) = self.ends.get_mut(&client) else { return };
        let is_stranger = end.strangers.conns.contains(&conn);
        let address = if end.strangers.twins.contains(&conn) { LEARNED } else { GIVEN };
        let mut decision = end.strangers.check.judge(address, &reply);
        if decision == HelloDecision::Accept {
            decision = end.strangers.check.judge_store(address, &reply);
        }
        let session = self.session_of(client);
        if decision == HelloDecision::Accept {
            self.hand_to_client(cluster, conn, frame);
        } else {
            cluster.observer.sometimes(Sometimes::OtherClusterPassedOver);
            self.lost(cluster, conn);
        }
        if is_stranger && (self.session_of(client) != session || self.was_turned_away(client)) {
            cluster.observer.violated("I24", format!("client {client} believes another cluster"));
        }
    }

    fn session_of(&self, client: u64) -> Option<u64> {
        self.calling.get(&client)?.session.session()
    }

    fn was_turned_away(&self, client: u64) -> bool {
        let newest = self.calling.get(&client).and_then(|client| client.newest.as_ref());
        matches!(newest, Some(Outcome::NotExecuted(failure)) if failure.message == OTHER_CLUSTER)
    }
}

/// The reply of a node of `cluster`, which introduces the node if the request was `hello`.
pub(crate) fn reply(
    id: u64,
    result: &OpResult,
    cluster: &str,
    store: StoreId,
    members: &[String],
) -> Bytes {
    let mut frame = BytesMut::new();
    match id {
        0 => encode_hello_answer(&mut frame, result, cluster, store, members),
        _ => encode_answer(&mut frame, id, result),
    }
    frame.freeze()
}
