//! The kinds of decision at a node's start. A campaign reports those that no seed reaches, because
//! only other tests check them.

use quorate_core::start::{Cause, Decision, PeerQuestion, Step};

/// The name of a kind, and whether a decision belongs to it.
type Kind = (&'static str, fn(&Decision) -> bool);

/// Every kind.
pub const KINDS: &[Kind] = &[
    ("start", |it| matches!(it, Decision::Start)),
    ("repair the checkpoint", |it| matches!(it, Decision::Repair { .. })),
    ("found", |it| matches!(it, Decision::Bootstrap)),
    ("join", |it| matches!(it, Decision::Join(_))),
    ("take over", |it| matches!(it, Decision::TakeOver { .. })),
    ("force", |it| matches!(it, Decision::Force)),
    ("read more", |it| matches!(it, Decision::Read(_))),
    ("wait for the listed nodes", |it| matches!(it, Decision::Wait(PeerQuestion::ListedNodes))),
    ("wait for the cluster to join", |it| {
        matches!(it, Decision::Wait(PeerQuestion::ClusterToJoin))
    }),
    ("wait for members with data", |it| {
        matches!(it, Decision::Wait(PeerQuestion::MembersWithData))
    }),
    ("finish a switch", |it| matches!(it, Decision::Prepare(Step::FinishSwitch))),
    ("set data aside", |it| matches!(it, Decision::Prepare(Step::SetDataAside))),
    ("record a fence", |it| matches!(it, Decision::Prepare(Step::RecordFenced(_)))),
    ("forget a fence", |it| matches!(it, Decision::Prepare(Step::ForgetFenced))),
    ("discard a first start", |it| matches!(it, Decision::Prepare(Step::Discard))),
    ("refuse a directory in use", |it| refuses(it, Cause::InUse)),
    ("refuse an interrupted restore", |it| refuses(it, Cause::InterruptedRestore)),
    ("refuse a fenced node", |it| refuses(it, Cause::Fenced)),
    ("refuse etcd's files", |it| refuses(it, Cause::EtcdsFiles)),
    ("refuse foreign files", |it| refuses(it, Cause::Foreign)),
    ("refuse a newer format", |it| refuses(it, Cause::Newer)),
    ("refuse a damaged identity", |it| refuses(it, Cause::DamagedIdentity)),
    ("refuse a damaged log", |it| refuses(it, Cause::DamagedLog)),
    ("refuse an unreadable file", |it| refuses(it, Cause::Unreadable)),
    ("refuse another engine", |it| refuses(it, Cause::OtherEngine)),
    ("refuse another cluster", |it| refuses(it, Cause::OtherCluster)),
];

pub(super) fn kind(decision: &Decision) -> &'static str {
    KINDS.iter().find(|(_, is_it)| is_it(decision)).expect("each decision is listed").0
}

fn refuses(decision: &Decision, cause: Cause) -> bool {
    matches!(decision, Decision::Refuse(refusal) if refusal.cause == cause)
}
