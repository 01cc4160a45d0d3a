//! The part of the program that runs nodes with `quorate-node`, and manages them.

use futures_util::Stream;
use quorate_node::client::{
    Addresses, Backup, BackupError, Builder, Client, Conflict, Error as ClientError, Leader,
    LeaseOp, MemberInfo, MemberLevel, NodeId, OTHER_CLUSTER_LOG, Op, OtherStore, PeerStatus,
    ReplaceError, RoundTrip, Safety, StateHash, Status, Successor, Transferred,
};
use quorate_node::{
    Condition, Config, Ended, Error, ErrorKind, Health, Leadership, LeadershipChanges,
    MemberHealth, Node, Verdict,
};

use super::{SOON, advice, text};

async fn nodes(count: u64) -> (Vec<Node>, Client) {
    let mut nodes = Vec::new();
    for config in Config::temporary_cluster(count).unwrap() {
        nodes.push(Node::start(config).await.unwrap());
    }
    let client = nodes[0].client().await.unwrap().with_deadline(SOON);
    client.put("a", "1").await.unwrap();
    (nodes, client)
}

/// How a program reacts to a node that does not start. The enum is non-exhaustive.
fn remedy(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::Config | ErrorKind::WrongData => "correct it",
        ErrorKind::AddressInUse | ErrorKind::DataInUse => "stop the other node",
        ErrorKind::Damaged | ErrorKind::Disk => "replace the disk",
        ErrorKind::Unreachable | ErrorKind::NotReady => "wait",
        ErrorKind::Ended | ErrorKind::Internal => "start again",
        _ => "read the message",
    }
}

fn reason(ended: Ended) -> String {
    match ended {
        Ended::Stopped => "stopped".to_owned(),
        Ended::Removed => "removed".to_owned(),
        Ended::Refused(why) | Ended::Disk(why) | Ended::Broken(why) => why,
        other => other.to_string(),
    }
}

fn takes_writes(verdict: Verdict) -> Option<bool> {
    match verdict {
        Verdict::Healthy | Verdict::Degraded => Some(true),
        Verdict::Stalled | Verdict::NoLeader | Verdict::NoQuorum => Some(false),
        Verdict::Unknown | Verdict::Split => None,
    }
}

fn treatment(condition: Condition) -> &'static str {
    match condition {
        Condition::Well => "none",
        Condition::Unreachable | Condition::CutOff | Condition::NoReport => "check the network",
        Condition::Behind | Condition::NeedsSnapshot => "wait",
        Condition::DiskHangs | Condition::DirectoryLost => "replace the disk",
    }
}

fn role(members: &[MemberInfo], id: NodeId) -> Option<&str> {
    members.iter().find(|member| member.id == id).map(|member| member.role.as_str())
}

#[tokio::test]
async fn a_node_inside_the_program() {
    let dir = tempfile::tempdir().unwrap();
    let config = || Config::alone(dir.path()).set("storage.min_free_bytes", 0);
    let node = Node::start(config()).await.unwrap();
    node.ready_within(SOON).await.unwrap();
    let builder: Builder = node.client_builder();
    builder.relay(false).connect().await.unwrap().put("a", "1").await.unwrap();
    assert_eq!(remedy(&Node::start(config()).await.unwrap_err()), "stop the other node");
    assert_eq!(node.stop().await, Ended::Stopped);
    assert_eq!(reason(node.ended().await), "stopped");
    assert_eq!(remedy(&node.ready().await.unwrap_err()), "start again");

    let node = Node::start(config()).await.unwrap();
    let address: &str = node.address();
    let client = Client::builder().endpoint(address).short_lived(true).connect().await.unwrap();
    assert_eq!(text(client.get("a").await.unwrap().entry).unwrap(), "1");
    node.stop().await;
    let missing: Result<Config, Error> = Config::load(dir.path().join("missing.toml"));
    assert!(missing.is_err());
    let error: Box<dyn std::error::Error + Send + Sync> = Config::parse("[").unwrap_err().into();
    assert!(!error.to_string().is_empty());
    let wrong = Node::start(Config::temporary().unwrap().node(9)).await.unwrap_err();
    assert_eq!(remedy(&wrong), "correct it");
    let _: &'static str = wrong.code();
    let _: fn() -> Builder = Builder::from_env;
    assert!(Client::builder().endpoint("127.0.0.1:1").token_file(dir.path()).start().is_err());
}

#[tokio::test]
async fn a_cluster_inside_the_program_and_its_status() {
    let mut nodes = Vec::new();
    for config in Config::temporary_cluster(3).unwrap() {
        nodes.push(Node::start(config).await.unwrap());
    }
    let client = nodes[0].client().await.unwrap();
    client.put("a", "1").await.unwrap();
    let status: Status = client.status().await.unwrap();
    let Status { cluster_id, store, state_hash: StateHash { index, hash }, .. } = status;
    let numbers: [u64; 3] = [cluster_id, store, index];
    assert!(numbers.iter().all(|number| *number > 0) && !hash.is_empty());
    assert_eq!(status.levels.len(), 3);
    assert!(
        status.levels.iter().all(|MemberLevel { id: NodeId(id), level }| *id > 0 && *level < 99)
    );
    assert!(status.round_trips.iter().all(|RoundTrip { id, .. }| id.0 != status.node));
    assert!(status.peers.iter().all(|PeerStatus { id, .. }| *id != status.node));
    assert_eq!(status.conflicts.first().map(|Conflict { id, kind }| (id, kind)), None);
    let other = status.other_stores.first();
    assert_eq!(other.map(|OtherStore { id, peer, store }| (id, peer, store)), None);
    assert_eq!(status.successor.map(|Successor { id, wait_ms }| (id, wait_ms)), None);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_node_reports_on_itself() {
    let (nodes, _client) = nodes(1).await;
    let node = &nodes[0];
    let id: NodeId = node.id();
    let Leadership { is_leader, leader, term, .. } = node.leadership();
    assert!(is_leader && node.is_leader() && leader == Some(id) && term > 0);
    let status: Status = node.status().await.unwrap();
    let Status { size_bytes, quota_bytes, oldest_revision, revision, .. } = status;
    assert!(size_bytes < quota_bytes && oldest_revision <= revision);
    let _: [u64; 2] = [status.history_ms, status.history_bytes];
    assert!(status.causes.keys().all(|alarm| status.has_alarm(alarm)));
    assert!(status.never_met.is_empty() && status.copy.is_none());

    let health: Health = node.health().await.unwrap();
    assert!(health.to_string().contains("1 of 1 voters up"));
    let Health { verdict, may_lose, members, alarms, .. } = health;
    let _: Vec<String> = alarms;
    assert_eq!((takes_writes(verdict), may_lose), (Some(true), Some(0)));
    let [MemberHealth { member, votes, condition }] = &members[..] else { panic!("{members:?}") };
    assert!(member.id == id && *votes && treatment(*condition) == "none");
    let metrics: String = node.metrics().await.unwrap();
    assert!(metrics.contains("quorate_raft_is_leader 1"));

    let mut changes: LeadershipChanges = node.leadership_changes();
    let _: &dyn Stream<Item = Leadership> = &changes;
    assert!(changes.next().await.unwrap().is_leader);
    node.stop().await;
    assert_eq!(changes.next().await, Some(Leadership::default()));
    assert_eq!(changes.next().await, None);
}

#[tokio::test]
async fn a_client_manages_the_members() {
    let (nodes, client) = nodes(3).await;
    let old = client.status().await.unwrap().leader.unwrap().id;
    let Transferred { leader: Leader { id, address: _ }, term, .. } =
        client.transfer_leadership(None).await.unwrap();
    assert!(id != old && term > 1);
    client.await_voter(old, SOON).await.unwrap();

    // No node runs at these addresses.
    let free = quorate_harness::free_addresses(3);
    let new = NodeId(4);
    let members = client.add_standby(new, &free[0], &free[1]).await.unwrap();
    assert_eq!(role(&members, new), Some("standby"));
    let to = Addresses { peer: None, client: Some(free[2].clone()) };
    let members = client.move_member(new, to).await.unwrap();
    assert!(members.iter().any(|member| member.client == free[2]));
    for safety in [Safety::Checked, Safety::Forced] {
        match safety {
            Safety::Checked | Safety::Forced => {}
        }
        let refused = client.promote_member(NodeId(9), safety).await;
        assert!(matches!(refused, Err(ClientError::NotExecuted { .. })), "{refused:?}");
    }
    assert_eq!(role(&client.remove_member(new, Safety::Checked).await.unwrap(), new), None);
    let members = client.add_member(NodeId(5), &free[0], &free[1]).await.unwrap();
    assert_eq!(role(&members, NodeId(5)), Some("learner"));
    match client.replace_member(NodeId(9), Addresses::default(), Safety::Checked).await {
        Err(ReplaceError::Removing(ClientError::NotExecuted { .. })) => {}
        Err(ReplaceError::Adding { peer, client, error }) => panic!("{peer} {client}: {error}"),
        other => panic!("{other:?}"),
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_client_names_its_cluster_and_saves_backups() {
    let (nodes, client) = nodes(1).await;
    let dir = tempfile::tempdir().unwrap();
    let saved = client.save_backup(dir.path().join("all.backup")).await.unwrap();
    let Backup { cluster, revision, keys, .. } = saved.clone();
    assert!(revision > 1 && keys == 1);
    assert_eq!(client.save_stale_backup(dir.path().join("stale.backup")).await.unwrap(), saved);
    match client.save_backup(dir.path().join("missing/all.backup")).await {
        Err(BackupError::File { path, error }) => {
            assert!(path.starts_with(&dir) && error.kind() == std::io::ErrorKind::NotFound);
        }
        Err(BackupError::Client(error)) => panic!("{}", advice(&error)),
        other => panic!("{other:?}"),
    }
    let builder = nodes[0].client_builder().cluster(cluster).learn_members(false);
    assert_eq!(text(builder.connect().await.unwrap().get("a").await.unwrap().entry).unwrap(), "1");
    assert_eq!(OTHER_CLUSTER_LOG, "quorate_client::other_cluster");
    let _: fn(&Op) -> bool = |op| matches!(op, Op::Lease(LeaseOp::EndWhenEmpty(_)));
}

#[tokio::test]
async fn a_node_of_a_test_requires_tokens() {
    let node = Node::start(Config::temporary().unwrap()).await.unwrap();
    let secret: String = node.require_tokens().await.unwrap();
    let admin = node.client_builder().token(secret).connect().await.unwrap();
    admin.put("a", "1").await.unwrap();
    let refused = node.client_builder().start().unwrap().get("a").await.unwrap_err();
    assert_eq!(advice(&refused), "ask for the right");
    node.stop().await;
}
