//! No decision reads a message that is meant for people. The exceptions are texts for which a
//! released wire format or public type has no other place. Each has one reader, which shares its
//! words with the writer, and is pinned here: 0.9.0 sends and reads those words.

use quorate_actors::node_status::STATE_HANGS;
use quorate_actors::peer_actor::handshake::Refusal;
use quorate_client::http::refusal::{self as http, RefusalKind};
use quorate_core::replica::refusals::is_change_refusal;
use quorate_core::wire::peer::{Refused, RefusedWhy};
use quorate_protocol::client::Symptom;
use quorate_protocol::types::{ChangeRefusal, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::StepDownReason;
use quorate_state::kv::copy::is_copying;
use quorate_state::kv::{Quota, is_reused_id, users};
use quorate_tools::grpc::Fault;

/// The files that may look into a message. Besides those readers, they read the texts of libraries,
/// or only choose the words that are printed.
const READERS: &[&str] = &[
    "actors/peer_actor/dial_errors.rs",
    "actors/peer_actor/handshake/refusal.rs",
    "src/backup/input.rs",
    "src/client/http/refusal.rs",
    "src/etcd/errors.rs",
    "src/etcd/json/mod.rs",
    "src/net/tls/handshake_errors.rs",
    "src/protocol/client/mod.rs",
    "src/protocol/client/symptom.rs",
    "src/protocol/wire/client/failure.rs",
    "src/state/kv/copy/mod.rs",
    "src/state/kv/quotas.rs",
    "src/state/kv/sessions/request_hash.rs",
    "src/store/sled_db.rs",
    "src/tools/grpc/responses.rs",
];

/// Whether a line searches or compares a value that has one of the usual names of a message.
fn reads_a_message(line: &str) -> bool {
    let names = ["message", "reason", "why", "what", "said", "error", "error.to_string()"];
    let searches = [
        ".contains(",
        ".starts_with(",
        ".ends_with(",
        ".strip_prefix(",
        ".strip_suffix(",
        ".split_once(",
        ".rsplit_once(",
        " == \"",
        " != \"",
    ];
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let mut found = searches.iter().flat_map(|search| line.match_indices(*search));
    found.any(|(at, _)| {
        let mut before = names.iter().filter_map(|name| line[..at].strip_suffix(name));
        before.any(|start| !start.ends_with(is_in_name))
    })
}

#[test]
fn only_the_known_readers_look_into_a_message() {
    let is_product = |name: &str| {
        (name.starts_with("src/") || name.starts_with("actors/"))
            && !["tests", "src/sim/", "/simulation/"].iter().any(|part| name.contains(part))
    };
    let reads = |text| {
        super::code(text).take_while(|line| !line.starts_with("mod tests {")).any(reads_a_message)
    };
    let files = super::all();
    let found = files.iter().filter(|(name, text)| is_product(name) && reads(text));
    let found: Vec<_> = found.map(|(name, _)| name.as_str()).collect();
    assert_eq!(found, READERS, "let the error carry an enum, and decide by that");
}

#[test]
fn the_refusals_that_0_9_0_sends_to_peers_are_understood() {
    let read = |why, reason: &str| Refusal::of(&Refused { why, reason: reason.to_owned() });
    let forced = "node 1 has removed all other members with --force-new-cluster. Run";
    assert_eq!(read(RefusedWhy::Removed, forced), Refusal::ForcedCluster);
    let other_disk = "another store. It had another disk at first contact";
    assert_eq!(read(RefusedWhy::Cluster, other_disk), Refusal::OtherStoreAndDisk);
    assert_eq!(read(RefusedWhy::Removed, "was removed"), Refusal::Plain(RefusedWhy::Removed));
}

#[test]
fn the_failures_that_0_9_0_sends_are_understood() {
    let quota = r#"out of space: the keys under "a/" have a quota of 1 KiB, which"#;
    let quota = Failure::new(ErrorCode::Overloaded, quota);
    assert!(quota.is_out_of_space());
    assert_eq!(Quota::exceeded_in(&quota), Some(r#""a/""#));

    let reused = "id 1 of session 2 was already used for a different request: this one was not \
                  executed, and needs a new id";
    assert!(is_reused_id(&Failure::new(ErrorCode::BadRequest, reused)));
    assert!(is_copying(&Failure::new(ErrorCode::Unsupported, "this cluster is copying an etcd")));

    let full = "9 connections are open, the limit is 9 (limits.connections)";
    assert_eq!(Symptom::all_in(full), [Symptom::TooManyConnections]);

    let stale = quorate_etcd::Error::from(Failure::new(ErrorCode::StaleRequest, "old"));
    assert_eq!(stale.message, "old [stale_request]");
    assert_eq!(stale.cause(), Some(ErrorCode::StaleRequest));
}

#[test]
fn the_refused_changes_of_members_that_0_9_0_sends_are_understood() {
    let id = NodeId(4);
    let texts = [
        (
            ChangeRefusal::UnderWay,
            "another change of the members is under way: retry when it is done",
        ),
        (ChangeRefusal::Unknown(id), "node 4 is not a member"),
        (ChangeRefusal::NothingToChange(id), "node 4 is already in the requested role"),
        (ChangeRefusal::NoVoterLeft, "no voter would be left"),
        (
            ChangeRefusal::NotCaughtUp(id),
            "node 4 has not caught up with the log: as a voter it would hold up every write",
        ),
        (
            ChangeRefusal::WouldLoseQuorum,
            "fewer than a quorum of the voters after the change are reachable now, so nothing could \
             be written any more",
        ),
        (
            ChangeRefusal::WouldCutVoter(id),
            "node 4 does not advertise that peer address, and no quorum is reachable without it. \
             Check the id, and start the other voters first. --force skips this check",
        ),
        (
            ChangeRefusal::WouldCutLeader(id),
            "node 4 leads and does not advertise that peer address, so it would lose its quorum. \
             Check the id, and run `quorate leader transfer` first. --force skips this check",
        ),
        (
            ChangeRefusal::AddressTaken(id),
            "node 4 has that address: each member needs its own. If node 4 is gone for good, remove \
             it first",
        ),
    ];
    for (why, text) in texts {
        let failure = Failure::new(ErrorCode::BadRequest, format!("nothing was changed: {text}"));
        assert!(is_change_refusal(&failure, why), "{text}");
    }
}

#[test]
fn the_refused_changes_of_users_that_0_9_0_sends_are_understood() {
    use users::Refusal as Why;
    let texts = [
        (Why::UserExists, "user name already exists"),
        (Why::NoUser, "user name not found"),
        (Why::RoleExists, "role name already exists"),
        (Why::NoRole, "role name not found"),
        (Why::RoleNotGranted, "role is not granted to the user"),
        (Why::PermissionNotGranted, "permission is not granted to the role"),
        (Why::NoRootUser, "root user does not exist"),
        (Why::NoRootRole, "root user does not have root role"),
        (Why::LocksOutRoot, "invalid auth management"),
        (Why::NoPassword, "the user was added without a password: delete it and add it again"),
        (Why::Full, "the users and roles would exceed 1 MiB: delete some"),
        (
            Why::TokensRequired,
            "the cluster requires Quorate's own tokens: `quorate auth mode off` opens it",
        ),
        (
            Why::TokensUnprotected,
            "the cluster has tokens, and would be open to everybody: first run `quorate auth mode \
             require`, or `quorate token revoke` for each token",
        ),
    ];
    for (why, text) in texts {
        assert_eq!(Why::of(&Failure::new(ErrorCode::BadRequest, text)), Some(why));
    }
}

#[test]
fn the_reports_that_0_9_0_sends_are_understood() {
    let kind = |status, text: &str| {
        http::Refusal::of(&http::of_status(status, Some(text.to_owned()))).unwrap().kind()
    };
    assert_eq!(kind(503, "not ready: takeover of etcd: waiting"), RefusalKind::Takeover);
    assert_eq!(kind(503, "not ready: no leader"), RefusalKind::NotReady);
    assert_eq!(kind(404, "n4 is not a member"), RefusalKind::Other);

    assert_eq!(STATE_HANGS, "the node does not apply entries");
    let reasons = [
        (StepDownReason::NoQuorum, "no quorum heard from for an election timeout"),
        (StepDownReason::DiskStalled, "own disk has not synced for an election timeout"),
        (StepDownReason::Asked, "asked to"),
        (StepDownReason::Removed, "no longer a voter"),
        (StepDownReason::WrongState, "own state is wrong"),
    ];
    for (reason, text) in reasons {
        assert_eq!(reason.to_string(), text);
    }
}

#[test]
fn the_errors_of_etcd_are_understood() {
    let texts = [
        ("mvcc: required revision has been compacted", Some(Fault::Compacted)),
        ("revision of auth store is old", Some(Fault::OldLogin)),
        ("user name is empty", Some(Fault::Rights)),
        ("authentication failed, invalid user ID or password", Some(Fault::Rights)),
        ("permission denied", Some(Fault::Rights)),
        ("invalid auth token", Some(Fault::Rights)),
        ("no leader", None),
    ];
    for (text, fault) in texts {
        assert_eq!(Fault::of(&format!("etcdserver: {text}")), fault, "{text}");
    }
}

/// The Python, JavaScript and Go clients look for these words, in any node's answer.
#[test]
fn nodes_still_write_the_words_that_0_9_0_reads() {
    let written = [
        ("src/state/watch/", "this connection has {there} watches, the limit is {"),
        ("src/core/forward/", "the request was executed, but "),
        ("src/core/wire/", "the request was executed, but "),
        ("src/etcd/kv/", "the write was executed, but "),
        ("src/etcd/kv/", "the transaction was executed, but "),
        ("src/server/etcd/", " [place_gone]\""),
    ];
    let files = super::all();
    for (folder, words) in written {
        let mut files = files.iter().filter(|(name, _)| name.starts_with(folder));
        assert!(
            files.any(|(name, text)| !name.contains("tests") && text.contains(words)),
            "{words}"
        );
    }
}
