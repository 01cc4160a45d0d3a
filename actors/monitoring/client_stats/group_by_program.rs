//! Finds the programs that stand out only in the sum of their connections, such as one that leaks
//! watches and opens a connection for each. A program is known by its host, user and name.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::access_pattern::pattern;
use super::counters::Tally;
use super::ranking::rank;
use super::report::{ClientRow, Order, Rates, Who};

/// The most programs in a node's report.
const ROWS: usize = 20;

/// Adds up a node's clients by program, and keeps the programs with the largest shares.
pub(super) fn of_node<'a>(
    clients: impl Iterator<Item = (&'a ClientRow, &'a Tally)>,
    total: &Rates,
) -> Vec<ClientRow> {
    let mut all: BTreeMap<_, (ClientRow, Vec<&Tally>)> = BTreeMap::new();
    for (client, tally) in clients {
        let (sum, tallies) = all.entry(program(&client.who)).or_insert_with(|| {
            let who = Who { address: host(&client.who), ..client.who.clone() };
            (ClientRow { who, ..ClientRow::default() }, Vec::new())
        });
        sum.rates.add(&client.rates);
        tallies.push(tally);
    }
    let mut all: Vec<_> = all.into_values().collect();
    rank(&mut all, |(sum, _)| sum, Order::Share, total);
    let first = all.into_iter().take(ROWS);
    first.map(|(sum, tallies)| ClientRow { mostly: pattern(&tallies, &sum.rates), ..sum }).collect()
}

/// Adds up the nodes' programs. Keeps a program if it uses a notable share of something, but none
/// of its `clients` does so alone.
pub(super) fn standing_out(
    mut parts: Vec<ClientRow>,
    clients: &[ClientRow],
    total: &Rates,
) -> Vec<ClientRow> {
    // Sort the largest parts first, so that each program's row gets the node and the pattern of its
    // largest part.
    rank(&mut parts, |part| part, Order::Share, total);
    let mut all: Vec<ClientRow> = Vec::new();
    for part in parts {
        match all.iter_mut().find(|sum| program(&sum.who) == program(&part.who)) {
            Some(sum) => sum.rates.add(&part.rates),
            None => all.push(part),
        }
    }
    for sum in &mut all {
        let own = clients.iter().filter(|client| program(&client.who) == program(&sum.who));
        let own: Vec<&Rates> = own.map(|client| &client.rates).collect();
        sum.remark = sum.rates.remark(total, &own);
    }
    all.retain(|sum| sum.remark.is_some());
    all
}

fn program(who: &Who) -> (String, &str, &str) {
    (host(who), &who.user, &who.program)
}

fn host(Who { address, .. }: &Who) -> String {
    address.parse::<SocketAddr>().map_or_else(|_| address.clone(), |it| it.ip().to_string())
}
