//! The names and votes of members.

use super::*;

#[test]
fn an_added_member_votes_when_it_is_ready_and_lists_the_name_of_one_that_it_never_met() {
    let machine = Machine::new();
    let names = ["first", "down", "late"];
    let clients = free_addresses(3);
    let peers = free_addresses(3);
    let flags = |place: usize, state: &str| {
        let listed: Vec<_> =
            (0..=place).map(|it| format!("{}=http://{}", names[it], peers[it])).collect();
        format!(
            "{} --data-dir {place} --initial-cluster {} --initial-cluster-state {state}",
            machine.flags("http", &clients[place], &peers[place]),
            listed.join(",")
        )
    };
    let join = |place: usize, is_learner: bool| {
        let request =
            json!({"peerURLs": [format!("http://{}", peers[place])], "isLearner": is_learner});
        Gateway::at(&clients[0]).ok("/cluster/member/add", &request);
        machine.serve(names[place], &flags(place, "existing"))
    };
    let late = Gateway::at(&clients[2]);
    let listed = || members(&late).iter().map(|it| it["name"].clone()).collect::<Vec<_>>();
    let first = machine.serve("first", &flags(0, "new"));
    drop(join(1, true));
    let _late = join(2, false);
    assert_eq!(listed(), names);
    assert_ne!(members(&late)[2]["isLearner"], true);

    drop(first);
    let _first = machine.serve("renamed", &flags(0, "new"));
    wait_until("new name", || listed() == ["renamed", "down", "late"]);
}
