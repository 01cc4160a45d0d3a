//! `doctor DIRECTORY` and `status --safe-to-stop` say what the next start will do.

use std::process::Command;

use quorate_harness::{Finished, run, split, wait_until};

use super::hosts::Binary::{Etcd, Quorate};
use super::hosts::{Host, bootstrap_members, serve};
use crate::etcd::quorate;

fn ask(host: &Host, line: &str) -> Finished {
    run(Command::new(quorate()).args(split(line)).current_dir(host.path("")))
}

/// A stopped member with one key. `good` is a copy of its directory.
fn stopped() -> Host {
    let mut host = bootstrap_members(1, "").remove(0);
    host.start(Quorate);
    host.create("first");
    host.stop();
    host.shell("cp -a data good");
    host
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn doctor_gives_the_refusal_of_a_start() {
    let mut host = stopped();
    ask(&host, "doctor data").success();
    for entry in host.path("data").read_dir().unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(quorate_store::layout::properties(&name).is_some(), "{name} is not in the table");
    }
    for (mishap, words) in [
        ("printf 'gone on' > outlived", "gone on"),
        ("echo other > member", "belongs to another data directory"),
        ("touch restoring", "a restore was interrupted"),
        ("sed -i 's/^format.*/format = 99/' identity.toml", "has format 99"),
    ] {
        host.shell(&format!("rm -r data; cp -a good data; cd data; {mishap}"));
        let (code, said) = ask(&host, "doctor data").code_and_text();
        assert!(code == Some(65) && said.contains(words), "{mishap}: {code:?} {said}");
        host.start(Quorate);
        host.refuses(words);
    }
}

#[test]
fn a_node_with_a_config_toml_does_not_serve_outlived_data_either() {
    let mut host = stopped();
    host.shell("printf 'gone on' > data/outlived");
    let (code, said) = ask(&host, "--config data node --id 1").code_and_text();
    assert!(code == Some(65) && said.contains("gone on"), "{code:?} {said}");
    host.shell("rm data/outlived");
    host.start(Quorate);
    assert_eq!(host.entries().len(), 1);
}

#[test]
fn a_removed_marker_is_reported_before_a_start_empties_the_member_and_the_advice_works() {
    let mut hosts = bootstrap_members(3, "");
    serve(&mut hosts, Quorate);
    hosts[0].create("first");
    let host = &mut hosts[0];
    let question = "--config data status --safe-to-stop 1";
    wait_until("permission to stop", || ask(host, question).code == Some(0));
    host.shell("rm data/member");
    wait_until("a refusal", || {
        let (code, said) = ask(host, question).code_and_text();
        code != Some(0) && said.contains("member was removed")
    });
    host.create("it still serves");
    host.stop();
    let (code, said) = ask(host, "doctor data").code_and_text();
    assert!(code == Some(65) && said.contains("moves the data aside"), "{code:?} {said}");
    host.shell(said.split('`').nth(1).unwrap());
    ask(host, "doctor data").success();
    host.start(Quorate);
    assert_eq!(host.entries().len(), 2);
    assert!(!host.path("data/replaced-1").exists());
}

#[test]
#[ignore = "needs etcd"]
fn doctor_names_the_takeover_of_etcds_directory() {
    let mut hosts = bootstrap_members(2, "");
    serve(&mut hosts, Etcd);
    hosts[0].create("first");
    let host = &mut hosts[0];
    host.stop();
    host.shell("cp -a data before");
    assert!(ask(host, "doctor data").success().contains("`quorate etcd` begins a takeover"));
    host.shell("diff -r data before");
    host.start(Quorate);
    wait_until("the wait for the other member", || host.log().contains("waiting for"));
    let (code, said) = ask(host, "doctor data").code_and_text();
    assert!(code == Some(73) && said.contains("takeover has not finished"), "{code:?} {said}");
}
