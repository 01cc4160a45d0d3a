//! Joins the nodes' reports into that of their cluster.

use super::group_by_program::standing_out;
use super::hot_keys::{merged, most_specific};
use super::ranking::{ROWS, rank, slowest};
use super::report::{Order, Top};

impl Top {
    /// Joins the reports of a cluster's nodes.
    #[must_use]
    pub fn of_nodes(nodes: Vec<Self>, order: Order) -> Self {
        let mut all = Self::default();
        for node in nodes {
            all.total.add(&node.total);
            all.more_clients += node.more_clients;
            all.clients.extend(node.clients);
            all.programs.extend(node.programs);
            all.keys.extend(node.keys);
            all.prefixes.extend(node.prefixes);
            all.slowest.extend(node.slowest);
            all.memory.extend(node.memory);
        }
        all.programs = standing_out(all.programs, &all.clients, &all.total);
        all.more_clients += rank(&mut all.clients, |row| row, order, &all.total);
        all.clients.iter_mut().for_each(|row| row.remark = row.rates.remark(&all.total, &[]));
        all.keys = merged(all.keys);
        all.keys.truncate(ROWS);
        all.prefixes = most_specific(&merged(all.prefixes));
        all.prefixes.truncate(ROWS);
        all.slowest = slowest(all.slowest);
        all
    }
}
