//! A replacement changes a member's disk and nothing else, and a new member takes nobody's address.

use quorate_client::{Addresses, Error, ErrorCode, NodeId, ReplaceError, Safety};
use quorate_harness::{Cluster, Finished, TIMEOUT, free_addresses, split, wait_until};

use crate::quorate;

fn run(cluster: &Cluster, line: &str) -> Finished {
    cluster.quorate(&split(&format!("--timeout-ms 60000 {line}")))
}

async fn roles(cluster: &Cluster) -> Vec<String> {
    let members = cluster.client().await.members().await.unwrap();
    members.into_iter().map(|member| member.role).collect()
}

/// Adds a member that is never started.
fn add(cluster: &Cluster, id: u64, flags: &str) -> Finished {
    let (peer, client) = cluster.addresses_of(id);
    run(cluster, &format!("member add {id} --peer {peer} --client {client} {flags}"))
}

#[track_caller]
fn assert_refused(output: &Finished, why: &str) {
    assert!(output.code == Some(2) && output.err.contains(why), "{}", output.text());
}

#[tokio::test]
async fn a_replaced_standby_stays_a_standby() {
    let cluster = Cluster::start_one_of(quorate(), 2, "");
    add(&cluster, 2, "--standby").success();
    let replaced = run(&cluster, "member replace 2 --yes");
    assert!(replaced.err.contains(" --standby"), "{}", replaced.err);
    assert!(replaced.success().contains("systemctl start quorate"));
    assert_eq!(roles(&cluster).await, ["voter", "standby"]);

    let client = cluster.client().await.with_deadline(TIMEOUT);
    client.replace_member(NodeId(2), Addresses::default(), Safety::Checked).await.unwrap();
    assert_eq!(roles(&cluster).await, ["voter", "standby"]);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_second_replacement_waits_for_the_first_unless_it_is_forced() {
    let mut cluster = Cluster::start(quorate(), 3, "[raft]\nelection_timeout_ms = 2000\n");
    let leader = cluster.leader().await;
    cluster.settled().await;
    let first = leader % 3 + 1;
    let second = first % 3 + 1;
    cluster.kill(first);
    cluster.wipe(first);
    let replace = |id| format!("member replace {id} --yes");
    wait_until("the first replacement", || run(&cluster, &replace(first)).code == Some(0));
    let before = roles(&cluster).await;

    let why = format!("n{first} is a new member that does not vote yet");
    wait_until("the refusal", || {
        let output = cluster.quorate(&split(&replace(second)));
        assert_ne!(output.code, Some(0), "{}", output.text());
        output.code == Some(2) && output.err.contains(&why)
    });
    let client = cluster.client().await.with_deadline(TIMEOUT / 10);
    let refused =
        client.replace_member(NodeId(second), Addresses::default(), Safety::Checked).await;
    let Err(ReplaceError::Removing(Error::NotExecuted { code, .. })) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!((code, roles(&cluster).await), (ErrorCode::BadRequest, before));

    // The same command goes on once the first member votes.
    let client = client.with_deadline(TIMEOUT);
    let at = Addresses::default();
    let waiting =
        tokio::spawn(
            async move { client.replace_member(NodeId(second), at, Safety::Checked).await },
        );
    tokio::task::yield_now().await;
    let join = format!("[cluster]\njoin = [\"{}\"]\n", cluster.endpoint(leader));
    cluster.edit_config("[cluster]\n", &join);
    cluster.start_node(first);
    let members = waiting.await.unwrap().unwrap();
    assert_eq!(members.iter().filter(|member| member.role == "voter").count(), 2);

    run(&cluster, &format!("{} --force", replace(first))).success();
    assert_eq!(roles(&cluster).await.iter().filter(|role| *role == "voter").count(), 1);
}

#[tokio::test]
async fn no_member_gets_the_address_of_another_one() {
    let cluster = Cluster::start_one_of(quorate(), 2, "");
    add(&cluster, 2, "--standby").success();
    let (peer, client) = cluster.addresses_of(1);
    let free = &free_addresses(1)[0];
    let taken = "node 1 has that address";
    for line in [
        format!("member add 3 --peer {peer} --client {free}"),
        format!("member add 3 --peer {client} --client {free}"),
        format!("member add 3 --peer {free} --client {client}"),
        format!("member replace 2 --yes --peer {peer}"),
        format!("member set 2 --peer {peer}"),
    ] {
        assert_refused(&run(&cluster, &line), taken);
    }
    let of_leader = cluster.client().await.add_member(NodeId(3), &peer, free).await.unwrap_err();
    assert!(of_leader.to_string().contains(taken), "{of_leader}");
    assert_eq!(roles(&cluster).await, ["voter", "standby"]);
    run(&cluster, &format!("member set 2 --peer {peer} --force")).success();
}
