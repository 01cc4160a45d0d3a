//! The checks and proofs of the peer handshake. This module does no network I/O.

use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use quorate_core::wire::peer::{
    Challenge, PROTOCOL_VERSION, PeerHello, Prover, Refused, RefusedWhy, transcript,
};
use quorate_net::tls::CertificateDer;
use quorate_net::tls::certificate::judge_peer;
use quorate_protocol::types::{Index, NodeId};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::node_status::NodeStatus;
use crate::settings::Settings;

mod admission;
mod lost_disk;
mod refusal;

pub(super) use admission::store_ping;
pub use admission::{STORE_HEADER, admit, store_in, store_in_ping};
pub use lost_disk::stop_if_fenced;
pub use refusal::{Refusal, with_other_disk};

/// The header in which a dialler sends [`Settings::restored_history`].
pub const RESTORED_HEADER: &str = "x-quorate-restored-history";

/// The header in which a dialler sends its [name](quorate_core::member_names).
pub const NAME_HEADER: &str = "x-quorate-name";

/// The largest id that a configuration may give a node.
const LARGEST_ID: u64 = 65_535;

/// Returns 32 random bytes.
///
/// # Panics
/// If the operating system cannot provide random bytes.
#[must_use]
pub fn nonce() -> Bytes {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the operating system gives random bytes");
    Bytes::copy_from_slice(&bytes)
}

/// Builds the first message of the dialling side.
#[must_use]
pub fn hello(settings: &Settings, to: NodeId, added: Option<Index>) -> PeerHello {
    PeerHello {
        version: PROTOCOL_VERSION,
        cluster: settings.cluster.clone(),
        cluster_id: settings.cluster_id,
        from: settings.id,
        to,
        incarnation: settings.incarnation,
        added,
        election_timeout_ms: crate::runtime::clock::millis(settings.raft.election_timeout),
        address: settings.peer_advertise.clone(),
        nonce: nonce(),
    }
}

/// A proof that this side knows the secret; empty without one.
///
/// # Panics
/// Never: HMAC takes keys of any length.
#[must_use]
pub fn prove(
    secret: Option<&[u8]>,
    prover: Prover,
    hello: &PeerHello,
    challenge: &Challenge,
) -> Bytes {
    let Some(secret) = secret else { return Bytes::new() };
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
    mac.update(&transcript(prover, hello, challenge));
    Bytes::copy_from_slice(&mac.finalize().into_bytes())
}

/// Compares two proofs in constant time.
#[must_use]
pub fn proof_holds(expected: &[u8], given: &[u8]) -> bool {
    expected.ct_eq(given).into()
}

/// Checks a dialler's hello on the accepting side, before any proof.
///
/// # Errors
/// The reason for refusing the dialler.
pub fn judge_hello(settings: &Settings, hello: &PeerHello) -> Result<(), Refused> {
    let PeerHello { from, to, .. } = hello;
    let own = settings.id;
    if hello.version != PROTOCOL_VERSION {
        let theirs = hello.version;
        return Err(refused(
            RefusedWhy::Version,
            format!(
                "node {from} speaks peer protocol {theirs}, node {own} speaks {PROTOCOL_VERSION}: run one version"
            ),
        ));
    }
    if Some(hello.cluster_id) == settings.former_cluster {
        return Err(refusal::forced_cluster(own, *from));
    }
    if hello.cluster != settings.cluster {
        let theirs = &hello.cluster;
        let ours = &settings.cluster;
        return Err(refused(
            RefusedWhy::Cluster,
            format!(
                "node {from} belongs to cluster \"{theirs}\", but node {own} belongs to \
                 \"{ours}\": check the peer addresses"
            ),
        ));
    }
    if hello.cluster_id != settings.cluster_id {
        return Err(refused(
            RefusedWhy::Cluster,
            format!(
                "node {from} and node {own} were first started with different members, or not \
                 restored from the same state (cluster ids {:016x} and {:016x}): give all nodes \
                 the same [[node]] list at their first start, and put proxy addresses in `dial`. \
                 If any node was restored, restore the same file on all, with the same options",
                hello.cluster_id, settings.cluster_id
            ),
        ));
    }
    if *to != own {
        return Err(refused(
            RefusedWhy::Node,
            format!(
                "node {from} wants to reach node {to}, but this is node {own}: check the peer \
                 addresses"
            ),
        ));
    }
    if !(1..=LARGEST_ID).contains(&from.0) {
        let text = format!("node ids must be from 1 to {LARGEST_ID}, but this one is {from}");
        return Err(refused(RefusedWhy::Node, text));
    }
    if *from == own {
        let text = format!("node {from} dials itself: check the peer addresses");
        return Err(refused(RefusedWhy::Node, text));
    }
    Ok(())
}

/// Checks that a dialler was restored with the same history as this node. The history decides the
/// outcome of a transaction that reads an old revision. A node that has joined, or runs an older
/// version, sends no hash of its history.
///
/// # Errors
/// The reason for refusing the dialler.
pub fn judge_restore(
    settings: &Settings,
    from: NodeId,
    theirs: Option<u64>,
) -> Result<(), Refused> {
    if settings.restored_history.zip(theirs).is_none_or(|(ours, theirs)| ours == theirs) {
        return Ok(());
    }
    let text = format!(
        "node {from} and node {} were restored from different states: the keys are equal, but the \
         history is not, as after a compaction. Restore the same file on all nodes",
        settings.id
    );
    Err(refused(RefusedWhy::Cluster, text))
}

/// Checks the challenge on the dialling side. Returns the answer, made with the same secret.
///
/// # Errors
/// If the peer does not prove that it knows the shared secret.
pub fn judge_challenge(
    settings: &Settings,
    hello: &PeerHello,
    challenge: &Challenge,
) -> Result<Bytes, String> {
    let is_proven = |secret: &Option<Vec<u8>>| {
        proof_holds(&prove(secret.as_deref(), Prover::Acceptor, hello, challenge), &challenge.proof)
    };
    let Some(secret) = settings.secrets.accepted().into_iter().find(is_proven) else {
        return Err(format!(
            "node {} could not prove that it knows the shared secret: cluster.secret_file must be \
             the same everywhere",
            hello.to
        ));
    };
    Ok(prove(secret.as_deref(), Prover::Dialler, hello, challenge))
}

/// Warns if the two sides of a connection have different election timeouts.
pub(super) fn compare_timeouts(hello: &PeerHello, challenge: &Challenge) {
    if challenge.election_timeout_ms != hello.election_timeout_ms {
        log::warn!(
            "peer: node {} has raft.election_timeout_ms = {}, this node {}: make them equal",
            hello.to,
            challenge.election_timeout_ms,
            hello.election_timeout_ms
        );
    }
}

/// Checks that a peer's certificate stands for that node. `claimed` is the address that the peer
/// announced, or that this node dialled. It is used only if this node knows no address of the peer.
///
/// # Errors
/// If the certificate names another member or host.
pub fn judge_certificate(
    settings: &Settings,
    node_status: &NodeStatus,
    certificate: &CertificateDer<'_>,
    (peer, claimed): (NodeId, &str),
) -> Result<(), String> {
    let mut addresses = Vec::new();
    if settings.tls.as_ref().is_some_and(|tls| tls.accepts_hosts) {
        let raft = node_status.raft();
        addresses.extend(raft.membership.member(peer).map(|member| member.peer.clone()));
        addresses.extend(settings.configured.get(&peer).cloned());
        // A node that is new or far behind must be able to hear a leader that it does not know.
        if addresses.is_empty() && raft.leader.is_none_or(|leader| leader == peer) {
            addresses.push(claimed.to_owned());
        }
    }
    judge_peer(certificate, &settings.cluster, peer.0, &addresses)
}

/// A refusal.
#[must_use]
pub fn refused(why: RefusedWhy, reason: String) -> Refused {
    Refused { why, reason }
}

#[cfg(test)]
mod tests;
