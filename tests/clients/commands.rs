//! Commands that run for long follow the rules for clients, as the libraries do.

use std::fs::{File, read_to_string};
use std::time::Duration;

use quorate_client::{Grant, Role};
use quorate_harness::{Running, TIMEOUT, split, wait_for, wait_until};

use super::secured;
use crate::quorate;

/// They use a session, a watch connection and HTTP.
const COMMANDS: [&str; 3] =
    ["lock job --ttl 60s", "watch key", "backup follow archive --within 1s"];

#[tokio::test]
async fn commands_keep_a_working_token_and_switch_to_a_new_one() {
    let cluster = secured::start().await;
    let admin = cluster.client().await;
    let issue = async |name| {
        let token = admin.create_token(name, Grant::of(Role::Admin), None).await.unwrap();
        secured::replace_token(&cluster, &token);
    };
    let command = |line: &str| {
        let mut command = cluster.command(&split(line));
        command.env("QUORATE_TOKEN_FILE", secured::token_file(&cluster)).current_dir(&cluster.dir);
        command
    };
    let output = |line: &str| read_to_string(cluster.dir.path().join(line)).unwrap();
    issue("old").await;
    let mut running = COMMANDS.map(|line| {
        let file = File::create(cluster.dir.path().join(line)).unwrap();
        Running::start(command(line).stdout(file.try_clone().unwrap()).stderr(file))
    });
    let all_work = async |value: &'static str| {
        wait_for(value, TIMEOUT, async || {
            admin.put("key", value).await.unwrap();
            let archived = quorate_harness::run(command("export --from archive")).out;
            let is_held = admin.lock("job").contenders().await.unwrap().len() == 1;
            (is_held && archived.contains(value) && output(COMMANDS[1]).contains(value))
                .then_some(())
        })
        .await;
    };
    all_work("with the old token").await;

    secured::replace_token(&cluster, &format!("qt_{}", "0".repeat(64)));
    let warnings = || COMMANDS.map(|line| output(line).matches("refuses the new one").count());
    wait_until("warning of each command", || warnings() == [1; 3]);
    all_work("beside a refused token").await;

    issue("new").await;
    admin.revoke_token("old").await.unwrap();
    all_work("with the new token").await;
    let holder = rustix::process::Pid::from_child(&running[0]);
    rustix::process::kill_process(holder, rustix::process::Signal::TERM).unwrap();
    assert!(running[0].wait().unwrap().success(), "{}", output(COMMANDS[0]));
    assert_eq!(admin.lock("job").contenders().await.unwrap(), []);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lease_keep_outlasts_a_stall_that_is_longer_than_its_timeout() {
    let cluster = quorate_harness::Cluster::start(quorate(), 1, "");
    let lease = cluster.client().await.lease_grant(Duration::from_secs(30)).await.unwrap().lease;
    let line = format!("--timeout-ms 4000 lease keep {lease}");
    let mut keeper = Running::start(&mut cluster.command(&split(&line)));
    // The second renewal is due after 10 s, so its timeout ends during the stall.
    tokio::time::sleep(Duration::from_secs(9)).await;
    cluster.pause(1);
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(keeper.try_wait().unwrap(), None);
}
