//! A program written against version 0.4.0, with what is new in the client and in `quorate-node`.
//! Do not change it: what fails to compile or to run here breaks programs that people have.

use futures_util::Stream;
use quorate_node::client::{
    Addresses, Backup, BackupError, Client, Committed, Error as ClientError, Leader, LeaseOp,
    MemberInfo, NodeId, OTHER_CLUSTER_LOG, Op, Queued, ReplaceError, Safety, Status, Transferred,
    Txn,
};
use quorate_node::{
    Condition, Config, Health, Leadership, LeadershipChanges, MemberHealth, Node, Verdict,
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

fn takes_writes(verdict: Verdict) -> Option<bool> {
    match verdict {
        Verdict::Healthy | Verdict::Degraded => Some(true),
        Verdict::Stalled | Verdict::NoLeader | Verdict::NoQuorum => Some(false),
        Verdict::Unknown | Verdict::Split => None,
    }
}

fn remedy(condition: Condition) -> &'static str {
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
    assert!(member.id == id && *votes && remedy(*condition) == "none");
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
async fn a_transaction_queues_a_job() {
    let (_nodes, client) = nodes(1).await;
    let queue = client.queue("mail");
    let Queued { number, committed, .. } =
        queue.put_if("1", Txn::new().if_absent("a")).await.unwrap();
    let committed: Committed = committed;
    assert!(number.is_none() && !committed.succeeded);
    let lock = client.lock("job");
    let queued = lock.run_fallible(async |held| {
        Ok(queue.put_if("2", Txn::new().if_held(held).put("b", "2")).await?.number)
    });
    let number: Option<u64> = queued.await.unwrap();
    assert!(number.is_some());
    assert_eq!(queue.count().await.unwrap(), (1, 0));
}
