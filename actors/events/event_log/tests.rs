//! The limits of the event log, and how it follows alarms.

use quorate_protocol::types::NodeId;

use super::incidents::SERIES_MS;
use super::*;

fn texts(event_log: &EventLog) -> Vec<String> {
    event_log.since(0).into_iter().map(|record| record.text).collect()
}

#[test]
fn a_flood_of_one_kind_pushes_out_no_other_and_is_saved_whole() {
    let mut event_log = EventLog::default();
    event_log.add(1, DELETE, &format!("\x1b{}", "é".repeat(TEXT_BYTES)));
    assert_eq!(event_log.take_unsaved(false), Unsaved::All(event_log.since(0)));
    assert_eq!(event_log.take_unsaved(false), Unsaved::More(Vec::new()));
    (0..=KEPT).for_each(|_| event_log.add(1, LEASE, "revoked"));
    assert_eq!(event_log.take_unsaved(false), Unsaved::All(event_log.since(0)));
    let texts = texts(&event_log);
    assert_eq!(texts.len(), KEPT + 1);
    assert!(texts.iter().any(|text| text.starts_with("?é") && text.len() < TEXT_BYTES));
}

#[test]
fn an_open_alarm_is_always_listed_and_ends_with_its_node() {
    let mut event_log = EventLog::default();
    event_log.follow_alarms(7, vec![("low_space".to_owned(), "why".to_owned())]);
    let earlier = Earlier { records: event_log.since(u64::MAX), seen_ms: 900 };
    let records = EventLog::after(NodeId(1), earlier).since(0);
    let alarms = records.iter().filter(|it| it.kind == ALARM).map(|it| (it.time_ms, &*it.text));
    assert_eq!(
        alarms.collect::<Vec<_>>(),
        [(7, "low_space begins: why"), (900, "low_space was still on when the node ended.")]
    );
}

#[test]
fn only_a_last_run_that_should_have_recorded_a_stop_counts_as_a_crash() {
    let node = NodeId(1);
    let crashes = |texts: &[&String]| {
        let record =
            |text: &&String| Record { time_ms: 1, kind: NODE.into(), text: (*text).clone() };
        let earlier = Earlier { records: texts.iter().map(record).collect(), seen_ms: 900 };
        EventLog::after(node, earlier).since(900).len()
    };
    let (start, stop) = (started(node, "0.8.0"), stopping(node));
    assert_eq!(crashes(&[]), 0);
    assert_eq!(crashes(&[&start, &start, &stop]), 0);
    assert_eq!(crashes(&[&start, &stop, &start]), 1);
    assert_eq!(crashes(&[&started(node, "0.5.0")]), 0);
}

#[test]
fn small_expiries_are_recorded_only_if_many_come_together() {
    let mut event_log = EventLog::default();
    for time_ms in (0..200).map(|it| it * 100).chain(50_000..50_150) {
        event_log.end_series(time_ms);
        event_log.note(time_ms, Incident::Expiry { keys: 1, revision: time_ms });
    }
    event_log.end_series(u64::MAX);
    assert_eq!(texts(&event_log), ["Expired leases removed 150 keys, after revision 50000."]);
}

#[test]
fn a_series_of_deletes_takes_two_records() {
    let mut event_log = EventLog::default();
    for revision in 1..=1_000 {
        let (who, text) = ("ann".to_owned(), "first".to_owned());
        event_log.note(0, Incident::Delete { who, text, keys: 128, revision });
    }
    event_log.end_series(SERIES_MS);
    assert_eq!(
        texts(&event_log),
        ["first", "ann: further deletes: removed 127872 keys, up to revision 1000"]
    );
}

#[test]
fn an_alarm_that_comes_and_goes_is_one_alarm() {
    let mut event_log = EventLog::default();
    for (second, is_raised) in [(1, true), (2, false), (4, true), (8, false), (9, false)] {
        let raised = is_raised.then(|| ("slow_disk".to_owned(), "why".to_owned()));
        event_log.follow_alarms(second * 1_000, raised.into_iter().collect());
        if is_raised {
            assert_eq!(event_log.alarms()["slow_disk"], 1_000);
        }
    }
    assert_eq!(texts(&event_log), ["slow_disk begins: why", "slow_disk has ended, after 3.0 s."]);
}
