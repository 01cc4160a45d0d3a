//! Single members with scripted answers. `src/sim/takeover/` runs whole clusters.

use std::assert_matches;
use std::time::Duration;

use quorate_protocol::types::Moment;
use serde_json::{Value, json};

use super::*;
use crate::file::StoredMember;
use crate::file::log::Account;

fn restored(member: u64, size: u64) -> Report {
    let stored = |id| StoredMember {
        id,
        peer_urls: Some(vec![format!("m{id}")]),
        ..StoredMember::default()
    };
    let members = (1..=size).map(stored).collect();
    let account = Account { cluster: 7, member, members, is_restored: true, ..Account::default() };
    Report { account, salt: member, ..Report::default() }
}

fn start(own: Report, listed: &[&str]) -> Takeover {
    let address = format!("m{}", own.account.member);
    let listed = listed.iter().map(|it| (*it).to_owned()).collect();
    let address_of = |urls: &[String]| urls.first().cloned();
    Takeover::new(Start { own, prepared: None, is_forced: false, address, listed, address_of })
        .unwrap()
}

/// Gives these answers, and prepares stores, until the member waits, switches or refuses.
fn run(it: &mut Takeover, ms: u64, stages: &[(&str, Stage)], caller: Option<&Caller>) -> Action {
    let stages: Vec<_> = stages.iter().map(|(at, it)| ((*at).to_owned(), it.clone())).collect();
    let mut input = Input::Ready;
    loop {
        input = match it.step(Moment(0) + Duration::from_millis(ms), input) {
            Action::Ask(_) => Input::Answered { stages: stages.clone(), caller: caller.cloned() },
            Action::Prepare(store) => Input::Written(salted(ClusterId(0), store.salt)),
            Action::Record(_) => {
                assert_matches!(it.stage(), Stage::Waiting { prepared: None, .. });
                Input::Ready
            }
            action => return action,
        };
    }
}

#[test]
fn a_restored_majority_waits_five_seconds_for_each_store_that_it_prepares() {
    let waiting = |member| Stage::Waiting {
        report: restored(member, 3).into(),
        prepared: Some(ClusterId(member)),
    };
    let silent = || Stage::Silent("refused".to_owned());
    let mut first = start(restored(1, 3), &[]);
    for ms in [0, 5_000] {
        let action = run(&mut first, ms, &[("m2", waiting(2)), ("m3", silent())], None);
        let Action::Wait(wait) = action else { panic!("{action:?}") };
        assert!(wait.to_string().starts_with("waiting for m3, which does not answer (refused)"));
    }
    for (ms, switches) in [(5_001, false), (10_001, false), (10_002, true)] {
        let action = run(&mut first, ms, &[("m2", silent()), ("m3", waiting(3))], None);
        assert_eq!(matches!(action, Action::Switch { .. }), switches, "{ms}: {action:?}");
    }
}

#[test]
fn a_member_that_was_restored_alone_refuses_a_sibling_cluster_whichever_lists_the_other() {
    let caller = |name: &str| Caller { name: name.to_owned(), address: "m2".to_owned() };
    let mut first = start(restored(1, 1), &["m1", "m2"]);
    for ms in [0, 999] {
        assert_matches!(run(&mut first, ms, &[], None), Action::Wait(Wait::Callers));
    }
    let action = run(&mut first, 1_000, &[], Some(&caller("etcd-8")));
    assert_matches!(&action, Action::Switch { calls } if calls == &["m2"]);

    let sibling_cluster = [("m2", first.stage())];
    for (stages, caller) in [(&sibling_cluster[..], None), (&[], Some(caller("etcd-7")))] {
        let mut late = start(restored(1, 1), &["m2"]);
        run(&mut late, 0, &[], None);
        let action = run(&mut late, 999, stages, caller.as_ref());
        assert_matches!(&action, Action::Refuse(why) if why.contains("and so was m2"));
    }
}

#[test]
fn stages_and_records_keep_the_format_that_0_9_0_reads() {
    fn same<T: Serialize + for<'a> Deserialize<'a>>(json: &Value) {
        assert_eq!(json!(serde_json::from_value::<T>(json.clone()).unwrap()), *json);
    }
    let at = json!({"term": 2, "index": 9});
    let member =
        json!({"id": 1, "name": "a", "peerURLs": ["p"], "clientURLs": ["c"], "isLearner": false});
    let account = json!({
        "cluster": 7, "member": 1, "members": [member], "last": at, "settled": 9, "covered": at,
        "last_write": at, "revision": 3, "old_key": null, "is_restored": false, "is_corrupt": false,
    });
    let report =
        json!({"account": account, "keys_hash": 1, "hash": 2, "history_bytes": 3, "salt": 0});
    for stage in [
        json!("empty"),
        json!({"leaving": 5}),
        json!({"waiting": {"report": report, "prepared": 5}}),
        json!({"running": {"name": "etcd-7", "cluster": 5, "former": null, "awaited": ["p"]}}),
    ] {
        same::<Stage>(&stage);
    }
    same::<Prepared>(
        &json!({"cluster": 5, "source": report, "own": [7, at, null], "is_forced": false}),
    );
}
