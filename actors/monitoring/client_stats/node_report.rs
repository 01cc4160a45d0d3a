//! Makes a node's report from its meters, on a thread that serves no client.

use std::collections::BTreeMap;
use std::iter::repeat;
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_protocol::wire::client::{KeyRange, Range, Success};
use quorate_state::kv::Page;

use super::access_pattern::pattern;
use super::counters::{Identity, LEASES, Slow, Tally};
use super::hot_keys::Usage;
use super::ranking::{rank, slowest};
use super::report::{
    AccessPattern, Busy, ClientRow, Holder, Question, Rates, Scope, SlowRow, Top, Who,
};
use super::request_summary::Reach;
use super::samples::Sample;
use super::{ClientStats, group_by_program, memory_report, printable};
use crate::runtime::tasks;

/// The most keys and prefixes in a node's report. The cluster's report shows fewer of them.
const BUSY_ROWS: usize = 100;
/// The most holders of leases in a node's report, which must fit in one message.
const HOLDERS: usize = 4_000;
/// How many of a client's written keys are looked up, to see whether they are new.
const LOOKUPS: usize = 8;
/// The shortest time over which a rate is computed. A shorter time would turn a connection's first
/// request into a high rate.
const SHORTEST: Duration = Duration::from_secs(1);

/// One client of the report.
struct Found {
    row: ClientRow,
    tally: Tally,
}

impl ClientStats {
    /// Reports on this node's clients. The caller has checked the rights. Returns `None` if the node
    /// is stopping.
    pub async fn survey(&self, question: Question, page: Page) -> Option<Top> {
        let client_stats = self.clone();
        tasks::spawn_blocking(move || client_stats.report(question, page)).await.ok()
    }

    /// The first clients that have granted or renewed one of `leases`, in the order of the leases,
    /// and how many more there are. The caller has checked the rights. Returns `None` if the node is
    /// stopping.
    pub async fn holders(
        &self,
        leases: RangeInclusive<u64>,
        scope: Scope,
    ) -> Option<(Vec<Holder>, usize)> {
        let client_stats = self.clone();
        let find = move || {
            let mut clients = client_stats.open_clients(scope);
            clients.extend(client_stats.closed_clients(scope));
            let pairs = clients.iter().flat_map(|it| it.tally.leases.iter().zip(repeat(it)));
            let is_asked =
                |lease: u64| leases.contains(&lease) && client_stats.own.has_lease(lease);
            let mut all: Vec<_> = pairs.filter(|(lease, _)| is_asked(**lease)).collect();
            all.sort_by_key(|(lease, _)| **lease);
            let first = all.iter().take(HOLDERS).map(|(lease, client)| client.holder_of(**lease));
            (first.collect(), all.len().saturating_sub(HOLDERS))
        };
        tasks::spawn_blocking(find).await.ok()
    }

    pub(super) fn report(&self, Question { scope, order, find }: Question, page: Page) -> Top {
        let mut clients = self.open_clients(scope);
        clients.extend(self.closed_clients(scope));
        let mut total = Rates::default();
        for Found { row, tally } in &mut clients {
            row.rates.new_keys_per_s =
                row.rates.requests_per_s * self.part_of_new_keys(tally, page);
            total.add(&row.rates);
        }
        let (keys, prefixes) = busiest(&clients);
        let slowest = self.slowest(&clients, scope);
        let memory =
            vec![memory_report::row(&self.own.node_status, clients.iter().map(|it| &it.row))];
        let programs =
            group_by_program::of_node(clients.iter().map(|it| (&it.row, &it.tally)), &total);
        clients.retain(|found| found.is_named(&find));
        let more_clients = rank(&mut clients, |found| &found.row, order, &total);
        let clients = clients.into_iter().map(Found::into_row).collect();
        Top { total, clients, more_clients, programs, keys, prefixes, slowest, memory }
    }

    fn open_clients(&self, scope: Scope) -> Vec<Found> {
        let mut all = Vec::new();
        for register in self.registers() {
            for meter in register.meters() {
                let began = register.entries.lock().began[0].max(meter.opened);
                let tally = meter.read();
                if tally.who.is_in(scope) {
                    let time = register.node_status.clock.now().since(began);
                    let mut found = self.found(meter.address(), tally, time);
                    found.row.rates.connections = 1;
                    found.row.rates.watches = meter.watches.get() as u64;
                    found.row.rates.memory_bytes = meter.account().held();
                    all.push(found);
                }
            }
        }
        all
    }

    /// Joins the groups of all threads, because one program's connections are spread over them.
    fn closed_clients(&self, scope: Scope) -> Vec<Found> {
        let mut groups: BTreeMap<Identity, Tally> = BTreeMap::new();
        let mut time = Duration::ZERO;
        for register in self.registers() {
            let entries = register.entries.lock();
            time = time.max(register.node_status.clock.now().since(entries.began[0]));
            for (who, tally) in entries.closed.iter().filter(|(who, _)| who.is_in(scope)) {
                let group = groups.entry(who.clone()).or_insert_with(|| Tally::of(who.clone()));
                group.add(tally.clone());
            }
        }
        let host = |who: Identity| who.host.map_or("others".to_owned(), |host| host.to_string());
        groups.into_iter().map(|(who, tally)| self.found(host(who), tally, time)).collect()
    }

    fn found(&self, address: String, tally: Tally, time: Duration) -> Found {
        let counts = tally.counts();
        let per_s = |count: u64| count as f64 / time.max(SHORTEST).as_secs_f64();
        let rates = Rates {
            closed_connections: counts.closed,
            requests_per_s: per_s(counts.requests),
            received_bytes_per_s: per_s(counts.received_bytes),
            sent_bytes_per_s: per_s(counts.sent_bytes),
            waiting_ms_per_s: per_s(counts.waited_us) / 1_000.0,
            leases: tally.leases.iter().filter(|lease| self.own.has_lease(**lease)).count() as u64,
            ..Rates::default()
        };
        let who = self.who(&tally.who, address);
        Found { row: ClientRow { who, rates, mostly: None, remark: None }, tally }
    }

    fn who(&self, identity: &Identity, address: String) -> Who {
        Who {
            node: self.own.node_status.node().0,
            address,
            user: identity.users(),
            program: identity.program.clone(),
            protocol: identity.protocol.to_owned(),
        }
    }

    /// Estimates the fraction of a client's requests that have created a key, by checking whether
    /// some of the written keys are at their first version.
    fn part_of_new_keys(&self, tally: &Tally, page: Page) -> f64 {
        let writes_key = |Sample { activity, .. }: &&Sample| {
            activity.is_write && !activity.is_refused && activity.reach == Reach::Key
        };
        let mut writes: Vec<&Sample> = tally.samples().filter(writes_key).collect();
        // Skip keys that were written several times. If such a key is still at its first version,
        // the writes have failed, as with attempts to take a lock that is held.
        writes.sort_by_key(|sample| &sample.activity.key);
        let by_key = writes.chunk_by(|a, b| a.activity.key == b.activity.key);
        let once: Vec<&Sample> = by_key.filter(|all| all.len() == 1).map(|all| all[0]).collect();
        if once.is_empty() {
            return 0.0;
        }
        let chosen = once.iter().step_by(once.len().div_ceil(LOOKUPS));
        let new = chosen.clone().filter(|sample| self.is_new(&sample.activity.key, page)).count();
        new as f64 / chosen.count() as f64 * weight(once.into_iter()) / weight(tally.samples())
    }

    fn is_new(&self, key: &[u8], page: Page) -> bool {
        let keys = KeyRange::between(key.to_vec(), [key, &[0]].concat());
        // Do not read the value, because it may be in a file.
        let range = Range { keys_only: true, ..Range::of(keys) };
        match self.own.state.read().range(&range, page) {
            Ok(Success::Range { entries, .. }) => entries.iter().any(|entry| entry.version == 1),
            _ => false,
        }
    }

    fn slowest(&self, clients: &[Found], scope: Scope) -> Vec<SlowRow> {
        let mut all: Vec<Slow> = clients.iter().filter_map(|it| it.tally.slowest.clone()).collect();
        for register in self.registers() {
            all.extend(register.entries.lock().slow.iter().cloned());
        }
        let now = self.own.node_status.clock.now();
        let rows = all.iter().filter(|slow| slow.who.is_in(scope)).map(|slow| SlowRow {
            took_ms: slow.took.as_secs_f64() * 1_000.0,
            ago_s: now.since(slow.ended).as_secs(),
            request: AccessPattern::of(&slow.activity),
            client: self.who(&slow.who, printable::address(slow.from)),
        });
        slowest(rows.collect())
    }
}

impl Found {
    fn is_named(&self, text: &str) -> bool {
        let Who { node, address, program, user, .. } = &self.row.who;
        [&format!("n{node}/{address}"), program, user].iter().any(|name| name.contains(text))
    }

    fn holder_of(&self, lease: u64) -> Holder {
        Holder {
            lease,
            who: self.row.who.clone(),
            is_open: self.row.rates.connections > 0,
            has_more: self.tally.leases.len() >= LEASES,
        }
    }

    fn into_row(self) -> ClientRow {
        ClientRow { mostly: pattern(&[&self.tally], &self.row.rates), ..self.row }
    }
}

/// The busiest keys, and the busiest prefixes.
fn busiest(clients: &[Found]) -> (Vec<Busy>, Vec<Busy>) {
    let mut keys = Usage::default();
    let mut prefixes = Usage::default();
    for Found { row, tally } in clients {
        let per_weight = row.rates.requests_per_s / weight(tally.samples());
        for sample in tally.samples() {
            let per_s = per_weight * sample.weight as f64;
            keys.add_key(&row.who, sample, per_s);
            prefixes.add_prefixes(&row.who, sample, per_s);
        }
    }
    (keys.busiest(BUSY_ROWS), prefixes.busiest(BUSY_ROWS))
}

fn weight<'a>(samples: impl Iterator<Item = &'a Sample>) -> f64 {
    samples.map(|sample| sample.weight).sum::<u64>() as f64
}
