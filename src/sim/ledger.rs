//! The format of the ledger, `docs/design/reliability.json`, which records test results. The `sim` command
//! and the torture test read and write the file. Do not edit it by hand.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The ledger.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// Batches of the simulator, the newest last. The first one sums all that are not listed.
    pub campaigns: Vec<SeedBatch>,
    /// The coverage counts of the newest batch.
    pub seen: Vec<Seen>,
    /// The planted bugs, and what found each of them.
    pub mutants: Vec<MutantResult>,
    /// The newest hunt that looked for all planted bugs and found them all.
    pub hunt: Option<Hunt>,
    /// Runs of real processes under faults, the newest last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tortures: Vec<Torture>,
}

/// How many batches of older commits are listed separately. Earlier ones are merged into a sum.
const LISTED: usize = 3;

impl Ledger {
    /// Records a batch, and adds old ones to the sum.
    pub fn add_batch(&mut self, new: SeedBatch) {
        let others = self.campaigns.iter().rposition(|old| old.commit != new.commit);
        let summed = others.map_or(0, |last| (last + 1).saturating_sub(LISTED));
        let sum = self.campaigns.drain(..summed).reduce(SeedBatch::plus);
        self.campaigns.splice(..0, sum);
        self.campaigns.push(new);
    }
}

/// One batch of simulation runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SeedBatch {
    /// The tested commit, followed by `+` if the tree had uncommitted changes.
    pub commit: String,
    /// Seconds since 1970.
    pub unix_time: u64,
    /// The first seed.
    pub first_seed: u64,
    /// How many runs.
    pub runs: u64,
    /// How many seeds were run twice to check determinism.
    pub twice: u64,
    /// Virtual time.
    pub virtual_ms: u64,
    /// CPU time.
    pub cpu_ms: u64,
    /// Calls of clients that were answered.
    pub calls: u64,
    /// Entries committed.
    pub entries: u64,
    /// Messages between nodes.
    pub messages: u64,
    /// Messages that were lost.
    pub messages_lost: u64,
    /// Messages that were duplicated.
    pub messages_doubled: u64,
    /// Old messages that were delivered again.
    pub messages_replayed: u64,
    /// Starts of nodes.
    pub starts: u64,
    /// Facts that were checked.
    pub facts: u64,
    /// The number of violations found.
    pub violations: u64,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
}

impl SeedBatch {
    fn plus(mut self, later: Self) -> Self {
        for (kind, count) in later.faults {
            *self.faults.entry(kind).or_default() += count;
        }
        Self {
            commit: format!("all up to {}", later.commit),
            unix_time: later.unix_time,
            first_seed: self.first_seed,
            runs: self.runs + later.runs,
            twice: self.twice + later.twice,
            virtual_ms: self.virtual_ms + later.virtual_ms,
            cpu_ms: self.cpu_ms + later.cpu_ms,
            calls: self.calls + later.calls,
            entries: self.entries + later.entries,
            messages: self.messages + later.messages,
            messages_lost: self.messages_lost + later.messages_lost,
            messages_doubled: self.messages_doubled + later.messages_doubled,
            messages_replayed: self.messages_replayed + later.messages_replayed,
            starts: self.starts + later.starts,
            facts: self.facts + later.facts,
            violations: self.violations + later.violations,
            faults: self.faults,
        }
    }
}

/// The count of one coverage situation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Seen {
    /// The situation's description.
    pub what: String,
    /// How often it occurred.
    pub times: u64,
}

/// A planted bug, and what found it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MutantResult {
    /// The bug's name.
    pub mutant: String,
    /// The bug's description.
    pub sentence: String,
    /// The seed that found the bug, unless a saved plan, a script or a test did.
    pub seed: Option<u64>,
    /// The claim, saved plan, script or test that found the bug.
    pub by: String,
    /// The tested commit, followed by `+` if the tree had uncommitted changes.
    pub commit: String,
}

/// A hunt for all planted bugs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Hunt {
    /// The tested commit, followed by `+` if the tree had uncommitted changes.
    pub commit: String,
    /// How many bugs a seed of the simulator found.
    pub by_seeds: u64,
    /// How many bugs only a saved plan, a script or a test found.
    pub by_tests: u64,
}

/// One torture run with real processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Torture {
    /// The tested commit, followed by `+` if the tree had uncommitted changes.
    pub commit: String,
    /// Seconds since 1970.
    pub unix_time: u64,
    /// The plan's seed.
    pub seed: u64,
    /// How many nodes.
    pub nodes: u64,
    /// How long clients worked.
    pub seconds: u64,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// Calls of clients.
    pub operations: u64,
    /// Calls that succeeded.
    pub acknowledged: u64,
    /// Writes whose outcome is unknown.
    pub unknown: u64,
    /// Calls that certainly had no effect.
    pub refused: u64,
    /// Acknowledged writes whose marker was missing at the end.
    pub lost: u64,
    /// Writes whose marker appeared more than once.
    pub doubled: u64,
    /// Reads that returned outdated data.
    pub stale: u64,
    /// All violations, including those counted above.
    pub violations: u64,
    /// The longest time without a success.
    pub longest_outage_ms: u64,
    /// The state's hash, equal on all nodes, and its index.
    pub state: String,
}
