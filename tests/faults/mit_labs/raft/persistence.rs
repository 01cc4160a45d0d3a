//! Part 3C: nodes that crash and restart, also on an unreliable network.

use super::*;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn persist_1_3c() {
    let mut lab = lab(3);
    lab.one(3).await;
    lab.cluster.restart_all();
    lab.one(3).await;
    let (leader, _) = lab.check_one_leader().await;
    lab.crash(leader);
    lab.revive(leader);
    lab.one(3).await;
    let (leader, _) = lab.check_one_leader().await;
    lab.cut(leader);
    lab.one(2).await;
    lab.crash(leader);
    lab.revive(leader);
    lab.one(3).await;
    let (leader, _) = lab.check_one_leader().await;
    let follower = lab.others(leader)[0];
    lab.cut(follower);
    lab.one(2).await;
    lab.crash(follower);
    lab.revive(follower);
    lab.one(3).await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn persist_2_3c() {
    let mut lab = lab(5);
    for _ in 0..length(5, 2) {
        lab.one(5).await;
        let (leader, _) = lab.check_one_leader().await;
        let ring: Vec<u64> = (0..5).map(|step| (leader - 1 + step) % 5 + 1).collect();
        lab.crash(ring[1]);
        lab.crash(ring[2]);
        lab.one(3).await;
        for id in [ring[0], ring[3], ring[4]] {
            lab.crash(id);
        }
        lab.revive(ring[1]);
        lab.revive(ring[2]);
        sleep(ELECTION).await;
        // Neither revived node has the newest entry. This third one has it, and completes a quorum.
        lab.revive(ring[3]);
        lab.one(3).await;
        lab.revive(ring[4]);
        lab.revive(ring[0]);
    }
    lab.one(5).await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn persist_3_3c() {
    let mut lab = lab(3);
    lab.one(3).await;
    let (leader, _) = lab.check_one_leader().await;
    let [stale, other] = lab.others(leader).try_into().expect("three nodes");
    lab.cut(stale);
    lab.one(2).await;
    lab.crash(leader);
    lab.crash(other);
    lab.connect(stale);
    lab.revive(leader);
    lab.one(2).await;
    lab.revive(other);
    lab.one(3).await;
    lab.finish().await;
}

/// The pause of a figure-8 round: mostly short, now and then as long as an election.
async fn pause(lab: &mut Lab) {
    let most = if lab.random.below(10) == 0 { 500 } else { 13 };
    sleep(Duration::from_millis(lab.random.below(most))).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn figure_8_3c() {
    let mut lab = lab(5);
    lab.one(1).await;
    let mut offered = Vec::new();
    for _ in 0..length(1_000, 60) {
        let up = lab.connected();
        offered.extend(up.iter().map(|id| lab.offer(*id)));
        pause(&mut lab).await;
        if let Some((leader, _)) = lab.leader_now(&up).await {
            lab.crash(leader);
        }
        if lab.connected().len() < 3 {
            let id = 1 + lab.random.below(5);
            lab.revive(id);
        }
    }
    for id in lab.cluster.ids() {
        lab.revive(id);
    }
    lab.one(5).await;
    for (number, pending) in offered {
        lab.note(number, &pending.await);
    }
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unreliable_agree_3c() {
    let mut lab = lab(5);
    lab.network(&Rules::unreliable());
    for _ in 1..length(50, 10) {
        let (leader, _) = lab.check_one_leader().await;
        let offered: Vec<_> = (0..4).map(|_| lab.offer(leader)).collect();
        lab.one(1).await;
        for (number, pending) in offered {
            lab.note(number, &pending.await);
        }
    }
    lab.network(&Rules::default());
    lab.one(5).await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn figure_8_unreliable_3c() {
    let mut lab = lab(5);
    lab.network(&Rules::unreliable());
    lab.one(1).await;
    let mut offered = Vec::new();
    let rounds = length(1_000, 80);
    for round in 0..rounds {
        if round == rounds / 5 {
            lab.network(&Rules::long_reordering());
        }
        offered.extend(lab.cluster.ids().into_iter().map(|id| lab.offer(id)));
        pause(&mut lab).await;
        let all = lab.cluster.ids();
        let leader = lab.leader_now(&all).await;
        if let Some((leader, _)) = leader
            && lab.random.below(2) == 0
        {
            lab.cut(leader);
        }
        if lab.connected().len() < 3 {
            let id = 1 + lab.random.below(5);
            lab.connect(id);
        }
    }
    lab.connect_all();
    // The course requires all five nodes, but its network has no connections to set up. Here, a
    // lost handshake delays a node by three seconds. The final check still covers all five.
    lab.one(majority_of(&lab)).await;
    for (number, pending) in offered {
        lab.note(number, &pending.await);
    }
    lab.finish().await;
}

async fn churn(unreliable: bool) {
    let mut lab = lab(5);
    if unreliable {
        lab.network(&Rules::unreliable());
    }
    let mut offered = Vec::new();
    for _ in 0..length(20, 8) {
        let id = 1 + lab.random.below(5);
        if lab.random.below(5) == 0 {
            lab.cut(id);
        }
        let id = 1 + lab.random.below(5);
        if lab.random.below(2) == 0 {
            lab.revive(id);
        }
        let id = 1 + lab.random.below(5);
        if lab.random.below(5) == 0 {
            lab.crash(id);
        }
        // Three clients, each of which asks every node in turn.
        for _ in 0..7 {
            for id in lab.cluster.ids() {
                if lab.cluster.is_running(id) {
                    offered.extend((0..3).map(|_| lab.offer(id)));
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
    for id in lab.cluster.ids() {
        lab.revive(id);
    }
    lab.network(&Rules::default());
    lab.one(5).await;
    let mut acked = 0;
    for (number, pending) in offered {
        acked += u64::from(lab.note(number, &pending.await).is_some());
    }
    assert!(acked > 10, "{acked} commands in all that time");
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn reliable_churn_3c() {
    churn(false).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unreliable_churn_3c() {
    churn(true).await;
}
