//! `quorate playground`: each command works, no write is lost, and no process or file is left over.

use std::path::Path;
use std::process::Command;

use quorate_harness::playground::{Playground, first_port};
use quorate_harness::raw::http;
use quorate_harness::{Finished, run, wait_until};

use crate::quorate;

/// Runs a script and checks that the playground leaves no files.
fn play(script: &str) -> Finished {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("script.txt");
    std::fs::write(&file, script).unwrap();
    let mut command = Command::new(quorate());
    command.args(["playground", "--port", &first_port().to_string(), "--script"]).arg(&file);
    command.env("TMPDIR", folder.path());
    let finished = run(command);
    let left: Vec<_> = std::fs::read_dir(folder.path()).unwrap().collect();
    assert_eq!(left.len(), 1, "only the script itself is left: {left:?}");
    finished
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_script_breaks_the_cluster_and_nothing_is_lost() {
    // With a byte order mark and CRLF line ends, as a Windows editor saves it.
    let script = "\u{feff}# The leader goes\r\nwait 500ms\r\nkill leader\r\nreplay\r\nstart\r\n\
                  kill leader\r\nISOLATE Leader\r\nstart\r\nwait 1s\r\nheal\r\nwait 500ms\r\n";
    let Finished { code, out: said, err: errors, .. } = play(script);
    assert_eq!(code, Some(0), "{said}{errors}");
    for part in ["is killed", "has a majority, and leads", "is started", "faults are repaired"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert!(!said.contains("no node leads"), "a command did not wait for the election: {said}");
    let last = said.lines().last().unwrap();
    assert!(last.contains(" lost 0 · doubled 0 ") && last.contains(", stale 0 "), "{last}");
    assert!(!last.starts_with("acknowledged 0 "), "{last}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_scripts_of_the_examples_end_well() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let scripts: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|end| end == "txt")).collect();
    assert!(scripts.len() >= 3, "{scripts:?}");
    let plays = scripts.into_iter().map(|script| {
        std::thread::spawn(move || {
            // The same faults under a light load, because all scripts run at once.
            let text = std::fs::read_to_string(&script).unwrap().replace("load 500", "load 50");
            let light = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&light, format!("load 20\n{text}")).unwrap();
            let mut playground =
                Playground::start(quorate(), &["--script", light.path().to_str().unwrap()]);
            let _ = playground.hear("commit");
            (script, playground.wait())
        })
    });
    for play in plays.collect::<Vec<_>>() {
        let (script, (code, last)) = play.join().unwrap();
        assert_eq!(code, Some(0), "{}: {last}", script.display());
        assert!(last.contains(" lost 0 · doubled 0 "), "{}: {last}", script.display());
    }
}

#[test]
fn an_unknown_command_is_reported_before_anything_starts() {
    let Finished { code, out: said, err: errors, .. } = play("wait 1s\nkil leader\n");
    assert_eq!((code, said.as_str()), (Some(2), ""));
    assert!(errors.contains("line 2: \"kil\" is not a command"), "{errors}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn nodes_come_and_go_and_lose_their_disks() {
    let mut playground = Playground::start(quorate(), &[]);
    for (line, answer) in [
        ("add", "n4 joins"),
        ("wipe n2", "n2 has lost its disk, and joins"),
        ("remove n3", "n3 is no longer a member"),
        ("kill n3", "there is no n3, only n1, n2, n4"),
        ("cut n1 n1", "cannot be cut off from itself"),
        ("pause n1 100ms", "n1 is paused"),
        ("disk n1 slow", "n1's disk takes 200 ms more"),
        ("disk n1 well", "works normally again"),
        ("load 500", "500 writes a second"),
    ] {
        playground.say(line);
        let _ = playground.hear(answer);
    }
    let (code, last) = playground.end();
    assert_eq!(code, Some(0), "{last}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_node_whose_disk_fails_ends_itself_and_comes_back() {
    let mut playground = Playground::start(quorate(), &[]);
    playground.say("disk n2 fails");
    let _ = playground.hear("n2 has exited by itself");
    playground.say("heal");
    playground.say("start n2");
    let _ = playground.hear("n2 is started");
    wait_until("node n2", || {
        playground.say("status");
        let line = playground.hear("n2  ");
        line.contains("follower") || line.contains("leader")
    });
    let (code, last) = playground.end();
    assert_eq!(code, Some(0), "{last}");
}

/// Only Linux sends a process a signal when its parent dies.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn killing_the_playground_stops_its_nodes() {
    let playground = Playground::start(quorate(), &["--nodes", "1"]);
    let address = playground.page["http://".len()..].replace("/ui/", "");
    let listens = || std::net::TcpStream::connect(&address).is_ok();
    assert!(listens());
    // Dropping the playground sends it SIGKILL.
    drop(playground);
    wait_until("end of the node", || !listens());
}

#[test]
fn a_script_that_names_a_missing_node_fails() {
    let Finished { code, err: errors, .. } = play("kill n9\n");
    assert_eq!(code, Some(2));
    assert!(errors.contains("there is no n9"), "{errors}");
}

/// Waits until the status line satisfies a condition, and returns the line.
fn status_until(playground: &mut Playground, condition: impl Fn(&str) -> bool) -> String {
    let mut line = String::new();
    wait_until("the status line", || {
        playground.say("status");
        line = playground.hear("acknowledged ");
        condition(&line)
    });
    line
}

/// The number after `name` in a status line.
fn number(line: &str, name: &str) -> Option<u64> {
    line.split_once(name)?.1.split_whitespace().next()?.replace(',', "").parse().ok()
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn each_lost_or_doubled_token_of_an_old_key_counts_once() {
    let mut playground = Playground::start(quorate(), &["--nodes", "1"]);
    let address = playground.page["http://".len()..].replace("/ui/", "");
    let succeeds = |method: &str, key: &str, body: &str| {
        let request = format!("{method} /v1/kv/playground/{key}");
        http(&address, &request, body.as_bytes()).unwrap().0 == 200
    };
    playground.say("load 2000");
    wait_until("the second keys", || succeeds("GET", "0/1", "") && succeeds("GET", "1/1", ""));
    playground.say("load 0");
    assert!(succeeds("PUT", "0/0", "7,7,"));
    status_until(&mut playground, |line| line.contains(" lost 199 · doubled 1 "));
    // The final check reads both keys, and has to start the node for that.
    assert!(succeeds("DELETE", "1/0", ""));
    playground.say("kill n1");
    let (code, last) = playground.end();
    assert!(last.contains(" lost 399 · doubled 1 ") && last.contains(", stale 0 "), "{last}");
    assert_eq!(code, Some(70));
}

#[test]
fn an_outage_is_shown_while_it_lasts_and_remembered_afterwards() {
    let mut playground = Playground::start(quorate(), &["--nodes", "1"]);
    playground.say("kill n1");
    status_until(&mut playground, |line| number(line, "no write for") > Some(1_500));
    playground.say("start");
    let line = status_until(&mut playground, |line| !line.contains("no write for"));
    let longest = number(&line, "longest");
    assert!(longest > Some(1_500), "{line}");
    playground.say("pause n1 300ms");
    let line = status_until(&mut playground, |line| number(line, "last outage") != longest);
    assert!(number(&line, "longest") >= longest, "{line}");
    assert_eq!(playground.end().0, Some(0));
}

#[test]
fn remove_ends_a_node_whose_membership_somebody_else_has_ended() {
    let mut playground = Playground::start(quorate(), &[]);
    let node = playground.page["http://".len()..].replace("/ui/", "");
    wait_until("the removal", || {
        http(&node, "POST /ui/operate", br#"{"remove": 3}"#).is_ok_and(|(status, _)| status == 200)
    });
    playground.say("remove n3");
    let _ = playground.hear("n3 is no longer a member");
    assert_eq!(playground.end().0, Some(0));
}
