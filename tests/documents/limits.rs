//! Builds the table of settings in docs/reference/limits.md from the table of configuration keys.

use quorate::config::keys::{self, INTERNAL, KEYS, Kind, Unset};

/// Each row's key, what that key limits, and what a client gets beyond the limit.
const ROWS: &[(&str, &str, &str)] = &[
    ("limits.key_bytes", "a key", "`too_large`; code 3"),
    ("limits.value_bytes", "a value", "`too_large`; code 3"),
    ("limits.request_bytes", "a request", "close code 1009; code 3 or 8"),
    ("limits.txn_ops", "each list of a transaction", "`too_large`; code 3"),
    ("limits.range_page_entries", "entries in a page", "the page ends, with `more`"),
    ("limits.range_page_bytes", "the size of a page", "the page ends, with `more`"),
    ("storage.history_ms", "the age of old revisions", "`compacted`; code 11"),
    ("storage.min_free_bytes", "the least free disk space", "`out of space`; `NOSPACE`"),
    ("limits.sessions", "sessions in the cluster", "`overloaded`"),
    ("limits.connections", "connections to a node", "503; code 14"),
    ("limits.connections_per_address", "websockets from one address", "503"),
    ("limits.window", "unanswered requests of a websocket", "the node stops reading"),
    ("limits.reply_bytes", "unread replies of a websocket", "the node stops reading"),
    ("limits.http_requests", "HTTP and gRPC requests in progress", "requests wait"),
    ("limits.arriving_bytes", "requests over 64 KiB in progress", "close code 1013; requests wait"),
    ("limits.watches", "watches and waiters on a node", "`overloaded` or `too_large`; code 8"),
    ("limits.watches_per_session", "watches of a websocket", "`bad_request`"),
    ("limits.watch_lag_events", "unread replies with events", "the rest is sent later"),
    ("limits.watch_lag_bytes", "the size of unread events", "the rest is sent later"),
];

fn default_of(name: &str) -> String {
    let key = keys::find(name).expect(name);
    let Kind::Integer { default, unit, .. } = key.kind else { panic!("{name} is not a number") };
    let amount = match unit {
        "bytes" if default >= 1 << 20 => scaled(default, 1 << 20, "MiB"),
        "bytes" => scaled(default, 1 << 10, "KiB"),
        "milliseconds" => scaled(default, 60_000, "minutes"),
        _ => keys::underscored(default).replace('_', ","),
    };
    match key.unset {
        Unset::Default => amount,
        Unset::FitsMemory => format!("up to {amount}"),
        Unset::Means(_) => "none".to_owned(),
    }
}

/// Writes `number` exactly, in whole or half units of the size `one`.
fn scaled(number: u64, one: u64, unit: &str) -> String {
    assert!(number.is_multiple_of(one / 2), "{number} needs a smaller unit than {unit}");
    let half = if number.is_multiple_of(one) { "" } else { ".5" };
    format!("{}{half} {unit}", number / one)
}

#[test]
fn the_table_has_the_defaults_of_the_settings() {
    let mut table = String::from("| what | setting | default | beyond it |\n|---|---|---|---|\n");
    let rows = ROWS.iter().map(|(name, what, beyond)| {
        format!("| {what} | `{name}` | {} | {beyond} |\n", default_of(name))
    });
    table.extend(rows);
    super::generated("docs/reference/limits.md", "settings", &table);
}

#[test]
fn every_limit_that_an_operator_can_set_has_a_row() {
    let names = KEYS.iter().map(|key| key.name);
    for name in names.filter(|name| name.starts_with("limits.") && !INTERNAL.contains(name)) {
        assert!(ROWS.iter().any(|row| row.0 == name), "{name}");
    }
}
