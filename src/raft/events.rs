//! The events that a [`Node`](super::Node) reports, for its log output and the web UI.

use std::fmt;

use crate::types::{Index, NodeId, Position, Term};

/// An event that is worth logging.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The node is a follower, with or without a known leader.
    Follows {
        /// The term.
        term: Term,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The node asks for pre-votes.
    AsksPreVotes {
        /// The term it would campaign in.
        term: Term,
    },
    /// The node became a candidate.
    Campaigns {
        /// The term.
        term: Term,
    },
    /// The node became the leader.
    Leads {
        /// The term.
        term: Term,
        /// The index of the term's no-op.
        from: Index,
    },
    /// The node stopped leading.
    SteppedDown {
        /// The term it led.
        term: Term,
        /// The reason.
        why: StepDownReason,
        /// How many writes end as unknown.
        unknown: usize,
    },
    /// The node granted its vote.
    Voted {
        /// The term.
        term: Term,
        /// The candidate.
        candidate: NodeId,
    },
    /// The node granted a pre-vote.
    WouldVote {
        /// The term.
        term: Term,
        /// The candidate.
        candidate: NodeId,
    },
    /// The node refused a vote or a pre-vote.
    NoVote {
        /// The term.
        term: Term,
        /// Whether the request was for a pre-vote.
        would: bool,
        /// The candidate.
        candidate: NodeId,
        /// The reason.
        why: NoVote,
    },
    /// The leader committed the first entry of its term, and can now serve requests.
    Serves {
        /// The term.
        term: Term,
    },
    /// The node removed entries that conflict with the leader's.
    Truncated {
        /// The first one removed.
        from: Index,
        /// How many entries were removed.
        count: u64,
    },
    /// A leader's log differs from this node's committed entries, so other nodes have lost data. The
    /// node has kept its log, and the caller must stop it before it carries out any effect.
    Diverged {
        /// The leader's entry.
        theirs: Position,
        /// This node's commit index.
        commit: Index,
    },
    /// A follower has lost entries that it had acknowledged. If it is this node, the caller must
    /// record that durably, and never start on this log again.
    WentBack {
        /// The follower, or this node.
        peer: NodeId,
        /// The last entry that it had acknowledged.
        acknowledged: Index,
        /// Where its log ends now.
        last: Index,
    },
    /// The node dropped a message that no correct node would send.
    Dropped {
        /// The sender.
        from: NodeId,
        /// What was wrong.
        what: &'static str,
    },
    /// A follower needs a snapshot: the entries that it lacks are gone, or larger than the state.
    NeedsSnapshot {
        /// The follower.
        peer: NodeId,
    },
    /// A follower has a snapshot now.
    SnapshotSent {
        /// The follower.
        peer: NodeId,
        /// The snapshot's last index.
        index: Index,
    },
    /// A new membership is in effect.
    Members {
        /// The index of its entry; 0 if it came from a snapshot.
        index: Index,
        /// The voters.
        voters: Vec<NodeId>,
        /// Members that do not vote.
        others: Vec<NodeId>,
        /// Whether a change is under way.
        joint: bool,
    },
    /// The leader started a leadership transfer.
    Transfers {
        /// The target.
        to: NodeId,
        /// What caused the transfer.
        cause: TransferCause,
    },
    /// Leadership was not handed over.
    TransferFailed {
        /// The target.
        to: NodeId,
    },
    /// A snapshot is installed.
    Installed {
        /// The last entry that the snapshot covers.
        position: Position,
        /// Whether the log was replaced, too.
        reset: bool,
    },
}

/// Why a node refuses a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoVote {
    /// The node hears a leader, or is the leader.
    HearsLeader,
    /// The node is already in the requested term or a later one.
    LateTerm,
    /// The node's log is newer than the candidate's.
    Lacks {
        /// This node's last entry.
        own: Position,
        /// The candidate's last entry.
        theirs: Position,
    },
    /// The node has already voted in that term, or knows its leader.
    Given,
    /// A leader's read lease may still depend on this node not voting.
    Promised,
}

/// Why a leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferCause {
    /// An operator asked for it, or the node is stopping.
    Asked,
    /// The target has a higher priority.
    Priority,
    /// The leader has more [trouble](super::Trouble) than the target.
    Trouble,
    /// The target applies entries, and the leader does not.
    Stuck,
}

impl fmt::Display for NoVote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoVote::HearsLeader => f.write_str("it hears a leader"),
            NoVote::LateTerm => f.write_str("it is in that term or a later one"),
            NoVote::Lacks { own, theirs } => {
                write!(f, "its log ends at {own}, the candidate's at {theirs}")
            }
            NoVote::Given => f.write_str("it has already voted or has a leader"),
            NoVote::Promised => f.write_str("it has promised a leader to elect nobody for now"),
        }
    }
}

/// Why a leader stepped down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepDownReason {
    /// The leader has not heard from a quorum for an election timeout.
    NoQuorum,
    /// The leader's disk has not synced for an election timeout.
    DiskStalled,
    /// The leader was asked to step down.
    Asked,
    /// The leader saw a higher term.
    HigherTerm,
    /// The leader is no longer a voter.
    Removed,
    /// The leader's state is wrong.
    WrongState,
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StepDownReason::NoQuorum => "no quorum heard from for an election timeout",
            StepDownReason::DiskStalled => "own disk has not synced for an election timeout",
            StepDownReason::Asked => "asked to",
            StepDownReason::HigherTerm => "saw a higher term",
            StepDownReason::Removed => "no longer a voter",
            StepDownReason::WrongState => "own state is wrong",
        })
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Follows { term, leader: Some(leader) } => {
                write!(f, "term {term}: follower of node {leader}")
            }
            Note::Follows { term, leader: None } => write!(f, "term {term}: follower, no leader"),
            Note::AsksPreVotes { term } => {
                write!(f, "term {term}: would campaign, asks for pre-votes")
            }
            Note::Campaigns { term } => write!(f, "term {term}: candidate"),
            Note::Leads { term, from } => write!(f, "term {term}: leader from index {from}"),
            Note::SteppedDown { term, why, unknown } => {
                write!(f, "term {term}: stepped down: {why} ({unknown} writes unknown)")
            }
            Note::Voted { term, candidate } => write!(f, "term {term}: voted for node {candidate}"),
            Note::WouldVote { term, candidate } => {
                write!(f, "term {term}: would vote for node {candidate}")
            }
            Note::NoVote { term, would, candidate, why } => {
                let word = if *would { "would not vote" } else { "no vote" };
                write!(f, "term {term}: {word} for node {candidate}: {why}")
            }
            Note::Serves { term } => write!(f, "term {term}: committed its first entry"),
            Note::Truncated { from, count } => {
                write!(f, "removed {count} conflicting entries from index {from}")
            }
            Note::Diverged { theirs, commit } => write!(
                f,
                "the leader's entry {theirs} conflicts with the entries committed here, up to {commit}"
            ),
            Note::WentBack { peer, acknowledged, last } => write!(
                f,
                "the log of node {peer} went back from index {acknowledged} to {last}, as on an older \
                 copy of its data directory, so it counts in no quorum: stop it, and run quorate \
                 member replace {peer}"
            ),
            Note::Dropped { from, what } => write!(f, "dropped a message from node {from}: {what}"),
            Note::NeedsSnapshot { peer } => {
                write!(f, "node {peer} lacks too much of the log and gets a snapshot")
            }
            Note::SnapshotSent { peer, index } => {
                write!(f, "node {peer} has the snapshot up to index {index}")
            }
            Note::Members { index, voters, others, joint } => {
                let list = |ids: &[NodeId]| {
                    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
                };
                let change = if *joint { ", a change is under way" } else { "" };
                write!(f, "members from index {index}: voters {}", list(voters))?;
                if !others.is_empty() {
                    write!(f, "; without a vote {}", list(others))?;
                }
                f.write_str(change)
            }
            Note::Transfers { to, cause } => {
                let why = match cause {
                    TransferCause::Asked => "",
                    TransferCause::Priority => ", which has a higher priority",
                    TransferCause::Stuck => ", because this node does not apply entries",
                    TransferCause::Trouble => {
                        ", because this node has an alarm or little disk space"
                    }
                };
                write!(f, "hands leadership over to node {to}{why}")
            }
            Note::TransferFailed { to } => {
                write!(f, "leadership did not go to node {to} in time, and stays here")
            }
            Note::Installed { position, reset } => {
                let log = if *reset { "the log begins after it" } else { "the log goes on" };
                write!(f, "installed the snapshot up to {position}; {log}")
            }
        }
    }
}
