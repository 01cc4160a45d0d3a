//! Asks the nodes which clients hold leases. If none answers, nothing is shown.

use std::collections::BTreeMap;

use quorate_tools::text::escape;
use serde_json::Value;

use crate::cli::args::Common;
use crate::cli::shared::connect::http::HttpNodes;
use crate::cli::shared::report_pages::joined;

/// For each lease, the client that most recently granted or renewed it.
#[derive(Default)]
pub(super) struct Holders {
    by_lease: BTreeMap<String, Value>,
    /// If a single lease was asked for, the token or user that granted it.
    pub(super) owner: Value,
}

impl Holders {
    /// With 0, this asks for all leases.
    pub(super) fn of(common: &Common, lease: u64) -> Self {
        let query = format!("/v1/holders?lease={lease}");
        let answer = HttpNodes::new(common).and_then(|mut nodes| {
            joined(&query, "holders", usize::MAX, |page| nodes.retry_refusals(page))
        });
        let Ok(answer) = answer else { return Self::default() };
        // Open connections are listed first. Reverse the rows, so that those overwrite the others.
        let rows = answer["holders"].as_array().into_iter().flatten().rev();
        let by_lease = rows.map(|row| (text(&row["lease"]), row.clone())).collect();
        Self { by_lease, owner: answer["owner"].clone() }
    }

    /// The holder of a lease, whose number is in decimal.
    pub(super) fn get(&self, lease: &str) -> Option<&Value> {
        self.by_lease.get(lease)
    }
}

/// The name under which `quorate top` lists a holder.
pub(super) fn address(holder: &Value) -> String {
    format!("n{}/{}", holder["node"], text(&holder["address"]))
}

pub(super) fn text(value: &Value) -> String {
    escape(value.as_str().unwrap_or_default().as_bytes())
}
