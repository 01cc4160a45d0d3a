//! Sorts clients so that the one that misbehaves comes first.

use super::report::{ClientRow, Order, Rates, SlowRow};

/// The most clients in a report.
pub(super) const CLIENTS: usize = 200;
/// The most keys, prefixes and slow requests in a cluster's report.
pub(super) const ROWS: usize = 20;
/// A client stands out if it uses at least this share of some resource.
const NOTABLE: f64 = 0.3;

/// A resource that clients use: the order that sorts by it, an amount that is harmless, and its
/// name.
type Resource = (Order, f64, &'static str);

const RESOURCES: [Resource; 6] = [
    (Order::Requests, 50.0, "requests"),
    (Order::Bytes, 200_000.0, "bytes"),
    (Order::NewKeys, 5.0, "new keys"),
    (Order::Watches, 50.0, "watches"),
    (Order::Leases, 50.0, "leases"),
    (Order::Waiting, 200.0, "waiting"),
];

impl Rates {
    pub(super) fn add(&mut self, other: &Self) {
        self.connections += other.connections;
        self.closed_connections += other.closed_connections;
        self.requests_per_s += other.requests_per_s;
        self.received_bytes_per_s += other.received_bytes_per_s;
        self.sent_bytes_per_s += other.sent_bytes_per_s;
        self.new_keys_per_s += other.new_keys_per_s;
        self.waiting_ms_per_s += other.waiting_ms_per_s;
        self.watches += other.watches;
        self.leases += other.leases;
        self.memory_bytes += other.memory_bytes;
    }

    /// The number that `order` sorts by, given the sum of all clients.
    fn measure(&self, order: Order, total: &Self) -> f64 {
        match order {
            Order::Requests => self.requests_per_s,
            Order::Bytes => self.received_bytes_per_s + self.sent_bytes_per_s,
            Order::NewKeys => self.new_keys_per_s,
            Order::Watches => self.watches as f64,
            Order::Leases => self.leases as f64,
            Order::Waiting => self.waiting_ms_per_s,
            Order::Share => RESOURCES.iter().map(|it| self.share(it, total)).fold(0.0, f64::max),
        }
    }

    /// The harmless amount is added to the total, so that a client with the cluster's only watch does
    /// not stand out.
    fn share(&self, (order, harmless, _): &Resource, total: &Self) -> f64 {
        self.measure(*order, total) / (total.measure(*order, total) + harmless)
    }

    /// Names the resources of which these rates have a notable share. Skips a resource if one of
    /// `reported` has a notable share of it too.
    pub(super) fn remark(&self, total: &Self, reported: &[&Self]) -> Option<String> {
        let notable = RESOURCES.iter().filter(|resource| {
            let is_notable = |rates: &Self| rates.share(resource, total) >= NOTABLE;
            is_notable(self) && !reported.iter().copied().any(is_notable)
        });
        let parts = notable.map(|(order, _, name)| {
            let percent = 100.0 * self.measure(*order, total) / total.measure(*order, total);
            format!("{percent:.0}% of all {name}")
        });
        Some(parts.collect::<Vec<_>>().join(", ")).filter(|remark| !remark.is_empty())
    }
}

/// Sorts clients, and keeps the first ones. Returns how many were left out.
pub(super) fn rank<T>(
    all: &mut Vec<T>,
    row: impl Fn(&T) -> &ClientRow,
    order: Order,
    total: &Rates,
) -> usize {
    let measure = |client: &T| row(client).rates.measure(order, total);
    let name = |client: &T| (row(client).who.node, row(client).who.address.clone());
    // Floats that are not negative sort in the same order as their bits.
    all.sort_by_cached_key(|client| (std::cmp::Reverse(measure(client).to_bits()), name(client)));
    all.drain(CLIENTS.min(all.len())..).count()
}

/// Keeps the slowest requests, but only one of each kind, so that one program cannot fill the list.
pub(super) fn slowest(mut all: Vec<SlowRow>) -> Vec<SlowRow> {
    all.sort_by(|a, b| b.took_ms.total_cmp(&a.took_ms));
    let mut kept: Vec<SlowRow> = Vec::new();
    for row in all {
        if kept.len() < ROWS && kept.iter().all(|known| kind(known) != kind(&row)) {
            kept.push(row);
        }
    }
    kept
}

/// A request's operation, and its client without the port.
fn kind(SlowRow { request, client, .. }: &SlowRow) -> [&str; 4] {
    let host = client.address.rsplit_once(':').map_or("", |(host, _)| host);
    [&request.operation, host, &client.user, &client.program]
}
