//! The nodes' protocol: a handshake, then Raft's messages, one direction per connection.
//!
//! The node that dials sends; the node that accepts answers the handshake, and afterwards sends
//! only [`Message::FastHeartbeat`].
//!
//! A websocket message carries one or more sealed MessagePack values, compact (structs as arrays),
//! because both ends are of one version: the handshake compares [`PROTOCOL_VERSION`].
//!
//! The *seal* is the value's length and checksum, four bytes each. TCP's checksum is not enough: it
//! has only 16 bits, and proxies and network cards recompute it over data that they may have
//! corrupted. A single wrong bit could change an entry on one node, or change a vote.
//!
//! ```text
//!   dialler                                   acceptor
//!     Hello { who, whom, cluster, nonce }  ─►
//!                                          ◄─  Challenge { nonce, incarnation, proof }
//!     Proof { proof }                      ─►
//!                                          ◄─  Welcome            (or Refused, at any point)
//!     messages of Raft                     ─►
//! ```
//!
//! If the cluster has a shared secret, each side proves that it knows the secret with an HMAC over
//! both nonces and both identities. Otherwise the proofs are empty.

use bytes::{BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{DecodeError, append};
use quorate_protocol::types::{ClusterId, Index, NodeId, Position};
use quorate_protocol::wire::deserialize::whole;
use quorate_raft::Message;

/// The path for Raft connections, on a node's peer address.
pub const RAFT_PATH: &str = "/v1/raft";

/// The path for snapshot transfers. They use a separate connection, so that they cannot delay
/// heartbeats.
pub const SNAPSHOT_PATH: &str = "/v1/snapshot";

/// The path at which other nodes fetch this node's status for the web UI.
pub const PICTURE_PATH: &str = "/v1/picture";

/// The version of this protocol. Raise it with every change that an older node cannot understand.
pub const PROTOCOL_VERSION: u32 = 5;

/// The longest websocket message during a handshake, in bytes.
pub const HANDSHAKE_BYTES: usize = 4_096;

/// The messages of a handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Handshake {
    /// The dialler identifies itself and the node that it wants to reach.
    Hello(PeerHello),
    /// The acceptor proves that it knows the secret, and asks the dialler to do the same.
    Challenge(Challenge),
    /// The dialler's proof; empty without a secret.
    Proof(Bytes),
    /// The acceptor completes the handshake.
    Welcome,
    /// The acceptor refuses the connection.
    Refused(Refused),
}

/// A dialler's introduction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHello {
    /// The dialler's [`PROTOCOL_VERSION`].
    pub version: u32,
    /// The name of the dialler's cluster.
    pub cluster: String,
    /// The id of the dialler's cluster.
    pub cluster_id: ClusterId,
    /// The dialler's id.
    pub from: NodeId,
    /// The node that the dialler wants to reach.
    pub to: NodeId,
    /// The number that identifies the sender's disk.
    pub incarnation: u64,
    /// The index of the entry that added the sender, according to its own log. It is 0 for a
    /// bootstrap member or a non-member. It is `None` if the sender knows no members, because its
    /// disk is new or its state was lost. A removal counts only once it is known to be committed.
    pub added: Option<Index>,
    /// The dialler's election timeout, which should be the same on all nodes.
    pub election_timeout_ms: u64,
    /// The dialler's peer address, in case the acceptor does not know this member yet.
    pub address: String,
    /// Thirty-two random bytes.
    pub nonce: Bytes,
}

/// An acceptor's answer to a `Hello` that it does not refuse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// The number that identifies the sender's disk.
    pub incarnation: u64,
    /// The index of the entry that added the sender, according to its own log. It is 0 for a
    /// bootstrap member or a non-member. It is `None` if the sender knows no members, because its
    /// disk is new or its state was lost. A removal counts only once it is known to be committed.
    pub added: Option<Index>,
    /// The acceptor's election timeout.
    pub election_timeout_ms: u64,
    /// Thirty-two random bytes.
    pub nonce: Bytes,
    /// The acceptor's proof; empty without a secret.
    pub proof: Bytes,
}

/// Why a dialler is turned away.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// The kind of refusal.
    pub why: RefusedWhy,
    /// A human-readable explanation.
    pub reason: String,
}

/// The kinds of refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusedWhy {
    /// The protocol versions differ.
    Version,
    /// The cluster's name or id differs.
    Cluster,
    /// The dialler meant to reach another node, or has the acceptor's own id.
    Node,
    /// The dialler was a member, and was removed.
    Removed,
    /// The dialler's disk is not the one this node knows under its id.
    Incarnation,
    /// The proof is wrong.
    Secret,
    /// The message is not a valid handshake.
    Malformed,
}

/// The messages of a snapshot transfer. The dialler offers a snapshot, and the acceptor says where
/// to start. The dialler then sends chunks, staying a few ahead of the answers. If the connection
/// breaks, the next offer of the same snapshot resumes after the last accepted chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotMessage {
    /// The dialler offers a snapshot.
    #[serde(rename = "o")]
    Offer {
        /// The last log entry that the snapshot includes.
        position: Position,
        /// The number of records in the snapshot.
        records: u64,
    },
    /// The dialler sends the next chunk.
    #[serde(rename = "p")]
    Piece(Bytes),
    /// The acceptor asks for the records after this name. An empty name means all records.
    #[serde(rename = "n")]
    Next(Bytes),
    /// The acceptor has installed the snapshot, or already had everything in it.
    #[serde(rename = "d")]
    Done,
    /// The acceptor is installing a complete snapshot. The dialler should ask again.
    #[serde(rename = "i")]
    Installing,
    /// The acceptor refuses this snapshot, at least for now, and gives the reason.
    #[serde(rename = "r")]
    Refused(String),
}

/// Encodes a snapshot message as a websocket message.
///
/// # Panics
/// Never: writing into memory cannot fail.
#[must_use]
pub fn encode_snapshot(message: &SnapshotMessage) -> Bytes {
    let mut out = BytesMut::new();
    seal_value(&mut out, message);
    out.freeze()
}

/// Decodes a snapshot message.
///
/// # Errors
/// If the message is damaged or invalid.
pub fn decode_snapshot(bytes: &[u8]) -> Result<SnapshotMessage, DecodeError> {
    only(bytes)
}

/// Encodes data for the web UI as a websocket message. Fields are named, so that nodes of different
/// versions can read each other's data.
///
/// # Panics
/// Never: writing into memory cannot fail.
#[must_use]
pub fn encode_picture<T: Serialize>(value: &T) -> Bytes {
    let mut out = BytesMut::new();
    seal(&mut out, |out| {
        let mut writer = out.writer();
        rmp_serde::encode::write_named(&mut writer, value).expect("writing to memory cannot fail");
    });
    out.freeze()
}

/// Decodes another node's data for the web UI.
///
/// # Errors
/// If the message is damaged or invalid.
pub fn decode_picture<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    only(bytes)
}

/// The side of a handshake that proves its knowledge of the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prover {
    /// The side that dials.
    Dialler,
    /// The side that accepts.
    Acceptor,
}

/// Encodes an `added` field as a number for the transcript.
fn claim(added: Option<Index>) -> u64 {
    added.map_or(u64::MAX, |index| index.0)
}

/// The bytes that a proof signs: the prover's side, both nonces, and both nodes' identities.
/// Variable-length parts are prefixed with their length, so that different handshakes never have
/// the same transcript.
#[must_use]
pub fn transcript(prover: Prover, hello: &PeerHello, challenge: &Challenge) -> Vec<u8> {
    let label: &[u8] = match prover {
        Prover::Dialler => b"quorate/4 dialler",
        Prover::Acceptor => b"quorate/4 acceptor",
    };
    let numbers = [
        u64::from(hello.version),
        hello.cluster_id.0,
        hello.from.0,
        hello.to.0,
        hello.incarnation,
        claim(hello.added),
        challenge.incarnation,
        claim(challenge.added),
    ];
    let nonce = &challenge.nonce;
    let mut out = Vec::with_capacity(256);
    for part in [label, hello.cluster.as_bytes(), hello.address.as_bytes(), &hello.nonce, nonce] {
        out.extend_from_slice(&(part.len() as u64).to_be_bytes());
        out.extend_from_slice(part);
    }
    for number in numbers {
        out.extend_from_slice(&number.to_be_bytes());
    }
    out
}

/// The bytes in front of each value: its length and its checksum, big-endian.
pub(crate) const SEAL_BYTES: usize = 8;

/// Adds a value and its seal.
pub(super) fn seal_value<T: Serialize>(out: &mut BytesMut, value: &T) {
    seal(out, |out| {
        let mut writer = out.writer();
        rmp_serde::encode::write(&mut writer, value).expect("writing to memory cannot fail");
    });
}

/// Appends the output of `write`, preceded by its seal.
fn seal(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_bytes(0, SEAL_BYTES);
    write(out);
    let sealed = out.get_mut(start..).unwrap_or_default();
    let (seal, body) = sealed.split_at_mut(SEAL_BYTES);
    seal.copy_from_slice(&seal_of(body));
}

/// The seal of a value's bytes.
#[expect(clippy::cast_possible_truncation, reason = "the low half of the hash will do")]
pub(crate) fn seal_of(body: &[u8]) -> [u8; SEAL_BYTES] {
    let length = u32::try_from(body.len()).expect("a message is below 4 GiB");
    let sum = xxh3_64(body) as u32;
    ((u64::from(length) << 32) | u64::from(sum)).to_be_bytes()
}

/// Verifies the first seal. Returns that value's bytes and the remaining input.
fn unseal(bytes: &[u8]) -> Result<(&[u8], &[u8]), DecodeError> {
    let (seal, rest) = bytes.split_first_chunk::<SEAL_BYTES>().ok_or(DecodeError::CutShort)?;
    let length = u64::from_be_bytes(*seal) >> 32;
    let length = usize::try_from(length).map_err(|_| DecodeError::CutShort)?;
    let (body, rest) = rest.split_at_checked(length).ok_or(DecodeError::CutShort)?;
    if seal_of(body) != *seal {
        return Err(DecodeError::WrongChecksum);
    }
    Ok((body, rest))
}

/// Decodes bytes that must hold exactly one value.
fn value<T: DeserializeOwned>(body: &[u8]) -> Result<T, DecodeError> {
    whole(body, 16, "a message").map_err(DecodeError::Invalid)
}

/// Decodes a websocket message that must hold exactly one sealed value.
pub(super) fn only<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match unseal(bytes)? {
        (body, []) => value(body),
        (_, _) => Err(DecodeError::ExtraBytes),
    }
}

/// Encodes a handshake message as a websocket message.
///
/// # Panics
/// Never: writing into memory cannot fail.
#[must_use]
pub fn encode_handshake(message: &Handshake) -> Bytes {
    let mut out = BytesMut::new();
    seal_value(&mut out, message);
    out.freeze()
}

/// Decodes a handshake message.
///
/// # Errors
/// If the message is damaged or invalid.
pub fn decode_handshake(bytes: &[u8]) -> Result<Handshake, DecodeError> {
    only(bytes)
}

/// Appends a Raft message to a websocket message.
///
/// # Panics
/// If the message is 4 GiB or longer, which no limit allows.
pub fn encode_message(out: &mut BytesMut, message: &Message) {
    seal(out, |out| {
        if !append::write(out, message) {
            let mut writer = out.writer();
            rmp_serde::encode::write(&mut writer, message).expect("writing to memory cannot fail");
        }
    });
}

/// Decodes the Raft messages in a websocket message.
///
/// # Errors
/// If any of them is damaged or invalid. The caller must then close the connection.
pub fn decode_messages(frame: &[u8]) -> Result<Vec<Message>, DecodeError> {
    let mut rest = frame;
    let mut messages = Vec::new();
    while !rest.is_empty() {
        let (body, tail) = unseal(rest)?;
        messages.push(append::read(body).map_or_else(|| value(body), Ok)?);
        rest = tail;
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::types::{Entry, Index, Member, Membership, Payload, Position, Term};
    use quorate_raft::AppendOutcome;

    fn messages() -> Vec<Message> {
        let last = Position { term: Term(3), index: Index(9) };
        let member = Member::voter(NodeId(1), "a:1", "a:2");
        let entry = |index, payload| Entry { term: Term(3), index: Index(index), payload };
        let entries = vec![
            entry(10, Payload::Noop),
            entry(11, Payload::Command(Bytes::from_static(&[0, 255, 7]))),
            entry(12, Payload::Membership(Membership::of(vec![member]))),
        ];
        vec![
            Message::PreVote { term: Term(4), last },
            Message::RequestVoteReply { term: Term(4), granted: true },
            Message::AppendEntries { term: Term(4), prev: last, commit: Index(8), entries },
            Message::AppendEntriesReply {
                term: Term(4),
                prev: Index(9),
                outcome: AppendOutcome::Rejected(last),
            },
            Message::Heartbeat {
                term: Term(4),
                commit: Index(8),
                round: 77,
                kept_behind: Index(0),
            },
        ]
    }

    #[test]
    fn messages_come_back_as_they_went_many_in_a_frame() {
        let mut frame = BytesMut::new();
        for message in messages() {
            encode_message(&mut frame, &message);
        }
        assert_eq!(decode_messages(&frame), Ok(messages()));
    }

    #[test]
    fn a_frame_cut_anywhere_is_an_error_or_holds_fewer_messages_and_never_panics() {
        let mut frame = BytesMut::new();
        for message in messages() {
            encode_message(&mut frame, &message);
        }
        for cut in 0..frame.len() {
            if let Ok(some) = decode_messages(&frame[..cut]) {
                assert!(messages().starts_with(&some) && some.len() < messages().len());
            }
        }
    }

    #[test]
    fn one_wrong_bit_anywhere_is_an_error() {
        let mut frame = BytesMut::new();
        for message in messages() {
            encode_message(&mut frame, &message);
        }
        let handshake = encode_handshake(&Handshake::Proof(Bytes::from_static(b"proof")));
        for bit in 0..8 * frame.len() {
            let mut wrong = frame.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_messages(&wrong).is_err(), "bit {bit}");
        }
        for bit in 0..8 * handshake.len() {
            let mut wrong = handshake.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_handshake(&wrong).is_err(), "bit {bit}");
        }
        let piece = encode_snapshot(&SnapshotMessage::Piece(Bytes::from_static(b"records")));
        for bit in 0..8 * piece.len() {
            let mut wrong = piece.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_snapshot(&wrong).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_transcript_depends_on_each_of_its_parts() {
        let hello = PeerHello {
            version: 1,
            cluster: "demo".into(),
            cluster_id: ClusterId(5),
            from: NodeId(1),
            to: NodeId(2),
            incarnation: 6,
            added: Some(Index(1)),
            election_timeout_ms: 500,
            address: "a:1".into(),
            nonce: Bytes::from_static(b"abc"),
        };
        let challenge = Challenge {
            incarnation: 7,
            added: None,
            election_timeout_ms: 500,
            nonce: Bytes::from_static(b"xyz"),
            proof: Bytes::new(),
        };
        let base = transcript(Prover::Dialler, &hello, &challenge);
        assert_ne!(base, transcript(Prover::Acceptor, &hello, &challenge));
        let other = |change: fn(&mut Challenge)| {
            let mut other = challenge.clone();
            change(&mut other);
            transcript(Prover::Dialler, &hello, &other)
        };
        assert_ne!(base, other(|it| it.nonce = Bytes::from_static(b"xyy")));
        assert_ne!(base, other(|it| it.incarnation = 8));
        assert_ne!(base, other(|it| it.added = Some(Index(5))));
        for changed in [
            PeerHello { from: NodeId(3), ..hello.clone() },
            PeerHello { added: Some(Index(2)), ..hello.clone() },
        ] {
            assert_ne!(base, transcript(Prover::Dialler, &changed, &challenge));
        }
    }
}
