//! The limits of the timeline, and how it follows alarms.

use super::*;

fn texts(timeline: &Timeline) -> Vec<String> {
    timeline.since(0).into_iter().map(|record| record.text).collect()
}

#[test]
fn a_flood_of_one_kind_pushes_out_no_other_and_is_saved_whole() {
    let timeline = Timeline::default();
    timeline.add(DELETE, &format!("\x1b{}", "é".repeat(TEXT_BYTES)));
    assert_eq!(timeline.take_unsaved(false), Unsaved::All(timeline.since(0)));
    assert_eq!(timeline.take_unsaved(false), Unsaved::More(Vec::new()));
    (0..=KEPT).for_each(|_| timeline.add(LEASE, "revoked"));
    assert_eq!(timeline.take_unsaved(false), Unsaved::All(timeline.since(0)));
    let texts = texts(&timeline);
    assert_eq!(texts.len(), KEPT + 1);
    assert!(texts.iter().any(|text| text.starts_with("?é") && text.len() < TEXT_BYTES));
}

#[test]
fn an_open_alarm_is_always_listed_and_ends_with_its_node() {
    let timeline = Timeline::default();
    timeline.follow_alarms(7, vec![("low_space".to_owned(), "why".to_owned())]);
    let restarted = Timeline::default();
    restarted.add_earlier(timeline.since(u64::MAX));
    assert_eq!(
        texts(&restarted),
        ["low_space begins: why", "low_space was still on when the node ended."]
    );
}

#[test]
fn a_series_of_deletes_takes_two_records() {
    let timeline = Timeline::default();
    (1..=1_000).for_each(|revision| timeline.add_delete("ann", "first", 128, revision));
    timeline.end_series(unix_ms() + SERIES_MS);
    assert_eq!(
        texts(&timeline),
        ["first", "ann: further deletes: removed 127872 keys, up to revision 1000"]
    );
}

#[test]
fn an_alarm_that_comes_and_goes_is_one_alarm() {
    let timeline = Timeline::default();
    for (second, is_raised) in [(1, true), (2, false), (4, true), (8, false), (9, false)] {
        let raised = is_raised.then(|| ("slow_disk".to_owned(), "why".to_owned()));
        timeline.follow_alarms(second * 1_000, raised.into_iter().collect());
        if is_raised {
            assert_eq!(timeline.alarm_since("slow_disk"), "1970-01-01T00:00:01Z");
        }
    }
    assert_eq!(texts(&timeline), ["slow_disk begins: why", "slow_disk has ended, after 3.0 s."]);
}
