//! An idle node reports when it next needs a tick. The simulator verifies that report at every
//! tick.

use super::rig::Cluster;
use crate::types::Moment;

fn sleeps(cluster: &Cluster, id: u64) -> Option<u64> {
    let until = cluster.node(id).rests_until(cluster.moment());
    until.map(|Moment(until)| until.saturating_sub(cluster.moment().0) / 1_000)
}

#[test]
fn a_quiet_group_sleeps_from_heartbeat_to_heartbeat() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.settle();
    let mut longest = 0;
    for _ in 0..300 {
        cluster.advance();
        for id in cluster.ids() {
            let ms = sleeps(&cluster, id).expect("nothing is under way");
            assert!(ms <= 125, "a longer gap would be taken for the node's own absence: {ms}");
            longest = longest.max(ms);
        }
    }
    assert!(longest > 100, "it hardly sleeps: {longest}");

    cluster.propose(leader);
    assert_eq!(sleeps(&cluster, leader), None, "a write is under way");
    assert!(cluster.node(leader).waits_until(cluster.moment()).is_some());
    cluster.settle();
    assert!(sleeps(&cluster, leader).is_some());
}

#[test]
fn a_leader_sleeps_beside_a_follower_that_is_away_and_not_beside_one_that_lacks_entries() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.settle();
    let other = cluster.ids().into_iter().find(|id| *id != leader).expect("there are three");
    cluster.isolate(other);
    let ticket = cluster.propose(leader);
    cluster.run(50);
    cluster.assert_done(ticket);
    assert_eq!(sleeps(&cluster, leader), None, "what it lacks must be sent again");

    let peer = crate::types::NodeId(other);
    cluster.feed(leader, crate::Input::Disconnected { peer });
    cluster.run(20);
    assert!(sleeps(&cluster, leader).is_some());
}

#[test]
fn followers_learn_the_last_commit_before_the_next_heartbeat() {
    let pause = Some(crate::Config::ANNOUNCE_PAUSE);
    let mut cluster = Cluster::with(3, 1, |config| config.announce_pause = pause);
    let leader = cluster.elect();
    cluster.settle();
    for _ in 0..10 {
        cluster.propose(leader);
        let last = cluster.node(leader).log().last().index;
        cluster.run_until(30, "all know the commit", |cluster| {
            cluster.ids().into_iter().all(|id| cluster.node(id).state().commit() == last)
        });
    }
    cluster.settle();
    assert!(sleeps(&cluster, leader).is_some());
}
