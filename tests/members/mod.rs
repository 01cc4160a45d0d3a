//! Membership changes under load, on real processes. No acknowledged write may be lost or doubled.

use quorate_client::Client;
use quorate_harness::load::Load;
use quorate_harness::{Cluster, Setup, TIMEOUT, split, wait_for};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Admin, Op, Success};

use crate::quorate;

pub(crate) mod bootstrap;
mod health;
mod operator_mistakes;
mod priorities;
mod removed;
mod replaced_clusters;
mod replacements;
mod two_stores;
mod without_store;

/// A node logs this at `debug` level before each election.
const ASKS: &str = "asks for pre-votes";

/// Short logs, so that every new member needs a snapshot.
const SMALL: &str = "
[raft]
snapshot_entries = 1_000
trailing_entries = 50
";

/// A stall of the machine neither moves the leader nor ends its attempt to hand over.
const STEADY: &str = "[raft]\nelection_timeout_ms = 3_000\ntransfer_on_stop_ms = 30_000\n";

/// A client for admin requests that knows the addresses of all possible members.
async fn operator(cluster: &Cluster) -> Client {
    let builder = Client::builder().endpoints(cluster.endpoints()).sessionless(true);
    builder.deadline(TIMEOUT).connect().await.unwrap()
}

/// Retries a request until it succeeds. A change may have to wait for the previous one, or for a
/// leader.
async fn admin(cluster: &Cluster, admin: Admin) {
    let last = std::cell::RefCell::new(String::new());
    wait_for("change", TIMEOUT, async || {
        let client = operator(cluster).await;
        match client.call(Op::Admin(admin.clone()), None).await {
            Ok(_) => Some(()),
            Err(error) => {
                let said = error.to_string();
                // An earlier attempt succeeded, but its answer was lost.
                let done = said.contains("already") || said.contains("is not a member");
                if *last.borrow() != said {
                    eprintln!("{admin:?}: {said}");
                    last.replace(said);
                }
                done.then_some(())
            }
        }
    })
    .await;
}

async fn voters(cluster: &Cluster) -> Vec<u64> {
    let members = operator(cluster).await.call(Op::Members, None).await.unwrap();
    let Success::Members(members) = members else { panic!("{members:?}") };
    members.iter().filter(|member| member.role == "voter").map(|member| member.id.0).collect()
}

async fn add(cluster: &mut Cluster, id: u64) {
    let (peer, client) = cluster.addresses_of(id);
    let member = Admin::AddMember { id: NodeId(id), peer, client, standby: false };
    admin(cluster, member).await;
    cluster.start_node(id);
    admin(cluster, Admin::PromoteMember { id: NodeId(id), force: false }).await;
}

/// A member whose disk is lost comes back with an empty one.
async fn replace(cluster: &mut Cluster, id: u64) {
    cluster.kill(id);
    cluster.wipe(id);
    remove(cluster, id).await;
    add(cluster, id).await;
}

async fn remove(cluster: &Cluster, id: u64) {
    admin(cluster, Admin::RemoveMember { id: NodeId(id), force: false }).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn members_are_added_promoted_replaced_and_removed_under_load() {
    let mut cluster = Cluster::start_one_of(quorate(), 5, SMALL);
    cluster.leader().await;
    let load = Load::start(4, &cluster.endpoints()).await;
    load.next_ack().await;
    for id in 2..=5 {
        add(&mut cluster, id).await;
        load.next_ack().await;
    }
    assert_eq!(voters(&cluster).await, [1, 2, 3, 4, 5]);
    // Kill the leader. Also wipe a node's disk and add it back as a new member.
    let leader = cluster.leader().await;
    cluster.kill(leader);
    load.next_ack().await;
    cluster.start_node(leader);
    let lost = (2..=5).find(|id| *id != leader).unwrap();
    replace(&mut cluster, lost).await;
    assert_eq!(voters(&cluster).await, [1, 2, 3, 4, 5]);
    load.next_ack().await;
    // A removed node exits by itself and logs the reason.
    for id in [5, 4, 3, 2] {
        remove(&cluster, id).await;
        load.next_ack().await;
        assert_eq!(cluster.wait(id), Some(66), "n{id}");
        cluster.addresses.remove(&id);
    }
    assert_eq!(voters(&cluster).await, [1]);
    let client = cluster.client().await;
    let (acked, unknown) = load.finish(&client).await;
    println!("{acked} writes acknowledged, {unknown} unknown, 0 lost, 0 doubled");
    cluster.settled().await;
}

#[tokio::test]
async fn leader_transfer_and_a_planned_stop_lose_no_write() {
    let mut cluster = Cluster::start(quorate(), 3, STEADY);
    let old = cluster.leader().await;
    let load = Load::start(4, &cluster.endpoints()).await;
    load.next_ack().await;
    let to = (1..=3).find(|id| *id != old).unwrap();
    admin(&cluster, Admin::TransferLeadership { to: NodeId(to) }).await;
    wait_for("the new leader", TIMEOUT, async || {
        let status = cluster.status(to).await?;
        (status.role == "leader").then_some(())
    })
    .await;
    load.next_ack().await;
    let leader = cluster.leader().await;
    assert_eq!(cluster.stop(leader), Some(0));
    let outage = load.next_ack().await;
    let log = cluster.log(leader);
    assert!(log.contains("hands leadership over"), "{log}");
    cluster.start_node(leader);
    let client = cluster.client().await;
    let (acked, unknown) = load.finish(&client).await;
    println!("{acked} acknowledged, {unknown} unknown; outage {} ms", outage.as_millis());
    assert_eq!(unknown, 0, "a planned stop leaves no write unknown");
    cluster.settled().await;
}

/// A node that missed its own removal asks for the vote of a member that has since been replaced
/// with an empty disk. Together, the two are a majority of its outdated membership.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_removed_node_and_a_new_disk_do_not_lead_a_group_of_their_own() {
    let more = format!("{SMALL}\n[log]\nlevel = \"debug\"\n");
    let mut cluster = Setup::new(quorate(), 4).more(&more).proxies(20).start();
    cluster.leader().await;
    remove(&cluster, 4).await;
    assert_eq!(cluster.wait(4), Some(66));
    cluster.wipe(4);
    admin(&cluster, Admin::TransferLeadership { to: NodeId(3) }).await;
    let text = std::fs::read_to_string(&cluster.config).unwrap();
    let join = format!("[cluster]\njoin = [\"{}\"]\n", cluster.addresses[&3]);
    std::fs::write(&cluster.config, text.replacen("[cluster]\n", &join, 1)).unwrap();
    // Node 1 learns from the log that node 2 was replaced, and never meets its new disk.
    cluster.net().split(&[1], &[2]);
    replace(&mut cluster, 2).await;
    let members = voters(&cluster).await;
    assert_eq!(members, [1, 2, 3]);
    let level = wait_for("a status", TIMEOUT, async || cluster.status(3).await).await.commit_index;
    wait_for("node 1 to know", TIMEOUT, async || {
        (cluster.status(1).await?.commit_index >= level).then_some(())
    })
    .await;
    cluster.kill(1);
    add(&mut cluster, 4).await;
    remove(&cluster, 1).await;
    cluster.kill(2);
    cluster.wipe(2);
    remove(&cluster, 2).await;
    let (peer, client) = cluster.addresses_of(2);
    let again = Admin::AddMember { id: NodeId(2), peer, client, standby: false };
    admin(&cluster, again).await;
    // Nodes 1 and 2 can reach only each other.
    cluster.net().split(&[1, 2], &[3, 4]);
    cluster.net().join(&[1], &[2]);
    cluster.start_node(2);
    wait_for("node 2", TIMEOUT, async || cluster.status(2).await).await;
    let before = cluster.last_lines(1, usize::MAX).matches(ASKS).count();
    cluster.start_node(1);
    wait_for("five elections", TIMEOUT, async || {
        assert_ne!(cluster.status(1).await?.role, "leader");
        let asked = cluster.last_lines(1, usize::MAX).matches(ASKS).count();
        (asked >= before + 5).then_some(())
    })
    .await;
    cluster.net().heal();
    assert_eq!(cluster.wait(1), Some(66), "it hears that it was removed");
    cluster.addresses.remove(&1);
    admin(&cluster, Admin::PromoteMember { id: NodeId(2), force: false }).await;
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn doctor_names_the_commands_that_repair_a_cluster_whose_nodes_all_moved() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    cluster.client().await.put("key", "kept").await.unwrap();
    for id in 1..=3 {
        cluster.stop(id);
    }
    cluster.move_all();
    for id in 1..=3 {
        cluster.start_node(id);
    }
    cluster.leader().await;
    assert_eq!(cluster.quorate(&split("get key")).code_and_text(), (Some(0), "kept".to_owned()));
    // `doctor` prints the commands to run. After they have run, it finds no problem.
    let (code, text) = cluster.quorate(&split("doctor")).code_and_text();
    assert_eq!(code, Some(1), "{text}");
    let told = text.split("quorate ").filter(|part| part.starts_with("member set "));
    let told: Vec<&str> = told.map(|part| part.split(';').next().unwrap().trim()).collect();
    assert_eq!(told.len(), 3, "{text}");
    for words in told {
        wait_for("a change", TIMEOUT, async || {
            let (code, text) = cluster.quorate(&split(words)).code_and_text();
            eprintln!("{words}: {text}");
            (code == Some(0)).then_some(())
        })
        .await;
    }
    wait_for("health", TIMEOUT, async || {
        (cluster.quorate(&split("doctor")).code == Some(0)).then_some(())
    })
    .await;
    // From now on the log has the addresses.
    cluster.restart_all();
    cluster.leader().await;
    cluster.settled().await;
    assert_eq!(cluster.quorate(&split("get key")).code_and_text(), (Some(0), "kept".to_owned()));
}
