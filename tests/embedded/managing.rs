//! A program changes its cluster's members and saves backups, without the binary.

use std::assert_matches;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use quorate_client::{Addresses, BackupError, Error, ErrorCode, NodeId, ReplaceError, Safety};
use quorate_harness::{Setup, free_addresses, wait_for};
use quorate_node::{Config, Ended, Node};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::{TIMEOUT, leader_among, quorate, start_all};

const NEW: NodeId = NodeId(4);

/// The configuration of node 4, and its addresses for peers and for clients.
fn newcomer(member: &Node, dir: &Path) -> (Config, String, String) {
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let toml = format!(
        "[cluster]\nname = 'temporary'\njoin = ['{}']\n[[node]]\nid = 4\nclient = '{client}'\n\
         peer = '{peer}'\ndata_dir = '{}'",
        member.address(),
        dir.join("n4").display()
    );
    (Config::parse(&toml).unwrap(), peer, client)
}

fn code(error: &Error) -> ErrorCode {
    let Error::NotExecuted { code, .. } = error else { panic!("{error}") };
    *code
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_member_is_added_replaced_removed_and_added_again_in_one_process() {
    let nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let client = nodes[0].client().await.unwrap().with_deadline(TIMEOUT);
    let dir = TempDir::new().unwrap();
    let (config, peer, address) = newcomer(&nodes[0], dir.path());
    let join = async || {
        drop(std::fs::remove_dir_all(dir.path().join("n4")));
        let node = Node::start(config.clone()).await.unwrap();
        client.await_voter(NEW, TIMEOUT).await.unwrap();
        node.ready_within(TIMEOUT).await.unwrap();
        node
    };
    assert_eq!(client.add_member(NEW, &peer, &address).await.unwrap().len(), 4);
    assert_eq!(
        code(&client.await_voter(NEW, Duration::ZERO).await.unwrap_err()),
        ErrorCode::Timeout
    );
    join().await.stop().await;

    client.replace_member(NEW, Addresses::default(), Safety::Checked).await.unwrap();
    let replaced = join().await;
    assert_eq!(client.remove_member(NEW, Safety::Checked).await.unwrap().len(), 3);
    assert_eq!(timeout(TIMEOUT, replaced.ended()).await.unwrap(), Ended::Removed);
    assert_eq!(code(&client.await_voter(NEW, TIMEOUT).await.unwrap_err()), ErrorCode::NotFound);

    // The old directory is unlocked, but a node that starts on it is still a removed member.
    let ended = match Node::start(config.clone()).await {
        Ok(node) => timeout(TIMEOUT, node.ended()).await.unwrap().to_string(),
        Err(error) => error.to_string(),
    };
    assert_eq!(ended, Ended::Removed.to_string());
    client.add_member(NEW, peer, address).await.unwrap();
    join().await;
}

#[tokio::test]
async fn a_standby_votes_only_after_its_promotion() {
    let nodes = start_all(&Config::temporary_cluster(1).unwrap()).await;
    let client = nodes[0].client().await.unwrap().with_deadline(TIMEOUT);
    let dir = TempDir::new().unwrap();
    let (config, peer, address) = newcomer(&nodes[0], dir.path());
    assert_eq!(client.add_standby(NEW, peer, address).await.unwrap()[1].role, "standby");
    client.promote_member(NEW, Safety::Checked).await.unwrap_err();
    let _standby = start_all(&[config]).await;
    // The leader learns a moment later that the standby has caught up.
    let promoted = async || client.promote_member(NEW, Safety::Checked).await.ok();
    assert_eq!(wait_for("promotion", TIMEOUT, promoted).await[1].role, "voter");
}

#[tokio::test]
async fn the_leader_of_two_removes_itself_through_its_own_client() {
    let mut nodes = start_all(&Config::temporary_cluster(2).unwrap()).await;
    let leader = nodes.swap_remove(leader_among(&nodes).await);
    let client = leader.client().await.unwrap().with_deadline(TIMEOUT);
    let members = client.remove_member(leader.id(), Safety::Checked).await.unwrap();
    assert_eq!(members.iter().map(|it| it.id).collect::<Vec<_>>(), [nodes[0].id()]);
    assert_eq!(timeout(TIMEOUT, leader.ended()).await.unwrap(), Ended::Removed);
    client.put("after", "removal").await.unwrap();
}

#[tokio::test]
async fn a_replacement_that_cannot_succeed_removes_nobody() {
    let nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let client = nodes[0].client().await.unwrap().with_deadline(TIMEOUT);
    let error = client.replace_member(NEW, Addresses::default(), Safety::Checked).await;
    let Err(ReplaceError::Removing(error)) = error else { panic!("{error:?}") };
    assert_eq!(code(&error), ErrorCode::NotFound);
    let invalid = Addresses { peer: Some("no address".to_owned()), client: None };
    let error = client.replace_member(NodeId(3), invalid, Safety::Forced).await;
    assert_matches!(error, Err(ReplaceError::Removing(_)));
    assert_eq!(client.remove_member(NodeId(3), Safety::Forced).await.unwrap().len(), 2);
    client.transfer_leadership(Some(NodeId(3))).await.unwrap_err();
}

#[test]
fn a_backup_is_saved_without_a_runtime_and_the_binary_restores_it() {
    let mut restored = Setup::new(quorate(), 1).prepare();
    let file = restored.dir.path().join("all.backup");
    pollster::block_on(async {
        let node = Node::start(Config::temporary().unwrap()).await.unwrap();
        let client = node.client().await.unwrap();
        let mut revision = 0;
        for number in 0..30 {
            revision =
                client.put(format!("key/{number}"), vec![7; 100_000]).await.unwrap().revision;
        }
        let backup = client.save_backup(&file).await.unwrap();
        assert_eq!((&*backup.cluster, backup.keys, backup.revision), ("alone", 30, revision));
    });
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    restored.quorate(&["restore", file.to_str().unwrap()]).success();
    restored.start_node(1);
    let value = restored.quorate(&["--timeout-ms", "30000", "get", "key/29"]).success();
    assert!(value.len() >= 100_000);
}

#[tokio::test]
async fn an_empty_backup_sets_the_one_with_keys_aside() {
    let node = Node::start(Config::temporary().unwrap()).await.unwrap();
    let client = node.client().await.unwrap();
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("all");
    client.put("key", "value").await.unwrap();
    client.save_backup(&file).await.unwrap();
    let old = std::fs::read(&file).unwrap();
    client.delete("key").await.unwrap();
    assert_eq!(client.save_backup(&file).await.unwrap().keys, 0);
    assert_eq!(std::fs::read(dir.path().join("all.earlier-1")).unwrap(), old);
}

#[tokio::test]
async fn a_backup_that_fails_leaves_the_old_file_and_a_stale_one_needs_no_quorum() {
    let mut nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let node = nodes.swap_remove(leader_among(&nodes).await);
    let client = node.client().await.unwrap();
    client.put("key", "value").await.unwrap();
    let dir = TempDir::new().unwrap();
    for path in [dir.path().to_owned(), dir.path().join("absent/all.backup")] {
        let error = client.save_backup(path).await;
        assert_matches!(error, Err(BackupError::File { .. }));
    }
    let file = dir.path().join("all.backup");
    std::fs::write(&file, "a private key").unwrap();
    assert_matches!(client.save_backup(&file).await, Err(BackupError::File { .. }));
    assert_eq!(std::fs::read(&file).unwrap(), b"a private key");
    std::fs::remove_file(&file).unwrap();
    client.save_backup(&file).await.unwrap();
    let old = std::fs::read(&file).unwrap();
    drop(nodes);
    let mut changes = node.leadership_changes();
    while changes.next().await.unwrap().leader.is_some() {}
    let own = node.client_builder().pinned(true).start().unwrap();
    let error = own.with_deadline(Duration::from_secs(1)).save_backup(&file).await;
    assert_matches!(error, Err(BackupError::Client(_)));
    assert_eq!(std::fs::read(&file).unwrap(), old);
    assert_eq!(own.save_stale_backup(&file).await.unwrap().keys, 1);
    assert_eq!(dir.path().read_dir().unwrap().count(), 1);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_client_hears_of_a_new_member_without_reconnecting() {
    let first = Node::start(Config::temporary_cluster(1).unwrap().remove(0)).await.unwrap();
    first.ready_within(TIMEOUT).await.unwrap();
    let builder = quorate_client::Client::builder().endpoint(first.address());
    let client = builder.deadline(TIMEOUT).connect().await.unwrap();
    let dir = TempDir::new().unwrap();
    let (config, peer, address) = newcomer(&first, dir.path());
    let admin = first.client().await.unwrap().with_deadline(TIMEOUT);
    admin.add_member(NEW, &peer, &address).await.unwrap();
    let second = Node::start(config).await.unwrap();
    admin.await_voter(NEW, TIMEOUT).await.unwrap();
    admin.close().await.unwrap();

    let asked = async || {
        let metrics = first.metrics().await.unwrap();
        metrics.lines().filter(|line| line.contains("operation=\"members\"")).collect::<String>()
    };
    let before = asked().await;
    wait_for("its question", 3 * TIMEOUT, async || (asked().await != before).then_some(())).await;
    client.get("a").await.unwrap();
    // Stop in this order, so that the client cannot learn of the new member from a leader transfer.
    second.stop().await;
    first.stop().await;
    let in_its_place = tokio::net::TcpListener::bind(&address).await.unwrap();
    tokio::select! {
        dialed = in_its_place.accept() => drop(dialed.unwrap()),
        ended = client.get("a") => panic!("the new member was not dialed: {ended:?}"),
    }
}
