//! A plan as a file: TOML, with one line for each fault.

use std::fmt;
use std::fmt::Write;

use serde::Serialize;

use super::{Plan, Swarm};

/// Why a text is not a valid plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanError(String);

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "this is not a valid plan: {}", self.0)
    }
}

impl std::error::Error for PlanError {}

impl Plan {
    /// The plan as a file.
    ///
    /// # Panics
    /// Never: a plan is numbers, words and lists of them.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        let Plan { seed, nodes, run_ms, ending, clock_rates, .. } = self;
        let lines = [
            ("seed", inline(&signed(*seed))),
            ("nodes", inline(nodes)),
            ("members", inline(&self.members)),
            ("run_ms", inline(run_ms)),
            ("ending", inline(ending)),
            ("knobs", inline(&self.knobs)),
            ("workload", inline(&self.workload)),
            ("network", inline(&self.network)),
            ("upkeep", inline(&self.upkeep)),
            ("disks", inline(&self.disks)),
            ("clock_rates", inline(clock_rates)),
        ];
        let upgrade =
            (!self.upgrade_ms.is_empty()).then(|| ("upgrade_ms", inline(&self.upgrade_ms)));
        let numbers = [("etcd_percent", self.etcd_percent), ("idle_ms", self.idle_ms)];
        let numbers = numbers.iter().filter(|(_, number)| *number > 0);
        let numbers = numbers.map(|(key, number)| (*key, inline(number)));
        let storage = self.storage.map(|storage| ("storage", inline(&storage)));
        let slowness = self.slowness.map(|slowness| ("slowness", inline(&slowness)));
        let wrong = self.wrong.map(|wrong| ("wrong", inline(&wrong)));
        let freeze = self.freeze.map(|freeze| ("freeze", inline(&freeze)));
        let optional =
            upgrade.into_iter().chain(numbers).chain(storage).chain(slowness).chain(freeze);
        for (key, value) in lines.into_iter().chain(optional).chain(wrong) {
            writeln!(text, "{key} = {value}").expect("writes into memory cannot fail");
        }
        if let Some(ms) = self.quiet_from_ms {
            writeln!(text, "quiet_from_ms = {ms}").expect("writes into memory cannot fail");
        }
        if self.swarm != Swarm::default() {
            writeln!(text, "swarm = {}", inline(&self.swarm))
                .expect("writes into memory cannot fail");
        }
        if self.made_anew {
            text.push_str("made_anew = true\n");
        }
        text.push_str("faults = [\n");
        for fault in &self.faults {
            writeln!(text, "  {},", inline(fault)).expect("writes into memory cannot fail");
        }
        text.push_str("]\n");
        text
    }

    /// Reads a plan.
    ///
    /// # Errors
    /// What is wrong with the text, and where.
    pub fn from_text(text: &str) -> Result<Self, PlanError> {
        toml::from_str(text).map_err(|error| PlanError(error.to_string()))
    }
}

/// TOML's numbers are signed: seeds are kept below 2^63.
fn signed(seed: u64) -> u64 {
    seed & (u64::MAX >> 1)
}

/// A value on one line.
fn inline<T: Serialize>(value: &T) -> String {
    toml::Value::try_from(value).expect("numbers and words").to_string()
}
