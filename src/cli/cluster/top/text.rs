//! Lays a report out as lines of text.

use quorate_actors::monitoring::client_stats::{
    AccessPattern, Busy, ClientRow, MemoryRow, SlowRow, Who,
};
use quorate_actors::runtime::logging::is_unprintable;
use quorate_server::ui::ClusterTop;

use super::columns::Cell::{Number, Text};
use super::columns::{Cell, Column, short, table};

/// The most rows of keys, prefixes and slow requests on a screen.
const ROWS: usize = 10;
/// The most characters of a program's name in a table.
const PROGRAM_CHARS: usize = 24;
/// The most characters of a key in a table. JSON has them all.
const KEY_CHARS: usize = 60;

const fn column<T>(head: &'static str, rank: u8, cell: Cell<T>) -> Column<T> {
    Column { head, rank, cell }
}

const CLIENTS: [Column<ClientRow>; 12] = [
    column("CLIENT", 0, Text(client)),
    column("PROGRAM", 2, Text(|it| cut(&it.who.program, PROGRAM_CHARS))),
    column("USER", 0, Text(|it| cut(&it.who.user, PROGRAM_CHARS))),
    column("PROTOCOL", 9, Text(|it| it.who.protocol.clone())),
    column("REQ/S", 0, Number(|it| it.rates.requests_per_s)),
    column("IN B/S", 7, Number(|it| it.rates.received_bytes_per_s)),
    column("OUT B/S", 4, Number(|it| it.rates.sent_bytes_per_s)),
    column("NEW/S", 3, Number(|it| it.rates.new_keys_per_s)),
    column("WATCHES", 1, Number(|it| it.rates.watches as f64)),
    column("LEASES", 5, Number(|it| it.rates.leases as f64)),
    column("WAIT MS/S", 6, Number(|it| it.rates.waiting_ms_per_s)),
    column("MOSTLY", 0, Text(|it| it.mostly.as_ref().map(pattern).unwrap_or_default())),
];

const fn busy(head: &'static str, key: fn(&Busy) -> String) -> [Column<Busy>; 6] {
    [
        column(head, 0, Text(key)),
        column("READS/S", 0, Number(|it| it.reads_per_s)),
        column("WRITES/S", 0, Number(|it| it.writes_per_s)),
        column("MOST BY", 1, Text(|it| name(&it.client))),
        column("USER", 0, Text(|it| cut(&it.client.user, PROGRAM_CHARS))),
        column("PROGRAM", 2, Text(|it| cut(&it.client.program, PROGRAM_CHARS))),
    ]
}

const SLOWEST: [Column<SlowRow>; 6] = [
    column("SLOWEST REQUEST", 0, Text(|it| pattern(&it.request))),
    column("MS", 0, Number(|it| it.took_ms)),
    column("WHEN", 3, Text(|it| format!("{} s ago", it.ago_s))),
    column("CLIENT", 1, Text(|it| name(&it.client))),
    column("USER", 0, Text(|it| cut(&it.client.user, PROGRAM_CHARS))),
    column("PROGRAM", 2, Text(|it| cut(&it.client.program, PROGRAM_CHARS))),
];

const MEMORY: [Column<MemoryRow>; 13] = [
    column("MEMORY, MIB", 0, Text(|it| format!("n{}", it.node))),
    column("LIMIT", 0, Number(|it| mib(it.limit_bytes))),
    column("USED", 0, Number(|it| mib(it.used_bytes))),
    column("DATA", 0, Number(|it| mib(it.data_bytes))),
    column("HISTORY", 3, Number(|it| mib(it.history_bytes))),
    column("CONNECTIONS", 4, Number(|it| mib(it.connections_bytes))),
    column("STREAMS", 1, Number(|it| mib(it.streams_bytes))),
    column("REQUESTS", 1, Number(|it| mib(it.requests_bytes))),
    column("REPLIES", 1, Number(|it| mib(it.replies_bytes))),
    column("SOCKETS", 1, Number(|it| mib(it.sockets_bytes))),
    column("OTHER", 5, Number(|it| it.parts().last().map_or(0.0, |(_, bytes)| mib(*bytes)))),
    column("ALLOWANCE", 6, Number(|it| mib(it.allowance_bytes))),
    column("MOST BY", 2, Text(largest_holder)),
];

/// Whole MiB, so that the columns of an idle node are left out.
fn mib(bytes: u64) -> f64 {
    (bytes >> 20) as f64
}

fn largest_holder(row: &MemoryRow) -> String {
    let who = row.largest.as_ref().filter(|_| mib(row.largest_bytes) > 0.0);
    who.map(|who| format!("{}{}: {}", name(who), user(who), short(mib(row.largest_bytes))))
        .unwrap_or_default()
}

/// The report with all its rows.
pub(super) fn whole(report: &ClusterTop, width: Option<usize>) -> Vec<String> {
    let rest = others(report, usize::MAX, width);
    printable([summary(report), clients(report, usize::MAX, width), rest].concat())
}

/// As much of the report as fits a screen. The clients get at least half of it.
pub(super) fn fitted(report: &ClusterTop, width: usize, height: usize) -> Vec<String> {
    let summary = summary(report);
    let room = height.saturating_sub(summary.len());
    let for_clients = (room / 2).min(report.top.clients.len() + 3);
    let mut sizes = (1..=ROWS).rev().map(|rows| others(report, rows, Some(width)));
    let rest = sizes.find(|lines| lines.len() <= room - for_clients).unwrap_or_default();
    let clients = clients(report, (room - rest.len()).saturating_sub(3), Some(width));
    let mut lines = printable([summary, clients, rest].concat());
    lines.truncate(height);
    lines
}

/// A sentence for each node whose clients are missing.
pub(super) fn missing(report: &ClusterTop) -> impl Iterator<Item = String> {
    report.nodes.iter().filter_map(|row| {
        Some(format!("n{} {}: its clients are missing here", row.node, row.missing.as_ref()?))
    })
}

fn summary(report: &ClusterTop) -> Vec<String> {
    let total = &report.top.total;
    let mut lines = vec![format!(
        "{}: {} {}, {} requests/s, {} B/s in, {} B/s out, {} {}",
        report.cluster,
        total.connections,
        if total.connections == 1 { "connection" } else { "connections" },
        short(total.requests_per_s),
        short(total.received_bytes_per_s),
        short(total.sent_bytes_per_s),
        total.watches,
        if total.watches == 1 { "watch" } else { "watches" },
    )];
    lines.extend(missing(report));
    if report.is_limited {
        lines.push("Your token covers only some keys, so only its own clients are shown.".into());
    }
    for row in &report.top.clients {
        let Some(remark) = &row.remark else { continue };
        let program = cut(&row.who.program, PROGRAM_CHARS);
        let who = format!("{} {program}", name(&row.who));
        lines.push(format!("! {}{}: {remark}", who.trim_end(), user(&row.who)));
    }
    lines.extend(report.top.programs.iter().filter_map(program_remark));
    lines
}

/// A remark on a program with many connections. None of its rows stands out in the table, so the
/// line also says what the program mostly does.
fn program_remark(ClientRow { who, rates, mostly, remark }: &ClientRow) -> Option<String> {
    let name = format!("{} {}", who.address, cut(&who.program, PROGRAM_CHARS));
    let user = user(who);
    let connections = rates.connections + rates.closed_connections;
    let mostly = mostly.as_ref().map(|it| format!(", mostly {}", pattern(it))).unwrap_or_default();
    let remark = remark.as_ref()?;
    Some(format!("! {}{user} ({connections} connections): {remark}{mostly}", name.trim_end()))
}

fn user(who: &Who) -> String {
    if who.user.is_empty() { String::new() } else { format!(" as {}", who.user) }
}

fn clients(report: &ClusterTop, most: usize, width: Option<usize>) -> Vec<String> {
    let all = &report.top.clients;
    let shown = &all[..all.len().min(most)];
    let mut lines = section(table(&CLIENTS, shown, width));
    if let more @ 1.. = all.len() - shown.len() + report.top.more_clients {
        lines.push(format!("and {more} more: --find selects clients"));
    }
    lines
}

fn others(report: &ClusterTop, most: usize, width: Option<usize>) -> Vec<String> {
    fn first<T>(rows: &[T], most: usize) -> &[T] {
        &rows[..rows.len().min(most)]
    }
    let keys = busy("BUSIEST KEY", |it| cut(&it.key, KEY_CHARS));
    let prefixes = busy("BUSIEST PREFIX", |it| cut(&it.key, KEY_CHARS) + "*");
    let tables = [
        table(&keys, first(&report.top.keys, most), width),
        table(&prefixes, first(&report.top.prefixes, most), width),
        table(&SLOWEST, first(&report.top.slowest, most), width),
        table(&MEMORY, first(&report.top.memory, most), width),
    ];
    tables.into_iter().flat_map(section).collect()
}

fn section(table: Vec<String>) -> Vec<String> {
    if table.is_empty() { table } else { [vec![String::new()], table].concat() }
}

/// The name that `--close` takes.
fn name(who: &Who) -> String {
    format!("n{}/{}", who.node, who.address)
}

fn client(row: &ClientRow) -> String {
    match row.rates.closed_connections {
        0 => name(&row.who),
        count => format!("{} ({count} closed)", name(&row.who)),
    }
}

fn pattern(pattern: &AccessPattern) -> String {
    let Some(key) = &pattern.key else { return pattern.operation.clone() };
    let star = if pattern.is_prefix { "*" } else { "" };
    format!("{} {}{star}", pattern.operation, cut(key, KEY_CHARS))
}

/// Takes the middle out, because keys and names often differ only at their ends.
fn cut(text: &str, most: usize) -> String {
    let count = text.chars().count();
    if count <= most {
        return text.to_owned();
    }
    let tail = most / 3;
    let head: String = text.chars().take(most - tail - 2).collect();
    format!("{head}..{}", text.chars().skip(count - tail).collect::<String>())
}

/// Replaces unprintable characters. Nodes already escape names and keys, but error messages and
/// answers from other servers may have such characters.
pub(super) fn printable(lines: Vec<String>) -> Vec<String> {
    lines.into_iter().map(|line| line.replace(is_unprintable, "?")).collect()
}
