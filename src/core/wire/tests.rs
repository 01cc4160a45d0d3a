//! Tests of the peer protocol: messages survive a round trip, and damaged input needs memory only
//! in proportion to its size.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use quorate_draw::{Coverage, variants};

use crate::wire::forward::{Decoder, Encoder, Request};
use crate::wire::peer::{
    Challenge, Handshake, PeerHello, Refused, RefusedWhy, SEAL_BYTES, SnapshotMessage,
    decode_handshake, decode_messages, decode_snapshot, encode_handshake, encode_message,
    encode_snapshot, seal_of,
};
use crate::write_order::WritePosition;
use quorate_protocol::types::{
    ClusterId, Entry, Index, Member, MemberRole, Membership, NodeId, Payload, Position, Term,
};
use quorate_protocol::wire::client::Admin;
use quorate_raft::{AppendOutcome, Bid, Message, Offer, PriorityStep, Shortcut, Trouble};

fn blob() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from)
}

fn position() -> impl Strategy<Value = Position> {
    any::<(u64, u64)>().prop_map(|(term, index)| Position { term: Term(term), index: Index(index) })
}

fn nodes() -> impl Strategy<Value = Vec<NodeId>> {
    prop::collection::vec(any::<u64>().prop_map(NodeId), 0..3)
}

fn priority_step() -> impl Strategy<Value = PriorityStep> {
    use PriorityStep::{Chosen, Echo, Probe, Wanted};
    let trouble = prop::sample::select(vec![Trouble::None, Trouble::Minor, Trouble::Severe]);
    let bid = (any::<(u16, bool, bool)>(), nodes(), trouble).prop_map(
        |((priority, is_fit, is_caught_up), reaches, trouble)| {
            PriorityStep::Bid(Box::new(Bid { priority, is_fit, is_caught_up, reaches, trouble }))
        },
    );
    prop_oneof![prop::sample::select(vec![Probe, Echo, Chosen, Wanted]), bid]
}

fn entry() -> impl Strategy<Value = Entry> {
    use MemberRole::{Learner, Leaving, Standby, Voter};
    let role = prop::sample::select(vec![Voter, Learner, Standby, Leaving]);
    let member = (any::<[u64; 2]>(), ".{0,20}", ".{0,20}", role, "[a-zé]{0,2}").prop_map(
        |([id, added], peer, client, role, name)| Member {
            id: NodeId(id),
            peer,
            client,
            role,
            added: Index(added),
            name,
        },
    );
    let membership = (prop::collection::vec(member, 0..4), nodes(), nodes())
        .prop_map(|(members, outgoing, removed)| Membership { members, outgoing, removed });
    let payload = prop_oneof![
        Just(Payload::Noop),
        blob().prop_map(Payload::Command),
        membership.prop_map(Payload::Membership),
    ];
    (position(), payload).prop_map(|(Position { term, index }, payload)| Entry {
        term,
        index,
        payload,
    })
}

/// Generates messages of every kind.
fn message() -> impl Strategy<Value = Message> {
    let append = (any::<[u64; 2]>(), position(), prop::collection::vec(entry(), 0..6)).prop_map(
        |([term, commit], prev, entries)| Message::AppendEntries {
            term: Term(term),
            prev,
            commit: Index(commit),
            entries,
        },
    );
    let small = (any::<[u64; 4]>(), position(), any::<bool>(), nodes(), priority_step(), 0..21)
        .prop_map(|([term, index, commit, round], last, granted, voters, step, kind)| {
            let term = Term(term);
            let prev = Index(index);
            let commit = Index(commit);
            let accepted = AppendOutcome::Accepted(last.index);
            let rejected = AppendOutcome::Rejected(last);
            match kind {
                0 => Message::PreVote { term, last },
                1 => Message::PreVoteReply { term, granted },
                2 => Message::RequestVote { term, last, transfer: granted },
                3 => Message::RequestVoteReply { term, granted },
                4 => Message::AppendEntriesReply { term, prev, outcome: accepted },
                5 => Message::AppendEntriesReply { term, prev, outcome: rejected },
                6 => Message::Heartbeat { term, commit, round, kept_behind: prev },
                7 => Message::HeartbeatReply { term, round, last: prev },
                8 => Message::TimeoutNow { term },
                9 => Message::ReadIndex { term, id: round },
                10 => Message::ReadIndexReply { term, id: round, index: prev },
                11 => Message::WantSnapshot { term },
                12 => Message::Shortcut { term, step: Shortcut::Stored(prev) },
                13 => Message::Shortcut { term, step: Shortcut::Ask(round) },
                14 => Message::Shortcut { term, step: Shortcut::Confirm(round) },
                15 => {
                    let offer = Offer { index: last.index, commit, voters };
                    Message::Shortcut { term, step: Shortcut::Offer(round, Box::new(offer)) }
                }
                16 | 17 => Message::Priority { term, step },
                18 => Message::FastHeartbeat { term, commit, round },
                19 => Message::FastHeartbeatReply { term, round },
                _ => Message::AppendEntries { term, prev: last, commit, entries: vec![] },
            }
        });
    prop_oneof![append, small]
}

fn handshake() -> impl Strategy<Value = Handshake> {
    let refused = prop::sample::select(vec![
        RefusedWhy::Version,
        RefusedWhy::Cluster,
        RefusedWhy::Node,
        RefusedWhy::Incarnation,
        RefusedWhy::Removed,
        RefusedWhy::Secret,
        RefusedWhy::Malformed,
    ]);
    let hello =
        (any::<u32>(), ".{0,30}", ".{0,30}", any::<[u64; 5]>(), any::<Option<u64>>(), blob())
            .prop_map(
                |(
                    version,
                    cluster,
                    address,
                    [cluster_id, from, to, incarnation, election_timeout_ms],
                    added,
                    nonce,
                )| {
                    let from = NodeId(from);
                    let to = NodeId(to);
                    Handshake::Hello(PeerHello {
                        version,
                        cluster,
                        cluster_id: ClusterId(cluster_id),
                        from,
                        to,
                        incarnation,
                        added: added.map(Index),
                        election_timeout_ms,
                        address,
                        nonce,
                    })
                },
            );
    let challenge = (any::<[u64; 2]>(), any::<Option<u64>>(), blob(), blob()).prop_map(
        |([incarnation, timeout], added, nonce, proof)| {
            Handshake::Challenge(Challenge {
                incarnation,
                added: added.map(Index),
                election_timeout_ms: timeout,
                nonce,
                proof,
            })
        },
    );
    prop_oneof![
        hello,
        challenge,
        blob().prop_map(Handshake::Proof),
        Just(Handshake::Welcome),
        (refused, ".{0,60}").prop_map(|(why, reason)| Handshake::Refused(Refused { why, reason })),
    ]
}

fn snapshot_message() -> impl Strategy<Value = SnapshotMessage> {
    prop_oneof![
        (position(), any::<u64>())
            .prop_map(|(position, records)| SnapshotMessage::Offer { position, records }),
        blob().prop_map(SnapshotMessage::Piece),
        blob().prop_map(SnapshotMessage::Next),
        Just(SnapshotMessage::Done),
        Just(SnapshotMessage::Installing),
        ".{0,30}".prop_map(SnapshotMessage::Refused),
    ]
}

fn forwarded() -> impl Strategy<Value = Request> {
    let addresses = any::<(String, String, Option<String>, Option<String>)>();
    let admin =
        (any::<(u64, bool)>(), addresses, 0..6).prop_map(|((id, flag), addresses, kind)| {
            let (id, (peer, client, new_peer, new_client)) = (NodeId(id), addresses);
            Request::Admin(match kind {
                0 => Admin::AddMember { id, peer, client, standby: flag },
                1 => Admin::PromoteMember { id, force: flag },
                2 => Admin::RemoveMember { id, force: flag },
                3 => Admin::MoveMember { id, peer: new_peer, client: new_client },
                4 => Admin::TransferLeadership { to: id },
                _ => Admin::Snapshot,
            })
        });
    let ordered = (any::<(u64, Option<(u64, u64, bool)>)>(), blob()).prop_map(
        |((connection, place), command)| {
            let place =
                place.map(|(id, acked, in_session)| WritePosition { id, acked, in_session });
            Request::Ordered { connection, place, command }
        },
    );
    prop_oneof![
        blob().prop_map(Request::Propose),
        any::<u64>().prop_map(Request::Renew),
        any::<u64>().prop_map(Request::Forget),
        Just(Request::Status),
        admin,
        ordered,
    ]
}

/// Reads the first values of a generator, which are the same in each run.
fn coverage(strategy: &impl Strategy) -> Coverage {
    let mut runner = TestRunner::deterministic();
    Coverage::of((0..500).map(|_| strategy.new_tree(&mut runner).unwrap().current()))
}

#[test]
fn every_message_of_raft_is_drawn_with_every_field() {
    let enums = [
        variants!(Message: PreVote PreVoteReply RequestVote RequestVoteReply AppendEntries
            AppendEntriesReply Heartbeat HeartbeatReply FastHeartbeat FastHeartbeatReply TimeoutNow
            ReadIndex ReadIndexReply WantSnapshot Shortcut Priority),
        variants!(AppendOutcome: Accepted Rejected),
        variants!(Payload: Noop Command Membership),
        variants!(MemberRole: Voter Learner Standby Leaving),
        variants!(Shortcut: Stored Ask Confirm Offer),
        variants!(PriorityStep: Probe Echo Bid Chosen Wanted),
        variants!(Trouble: None Minor Severe),
    ];
    coverage(&message()).assert_complete(&enums, &[]);
}

#[test]
fn every_other_message_between_nodes_is_drawn_with_every_field() {
    let enums = [
        variants!(Handshake: Hello Challenge Proof Welcome Refused),
        variants!(RefusedWhy: Version Cluster Node Removed Incarnation Secret Malformed),
    ];
    coverage(&handshake()).assert_complete(&enums, &[]);
    let enums = [variants!(SnapshotMessage: Offer Piece Next Done Installing Refused)];
    coverage(&snapshot_message()).assert_complete(&enums, &[]);
    let enums = [
        variants!(Request: Propose Renew Admin Status Ordered Forget),
        variants!(Admin: AddMember PromoteMember RemoveMember MoveMember TransferLeadership Snapshot),
    ];
    coverage(&forwarded()).assert_complete(&enums, &[]);
}

/// Encodes a message with serde, which defines the wire format.
fn derived(message: &Message) -> Vec<u8> {
    rmp_serde::to_vec(message).unwrap()
}

proptest! {
    #[test]
    fn what_is_written_by_hand_is_what_serde_writes(message in message()) {
        prop_assert_eq!(&frame_of(std::slice::from_ref(&message))[SEAL_BYTES..], derived(&message));
    }

    /// No matter how a message is damaged, the specialized decoder agrees with serde.
    #[test]
    fn what_is_read_by_hand_is_what_serde_reads(
        bytes in damaged(message().prop_map(|message| derived(&message))),
    ) {
        let expected: Option<Message> = {
            let mut rest = bytes.as_slice();
            let mut reader = rmp_serde::Deserializer::new(&mut rest);
            reader.set_max_depth(16);
            let read = serde::Deserialize::deserialize(&mut reader).ok();
            read.filter(|_| rest.is_empty())
        };
        let read = decode_messages(&sealed(&bytes)).ok();
        prop_assert_eq!(read, expected.map(|message| vec![message]));
    }
}

fn frame_of(messages: &[Message]) -> Vec<u8> {
    let mut frame = BytesMut::new();
    for message in messages {
        encode_message(&mut frame, message);
    }
    frame.to_vec()
}

/// Gives a damaged body a valid seal.
fn sealed(body: &[u8]) -> Vec<u8> {
    [&seal_of(body), body].concat()
}

/// Changes some bytes and cuts the end off.
fn damaged(bytes: impl Strategy<Value = Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let changes = prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4);
    (bytes, changes, any::<prop::sample::Index>()).prop_map(|(mut bytes, changes, cut)| {
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        bytes.truncate(cut.index(2 * bytes.len()).max(1));
        bytes
    })
}

/// The size of decoded messages, counting each element as at least one byte.
fn held(messages: &[Message]) -> usize {
    let entry = |entry: &Entry| match &entry.payload {
        Payload::Noop => 1,
        Payload::Command(bytes) => 1 + bytes.len(),
        Payload::Membership(membership) => {
            let texts = membership.members.iter().map(|m| 1 + m.peer.len() + m.client.len());
            1 + texts.sum::<usize>()
        }
    };
    let message = |message: &Message| match message {
        Message::AppendEntries { entries, .. } => 1 + entries.iter().map(entry).sum::<usize>(),
        _ => 1,
    };
    messages.iter().map(message).sum()
}

proptest! {
    #[test]
    fn messages_come_back(messages in prop::collection::vec(message(), 0..8)) {
        prop_assert_eq!(decode_messages(&frame_of(&messages)), Ok(messages));
    }

    #[test]
    fn handshakes_come_back(handshake in handshake()) {
        prop_assert_eq!(decode_handshake(&encode_handshake(&handshake)), Ok(handshake));
    }

    #[test]
    fn the_messages_of_a_snapshot_come_back(message in snapshot_message()) {
        prop_assert_eq!(decode_snapshot(&encode_snapshot(&message)), Ok(message));
    }

    #[test]
    fn forwarded_requests_come_back_in_order(
        requests in prop::collection::vec((any::<u64>(), forwarded()), 0..6),
    ) {
        let mut decoder = Decoder::default();
        let messages = Encoder::default().requests(&requests);
        let read: Vec<_> = messages.iter().flat_map(|it| decoder.requests(it).unwrap()).collect();
        prop_assert_eq!(read, requests);
    }

    #[test]
    fn any_bytes_are_messages_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        if let Ok(messages) = decode_messages(&bytes) {
            prop_assert!(held(&messages) <= bytes.len());
        }
        let _ = decode_handshake(&bytes);
    }

    #[test]
    fn damaged_messages_hold_no_more_than_their_bytes(
        frames in prop::collection::vec(
            damaged(message().prop_map(|m| frame_of(&[m])[SEAL_BYTES..].to_vec())), 1..6),
    ) {
        let frame: Vec<u8> = frames.iter().flat_map(|body| sealed(body)).collect();
        if let Ok(messages) = decode_messages(&frame) {
            prop_assert!(held(&messages) <= frame.len());
        }
    }

    #[test]
    fn damaged_handshakes_never_panic(
        body in damaged(handshake().prop_map(|h| encode_handshake(&h)[SEAL_BYTES..].to_vec())),
    ) {
        let _ = decode_handshake(&sealed(&body));
    }
}

/// Claims a length of four gigabytes in every length field of a message.
#[test]
fn lengths_that_lie_are_errors() {
    let members = vec![Member::voter(NodeId(1), "p", "c")];
    let term = Term(1);
    let index = Index(1);
    let entry = |payload| Entry { term, index, payload };
    let entries = vec![
        entry(Payload::Command(Bytes::from_static(b"x"))),
        entry(Payload::Membership(Membership::of(members))),
    ];
    let prev = Position::default();
    let message = Message::AppendEntries { term, prev, commit: Index(0), entries };
    let frame = frame_of(&[message]);
    assert!(decode_messages(&frame).is_ok());
    let frame = &frame[SEAL_BYTES..];
    for place in 0..frame.len() {
        for tag in [0xc6, 0xdb, 0xdd, 0xdf] {
            let hostile = [&frame[..place], &[tag, 0xff, 0xff, 0xff, 0xff]].concat();
            assert!(decode_messages(&sealed(&hostile)).is_err(), "{tag:x} at {place}");
            let hostile = [&hostile, &frame[place..]].concat();
            assert!(decode_messages(&sealed(&hostile)).is_err(), "{tag:x} before {place}");
        }
    }
}

/// Excessive nesting must give an error, not a stack overflow.
#[test]
fn nesting_that_never_ends_is_an_error() {
    for tag in [0x91, 0x81] {
        let nested = vec![tag; 1_000_000];
        assert!(decode_messages(&sealed(&nested)).is_err());
        assert!(decode_handshake(&sealed(&nested)).is_err());
    }
}
