//! Tests of counting and sampling, and of what is concluded from them.

use bytes::Bytes;
use quorate_core::gateway::Way;
use quorate_protocol::wire::client::{Get, KeyRange};
use quorate_state::kv::{Page, ReadOp};

use super::access_pattern::mostly;
use super::hot_keys::{Usage, most_specific};
use super::samples::{MOST, Samples};
use super::*;
use crate::node_status::fixture;

fn get(key: String) -> Activity {
    Activity::of_read(&ReadOp::Get(Get { key: key.into(), ..Get::default() }))
}

/// Samples `count` reads as a meter does.
fn sampled(seed: u64, count: u64, key: impl Fn(u64) -> String) -> Samples {
    let mut samples = Samples::new(seed);
    let mut gap = 1;
    let mut number = 0;
    while number < count {
        samples.add(gap, || get(key(number)));
        gap = samples.next_gap();
        number += gap;
    }
    samples
}

fn in_words(pattern: &AccessPattern) -> String {
    let star = if pattern.is_prefix { "*" } else { "" };
    format!("{} {}{star}", pattern.operation, pattern.key.as_deref().unwrap_or_default())
}

#[test]
fn samples_are_bounded_and_do_not_fall_into_step_with_a_loop() {
    let mut hot = 0;
    for seed in 0..20 {
        let samples = sampled(seed, 1_000_000, |number| format!("step/{}", number % 4));
        assert!((MOST / 2..=MOST).contains(&samples.list.len()));
        let first = samples.list.iter().filter(|sample| sample.activity.key == "step/0");
        hot += first.map(|sample| sample.weight).sum::<u64>();
    }
    assert!((4_000_000..6_000_000).contains(&hot), "{hot} of 20 million");
}

#[test]
fn many_short_connections_are_sampled_evenly() {
    let mut group = Samples::new(1);
    for number in 0..10_000 {
        group.extend(sampled(number, 1, |_| format!("half/{}", number / 5_000)));
    }
    let early = group.list.iter().filter(|sample| sample.activity.key == "half/0").count();
    assert!(early.abs_diff(group.list.len() / 2) <= 2, "{early} of {}", group.list.len());
}

#[test]
fn an_access_pattern_is_the_key_or_the_folder_of_most_requests() {
    let pattern = |key: fn(u64) -> String| mostly(sampled(1, 50, key).list.iter()).unwrap();
    let hot = pattern(|number| if number % 5 == 0 { number.to_string() } else { "hot".into() });
    assert_eq!(in_words(&hot), "get hot");
    assert_eq!(in_words(&pattern(|number| format!("jobs/{number:06}/state"))), "get jobs/*");
    assert_eq!(in_words(&pattern(|number| number.to_string())), "get *");
}

#[test]
fn a_range_is_named_by_its_key_or_prefix() {
    for (start, end, expected) in [
        ("pods/", "pods0", "range pods/*"),
        ("pods/web-17\0", "pods0", "range pods/*"),
        ("pods/a", "pods/a\0", "get pods/a"),
        ("pods/a", "pods/x", "range pods/*"),
        ("a", "", "range *"),
    ] {
        let activity = Activity::of_range(&KeyRange::between(start, end));
        assert_eq!(in_words(&AccessPattern::of(&activity)), expected);
    }
    let long = Activity::of_range(&KeyRange::prefix(Bytes::from(vec![b'x'; 4_000])));
    assert_eq!(long.kept().key.len(), 128);
}

#[test]
fn evenly_spread_requests_make_their_folder_busy_and_no_key() {
    let samples = sampled(1, 100_000, |number| format!("/registry/pods/{number}/spec"));
    let who = Who::default();
    let mut keys = Usage::default();
    let mut prefixes = Usage::default();
    for sample in &samples.list {
        keys.add_key(&who, sample, sample.weight as f64);
        prefixes.add_prefixes(&who, sample, sample.weight as f64);
    }
    assert!(keys.busiest(10).is_empty());
    let prefixes = most_specific(&prefixes.busiest(10));
    assert_eq!(prefixes.iter().map(|it| &it.key).collect::<Vec<_>>(), ["/registry/pods/"]);
}

#[test]
fn a_client_with_most_watches_comes_before_busier_ones_and_the_rest_is_counted() {
    let client = |requests_per_s, watches| {
        let total = Rates { requests_per_s, watches, ..Rates::default() };
        let clients = vec![ClientRow { rates: total, ..ClientRow::default() }];
        Top { total, clients, ..Top::default() }
    };
    let mut nodes = vec![client(100.0, 1); 250];
    nodes.push(client(0.0, 750));
    let top = Top::of_nodes(nodes, Order::Share);
    assert_eq!(top.clients[0].remark.as_deref(), Some("75% of all watches"));
    assert_eq!(top.clients[1].remark, None);
    assert_eq!((top.clients.len(), top.more_clients), (200, 51));
}

#[test]
fn thousands_of_program_names_fill_a_bounded_table_and_all_are_counted() {
    // No task ends the periods here, so nothing is forgotten, however slow the machine is.
    let node_status = fixture::node_status(u64::MAX, 0);
    let slots = ConnectionSlots::new(&crate::settings::Queues::default(), node_status.pool());
    let client_stats = ClientStats::new(&node_status, &Arc::default(), &Gauge::default(), &slots);
    client_stats.all.set(vec![Arc::clone(&client_stats.own)]);
    for number in 0..3_000 {
        let meter = client_stats.accept(SocketAddr::from(([127, 0, 0, 1], number)));
        meter.speaks(Way::Http);
        meter.rename(format!("job-{number}").as_bytes());
        meter.count(|| get("key".into()));
    }
    assert!(client_stats.own.entries.lock().open.is_empty());
    let question = Question { scope: Scope::All, order: Order::Requests, find: String::new() };
    let top = client_stats.report(question, Page { entries: 1, bytes: 1 });
    assert_eq!(top.clients.len() + top.more_clients, GROUPS + 1);
    assert_eq!(top.total.closed_connections, 3_000);
    assert_eq!(top.clients[0].who.address, "others");
    assert_eq!(top.clients[0].rates.closed_connections, 3_000 - GROUPS as u64);
}
