//! Large results of writes between version 0.7.0, which knows no short answers, and this version.

use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, Setup};

use super::upgrades::{VERSION_0_7_0, binary};
use crate::protocols::via_followers::own_results::{
    create_or_get, put_large_value, relayed, send_swaps, swap_through,
};
use crate::{STEADY, quorate};

const OLD: u64 = 1;
const NEW: u64 = 2;

async fn mixed(leader: u64) -> Cluster {
    let mut cluster = Setup::new(quorate(), 3).more(STEADY).proxies(1).count_heap().prepare();
    cluster.start_node_with(OLD, &binary(VERSION_0_7_0));
    (2..=3).for_each(|id| cluster.start_node(id));
    cluster.settled().await;
    if cluster.leader().await != leader {
        cluster.quorate(&["leader", "transfer", "--to", &leader.to_string()]).success();
    }
    put_large_value(&cluster).await;
    cluster
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn an_old_follower_gets_whole_results_one_at_a_time() {
    let cluster = mixed(NEW).await;
    let before = cluster.heap(NEW);
    swap_through(&cluster, OLD, Some(0)).await;
    cluster.assert_heap_grew_less(NEW, before, 30);
    swap_through(&cluster, OLD, None).await;
    create_or_get(&cluster, OLD);
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn a_follower_drops_the_copies_of_an_old_leader() {
    let cluster = mixed(OLD).await;
    let before = cluster.heap(NEW);
    let (mut socket, _) = relayed(&cluster, NEW, Some(0)).await;
    // The answers arrive, but their entries do not. So the follower gives up its tunnel.
    let way = Way::nodes(OLD, NEW);
    cluster.net().change(way, |rules| rules.hold = ["AppendEntries".to_owned()].into());
    send_swaps(&mut socket).await;
    socket.closed().await;
    cluster.assert_heap_grew_less(NEW, before, 30);
    cluster.net().heal();
    swap_through(&cluster, NEW, Some(0)).await;
    swap_through(&cluster, NEW, None).await;
    create_or_get(&cluster, NEW);
}
