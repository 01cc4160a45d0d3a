//! A program learns from its node who leads and how the cluster is.

use quorate_client::NodeId;
use quorate_harness::wait_for;
use quorate_node::{Condition, Config, ErrorKind, Leadership, LeadershipChanges, Node, Verdict};
use tokio::time::timeout;

use crate::{TIMEOUT, leader_among, start_all};

async fn next_with(changes: &mut LeadershipChanges, is: impl Fn(Leadership) -> bool) -> Leadership {
    let finding = async {
        loop {
            let now = changes.next().await.unwrap();
            if is(now) {
                return now;
            }
        }
    };
    timeout(TIMEOUT, finding).await.unwrap()
}

/// Makes the node at `place` the leader. On a busy machine, another may win the election.
async fn make_leader(nodes: &[Node], place: usize) {
    let client = nodes[0].client().await.unwrap();
    let to = nodes[place].id();
    let has_won =
        async || client.transfer_leadership(Some(to)).await.ok().filter(|it| it.leader.id == to);
    wait_for("transfer", TIMEOUT, has_won).await;
}

#[tokio::test]
async fn each_node_knows_its_id_and_hears_when_it_gains_or_loses_the_lead() {
    let nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    assert_eq!(nodes.iter().map(Node::id).collect::<Vec<_>>(), [1, 2, 3].map(NodeId));
    let old = leader_among(&nodes).await;
    let new = (old + 1) % 3;
    let mut of_old = nodes[old].leadership_changes();
    let mut of_new = nodes[new].leadership_changes();
    let first = next_with(&mut of_old, |now| now.leader.is_some()).await;
    make_leader(&nodes, new).await;
    let gained = next_with(&mut of_new, |now| now.is_leader).await;
    let lost = next_with(&mut of_old, |now| now.leader == Some(nodes[new].id())).await;
    assert!(gained.term > first.term && !lost.is_leader, "{first:?}, {gained:?}, {lost:?}");
    for node in &nodes {
        assert_eq!(node.status().await.unwrap().node, node.id().0);
    }
}

#[tokio::test]
async fn a_stream_that_is_not_read_holds_up_nothing_and_then_has_the_latest_term() {
    let nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let mut changes = nodes[0].leadership_changes();
    make_leader(&nodes, 0).await;
    next_with(&mut changes, |now| now.is_leader).await;
    for place in [1, 2, 0].repeat(3) {
        make_leader(&nodes, place).await;
    }
    let leads = async || Some(nodes[0].leadership()).filter(|now| now.is_leader);
    let latest = wait_for("lead", TIMEOUT, leads).await;
    let next = timeout(TIMEOUT, changes.next()).await.unwrap().unwrap();
    assert!(next.term >= latest.term || next.leader.is_none(), "{next:?}, {latest:?}");
}

#[tokio::test]
async fn a_leader_hears_that_it_has_lost_its_quorum() {
    let mut nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let leader = nodes.swap_remove(leader_among(&nodes).await);
    let mut changes = leader.leadership_changes();
    drop(nodes);
    assert!(!next_with(&mut changes, |now| now.leader.is_none()).await.is_leader);
}

#[tokio::test]
async fn the_stream_ends_with_its_node_and_its_last_item_has_no_leader() {
    let config = Config::temporary().unwrap();
    let node = Node::start(config.clone()).await.unwrap();
    let mut changes = node.leadership_changes();
    next_with(&mut changes, |now| now.is_leader).await;
    node.stop().await;
    assert!(!node.is_leader());
    assert_eq!(node.metrics().await.unwrap_err().kind(), ErrorKind::Ended);
    // Neither the stream nor the node's handle keeps the directory locked.
    let _again = Node::start(config).await.unwrap();
    assert_eq!(changes.next().await, Some(Leadership::default()));
    assert_eq!([changes.next().await, changes.next().await], [None, None]);
}

#[tokio::test]
async fn a_follower_reports_the_health_of_the_cluster_as_it_loses_members() {
    let mut nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let follower = nodes.swap_remove((leader_among(&nodes).await + 1) % 3);
    let health_with = async |verdict| {
        let such = async || follower.health().await.ok().filter(|it| it.verdict == verdict);
        wait_for("verdict", TIMEOUT, such).await
    };
    assert_eq!(health_with(Verdict::Healthy).await.may_lose, Some(1));
    let gone = nodes.pop().unwrap().id();
    // A stopping node closes its links one by one, and the first of them degrades the cluster.
    let without_it = async || {
        let health = health_with(Verdict::Degraded).await;
        let member = health.members.iter().find(|it| it.member.id == gone).unwrap();
        (member.condition == Condition::Unreachable).then_some(health)
    };
    let health = wait_for("an unreachable member", TIMEOUT, without_it).await;
    assert_eq!(health.may_lose, Some(0));
    assert!(health.to_string().contains(&format!("n{gone} does not answer")), "{health}");
    drop(nodes);
    assert_eq!(health_with(Verdict::NoQuorum).await.may_lose, None);
}

#[tokio::test]
async fn health_has_the_alarms_of_other_members() {
    let mut configs = Config::temporary_cluster(3).unwrap();
    configs[2] = configs[2].clone().set("storage.min_free_bytes", 1_u64 << 40);
    let nodes = start_all(&configs).await;
    let is_low = |alarm: &String| alarm.starts_with("n3 has") && alarm.contains("min_free_bytes");
    let has_alarm = async || nodes[0].health().await.ok().filter(|it| it.alarms.iter().any(is_low));
    wait_for("alarm", TIMEOUT, has_alarm).await;
    assert!(nodes[2].status().await.unwrap().lacks_space());
    assert!(!nodes[0].status().await.unwrap().lacks_space());
}

#[tokio::test]
async fn metrics_are_those_of_http_and_need_no_listener() {
    let names = |text: &str| -> Vec<String> {
        text.lines().filter(|line| line.starts_with("# TYPE ")).map(str::to_owned).collect()
    };
    let served = start_all(&[Config::temporary().unwrap()]).await.remove(0);
    let url = format!("http://{}/metrics", served.address());
    let agent = ureq::Agent::from(ureq::Agent::config_builder().proxy(None).build());
    let over_http = agent.get(url).call().unwrap().body_mut().read_to_string().unwrap();
    assert_eq!(names(&served.metrics().await.unwrap()), names(&over_http));
    let config = Config::temporary().unwrap().set("metrics.enabled", false);
    let node = Node::start(config.set("http.enabled", false)).await.unwrap();
    node.client().await.unwrap().put("key", "value").await.unwrap();
    let text = node.metrics().await.unwrap();
    assert!(text.lines().any(|line| line == "quorate_store_keys 1"), "{text}");
}
