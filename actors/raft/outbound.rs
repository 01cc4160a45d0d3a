//! RaftActor's output: frames for the peers, and log lines.

use std::collections::BTreeMap;

use actix::Addr;
use bytes::{Bytes, BytesMut};
use quorate_core::raft::{self, Note};
use quorate_core::types::NodeId;
use quorate_core::wire::peer::encode_message;

use crate::messages::Transmit;
use crate::peer::PeerActor;
use crate::view::links::ReturnPaths;

/// Sends messages to the peers. Identical messages, as up-to-date followers get, are encoded once.
pub(crate) fn transmit(
    messages: Vec<(NodeId, raft::Message)>,
    peers: &BTreeMap<NodeId, (String, Addr<PeerActor>)>,
    return_paths: &ReturnPaths,
) {
    let mut frames: BTreeMap<NodeId, Vec<Bytes>> = BTreeMap::new();
    let mut encoded: Vec<(raft::Message, Bytes)> = Vec::new();
    for (to, message) in messages {
        if matches!(message, raft::Message::FastHeartbeat { .. }) {
            return_paths.send(to, &message);
            continue;
        }
        let known = encoded.iter().find(|(other, _)| same_content(other, &message));
        let bytes = match known {
            Some((_, bytes)) => bytes.clone(),
            None => {
                let mut out = BytesMut::new();
                encode_message(&mut out, &message);
                let bytes = out.freeze();
                encoded.push((message, bytes.clone()));
                bytes
            }
        };
        frames.entry(to).or_default().push(bytes);
    }
    for (to, frames) in frames {
        if let Some((_, peer)) = peers.get(&to) {
            peer.do_send(Transmit(frames));
        }
    }
}

/// Whether two messages have the same encoding. The entries need not be compared: one leader's
/// entries between the same indexes are identical.
fn same_content(a: &raft::Message, b: &raft::Message) -> bool {
    use raft::Message::AppendEntries;
    match (a, b) {
        (
            AppendEntries { term: t1, prev: p1, commit: c1, entries: e1 },
            AppendEntries { term: t2, prev: p2, commit: c2, entries: e2 },
        ) => t1 == t2 && p1 == p2 && c1 == c2 && e1.len() == e2.len(),
        _ => false,
    }
}

/// Logs a note from the core at the appropriate level.
pub(crate) fn log_note(note: &Note) {
    match note {
        Note::Dropped { .. } | Note::NeedsSnapshot { .. } => log::warn!("raft: {note}"),
        Note::Voted { .. }
        | Note::AsksPreVotes { .. }
        | Note::WouldVote { .. }
        | Note::NoVote { .. }
        | Note::Serves { .. } => log::debug!("raft: {note}"),
        Note::Follows { .. }
        | Note::Campaigns { .. }
        | Note::Leads { .. }
        | Note::SteppedDown { .. }
        | Note::SnapshotSent { .. }
        | Note::Members { .. }
        | Note::Transfers { .. }
        | Note::TransferFailed { .. }
        | Note::Installed { .. }
        | Note::Truncated { .. } => log::info!("raft: {note}"),
    }
}
