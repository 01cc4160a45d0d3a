//! Commands that connect to a removed node, which still lists itself as a member.

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for, wait_until};

use crate::quorate;

/// Removes a follower that is cut off from the other nodes, so that it never learns of its removal.
async fn with_an_unaware_node() -> (Cluster, u64) {
    let cluster = Setup::new(quorate(), 3).proxies(1).start();
    let leader = cluster.leader().await;
    cluster.settled().await;
    let removed = leader % 3 + 1;
    let others = [leader, removed % 3 + 1];
    cluster.net().split(&[removed], &others);
    // A node that still knows a leader would send the commands on to it.
    wait_for("a node without a leader", TIMEOUT, async || {
        cluster.status(removed).await?.leader.is_none().then_some(())
    })
    .await;
    let endpoints = others.map(|id| cluster.endpoint(id)).join(",");
    let remove = ["--endpoints", &endpoints, "member", "remove", &removed.to_string(), "--yes"];
    wait_until("its removal", || {
        let removal = cluster.quorate(&remove);
        removal.code == Some(0) || removal.err.contains("not a member")
    });
    let status = wait_for("its status", TIMEOUT, async || cluster.status(removed).await).await;
    assert_eq!(status.members.len(), 3);
    (cluster, removed)
}

/// Each command is repeated, because the other nodes may miss its short deadline. The removed
/// node's list never changes, so a command that relies on it fails every time.
#[tokio::test]
async fn members_and_replace_do_not_trust_a_removed_node_that_they_connect_to() {
    let (cluster, removed) = with_an_unaware_node().await;
    wait_until("a list without the removed node", || {
        let listed = cluster.quorate(&["--endpoints", cluster.endpoint(removed), "members"]).text();
        listed.contains("2 voters") && !listed.contains(&format!("n{removed} "))
    });
    let (endpoint, id) = (cluster.endpoint(removed), removed.to_string());
    let replace = ["--endpoints", endpoint, "member", "replace", &id, "--yes"];
    wait_until("the advice to add it again", || {
        let refused = cluster.quorate(&replace);
        refused.code == Some(1) && refused.err.contains(&format!("member add {id} --peer"))
    });
}
