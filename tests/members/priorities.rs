//! `node.priority` on real processes.

use std::time::Duration;

use quorate_harness::proxy::{Delay, Rules, Way};

use super::*;

/// Rewrites the file so that only this node has a priority. Running nodes keep what they read.
fn prefer(cluster: &Cluster, id: u64) {
    let text = std::fs::read_to_string(&cluster.config).unwrap().replace("priority = 7\n", "");
    let line = format!("\nid = {id}\n");
    std::fs::write(&cluster.config, text.replace(&line, &format!("{line}priority = 7\n"))).unwrap();
}

async fn await_leader(cluster: &Cluster, id: u64) {
    let leads = async || cluster.status(id).await.filter(|it| it.role == "leader");
    wait_for("the preferred leader", TIMEOUT, leads).await;
}

async fn await_status(cluster: &Cluster, text: &str) {
    let shows = async || cluster.quorate(&["status"]).out.contains(text).then_some(());
    wait_for(text, TIMEOUT, shows).await;
}

#[tokio::test]
async fn leadership_returns_to_a_node_by_its_own_file_unless_an_operator_chose_another() {
    let mut cluster = Setup::new(quorate(), 3).prepare();
    for (id, preferred) in [(1, 2), (2, 1), (3, 3)] {
        prefer(&cluster, preferred);
        cluster.start_node(id);
        wait_for("a started node", TIMEOUT, async || cluster.status(id).await).await;
    }
    await_leader(&cluster, 3).await;
    cluster.stop(3);
    cluster.leader_of(&[1, 2]).await;
    cluster.start_node(3);
    await_leader(&cluster, 3).await;
    admin(&cluster, Admin::TransferLeadership { to: NodeId(1) }).await;
    await_status(&cluster, "priorities  node 1: 0, node 2: 0, node 3: 7; node 3 takes over in")
        .await;
}

#[tokio::test]
async fn a_node_that_joins_takes_over_once_it_votes() {
    let mut cluster = Cluster::start_one_of(quorate(), 2, "[raft]\npromote_learners = false\n");
    cluster.leader().await;
    prefer(&cluster, 2);
    let (peer, client) = cluster.addresses_of(2);
    admin(&cluster, Admin::AddMember { id: NodeId(2), peer, client, standby: false }).await;
    cluster.start_node(2);
    await_status(&cluster, "node 2 is not ready to take over").await;
    admin(&cluster, Admin::PromoteMember { id: NodeId(2), force: false }).await;
    await_leader(&cluster, 2).await;
    assert!(cluster.last_lines(1, 10_000).contains("to node 2, which has a higher priority"));
}

#[tokio::test]
async fn a_stopping_leader_hands_over_to_the_nearest_voter() {
    let timeouts = format!("{STEADY}heartbeat_ms = 300\n");
    let mut cluster = Setup::new(quorate(), 3).more(&timeouts).proxies(1).prepare();
    let far = Rules { delay: Delay::Fixed(Duration::from_millis(100)), ..Rules::default() };
    cluster.net().set(Way::nodes(1, 3), far);
    (1..=3).for_each(|id| cluster.start_node(id));
    cluster.leader().await;
    admin(&cluster, Admin::TransferLeadership { to: NodeId(1) }).await;
    cluster.settled().await;
    let measured = async || cluster.status(1).await.filter(|it| it.round_trips.len() == 2);
    wait_for("round trips", TIMEOUT, measured).await;
    cluster.stop(1);
    assert_eq!(cluster.leader_of(&[2, 3]).await, 2);
}
