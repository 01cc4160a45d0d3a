//! Fault plans: files that say what goes wrong and when.
//!
//! Plans use the simulator's format ([`quorate_sim::plan`]), so a simulator plan can also drive
//! real processes; its disk and link settings are then ignored. Faults that need real processes go
//! in a separate list, `more`. A plan without that list runs in both.

use std::path::Path;

use quorate_raft::Random;
use quorate_sim::plan::{Fault, Power, Target, Timed, Workload};
use serde::{Deserialize, Serialize};

mod draw;

/// The longest constant delay of a link in a generated plan.
const DISTANCE_MS: u64 = 8;

/// A workload and a schedule of faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Determines every random choice.
    pub seed: u64,
    /// How many nodes.
    pub nodes: u64,
    /// How long clients work, at least, in milliseconds.
    pub run_ms: u64,
    /// Each direction between two nodes has its own constant delay, from 1 ms up to this many.
    /// Followers then answer after one round trip. With 0, the links have no delay.
    #[serde(default)]
    pub distance_ms: u64,
    /// What clients do.
    #[serde(default = "workload")]
    pub workload: Workload,
    /// The faults that the simulator also supports.
    #[serde(default)]
    pub faults: Vec<Timed>,
    /// The faults that need real processes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more: Vec<TimedMore>,
}

/// A fault of real processes and its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedMore {
    /// The start time, in milliseconds.
    pub at_ms: u64,
    /// The fault.
    #[serde(flatten)]
    pub fault: More,
}

/// A fault that needs real processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum More {
    /// A node is stopped gracefully and restarted.
    Stop {
        /// The affected node.
        node: Target,
        /// How long the node is down.
        down_ms: u64,
    },
    /// Each of a disk's syncs takes longer.
    SlowDisk {
        /// The affected node.
        node: Target,
        /// The added delay, in microseconds.
        delay_us: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Messages of one direction take longer.
    SlowLink {
        /// The sender.
        from: Target,
        /// The receiver.
        to: Target,
        /// The mean delay, in microseconds.
        mean_us: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Every link has limited bandwidth.
    Narrow {
        /// The bytes that pass in a second, in each direction.
        bytes_per_second: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Messages overtake each other on every link.
    Reorder {
        /// The longest delay, in microseconds.
        late_us: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Some frames between nodes get a flipped bit.
    Corrupt {
        /// How many frames in a million are corrupted.
        millionths: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Messages of one kind wait in one direction, and others overtake them.
    Hold {
        /// The sender.
        from: Target,
        /// The receiver.
        to: Target,
        /// The kind of message, as the Raft paper names it.
        kind: String,
        /// How long the fault lasts.
        ms: u64,
    },
    /// The MIT course's unreliable network, on client links too.
    Unreliable {
        /// How long the fault lasts.
        ms: u64,
    },
    /// Two nodes are started on each other's directory.
    Swap {
        /// The first node.
        a: Target,
        /// The second node.
        b: Target,
    },
}

impl More {
    /// The name under which the ledger counts this fault.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            More::Stop { .. } => "stopped and started",
            More::SlowDisk { .. } => "slow disk",
            More::SlowLink { .. } => "slow link",
            More::Narrow { .. } => "little bandwidth",
            More::Reorder { .. } => "messages reordered",
            More::Corrupt { .. } => "frames corrupted",
            More::Hold { .. } => "one kind of message held",
            More::Unreliable { .. } => "unreliable network",
            More::Swap { .. } => "directories swapped",
        }
    }
}

/// Any fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Any {
    /// A fault that the simulator also supports.
    Shared(Fault),
    /// A fault that needs real processes.
    Real(More),
}

impl Any {
    /// The name under which the ledger counts this fault. A fault that cannot be injected into a
    /// process (a crash at a named point) is counted as the fault that replaces it.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Any::Shared(Fault::CrashAt { .. }) => "process killed",
            Any::Shared(Fault::CrashAll { power, .. }) if *power != Power::Process => {
                "power lost at all nodes"
            }
            Any::Shared(Fault::StepDown { .. }) => "stopped and started",
            Any::Shared(fault) => fault.kind(),
            Any::Real(more) => more.kind(),
        }
    }
}

impl Plan {
    /// Parses a harness or simulator plan.
    ///
    /// # Errors
    /// If the text is not a valid plan. The message gives the position.
    pub fn from_text(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| format!("invalid plan: {error}"))
    }

    /// Serializes the plan.
    #[must_use]
    pub fn to_text(&self) -> String {
        toml::to_string(self).expect("numbers and words")
    }

    /// Reads a plan from a file.
    #[must_use]
    pub fn read(path: &Path) -> Self {
        let text = std::fs::read_to_string(path).expect("the plan can be read");
        Self::from_text(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    }

    /// Generates a plan of `faults` faults, about `gap_ms` apart. A quarter of them start together
    /// with the previous one. The kinds take turns, so that none is left out. The first fault cuts
    /// the power of all nodes, because that shows most while no other fault holds up the writes.
    #[must_use]
    pub fn torture(seed: u64, nodes: u64, faults: u64, gap_ms: u64) -> Self {
        let mut random = Random::new(seed);
        let mut plan = Self {
            seed,
            nodes,
            run_ms: faults * gap_ms,
            distance_ms: DISTANCE_MS,
            workload: workload(),
            faults: Vec::new(),
            more: Vec::new(),
        };
        let mut kinds: Vec<draw::Draw> = Vec::new();
        let mut at_ms = 0;
        for id in 0..faults {
            if kinds.is_empty() {
                kinds = draw::KINDS.to_vec();
            }
            let place = if id == 0 { 0 } else { draw::place(&mut random, kinds.len()) };
            let kind = kinds.swap_remove(place);
            if id % 4 != 3 {
                at_ms = id * gap_ms + random.below(gap_ms / 2 + 1);
            }
            match kind(&mut random, nodes) {
                Any::Shared(fault) => plan.faults.push(Timed { at_ms, id, fault }),
                Any::Real(fault) => plan.more.push(TimedMore { at_ms, fault }),
            }
        }
        plan
    }

    /// Every fault with its time, in order of time.
    #[must_use]
    pub fn in_order(&self) -> Vec<(u64, Any)> {
        let shared =
            self.faults.iter().map(|timed| (timed.at_ms, Any::Shared(timed.fault.clone())));
        let real = self.more.iter().map(|timed| (timed.at_ms, Any::Real(timed.fault.clone())));
        let mut all: Vec<(u64, Any)> = shared.chain(real).collect();
        all.sort_by_key(|(at_ms, _)| *at_ms);
        all
    }
}

/// The workload of a torture run: a few hundred calls per second on a healthy cluster.
#[must_use]
pub fn workload() -> Workload {
    Workload {
        bank_percent: 0,
        heirs_per_mille: 0,
        stranger_percent: 0,
        relay_percent: 36,
        resolved_percent: 80,
        lease_percent: 20,
        line_percent: 0,
        queue_percent: 0,
        token_admins: 0,
        limited_tokens: false,
        explorer_percent: 0,
        extra_steps: 0,
        large_percent: 0,
        strict_connections: false,
        watchers: 0,
        clients: 11,
        keys: 4,
        calls_per_key: 150,
        outstanding: 2,
        think_us: 30_000,
        quiet_percent: 0,
        deadline_ms: 4_000,
        silence_ms: 1_000,
        read_percent: 30,
        padding_bytes: 64,
        latency_us: 0,
        late_millionths: 0,
        stuck_percent: 28,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_plan_survives_its_text_and_has_every_kind() {
        let plan = Plan::torture(3, 5, 80, 1_000);
        assert_eq!(Plan::from_text(&plan.to_text()), Ok(plan.clone()));
        let kinds: BTreeSet<&str> = plan.in_order().iter().map(|(_, any)| any.kind()).collect();
        assert_eq!(kinds.len(), draw::KINDS.len(), "{kinds:?}");
        assert_eq!(plan.in_order().len(), 80);
    }

    #[test]
    fn a_plan_of_the_simulator_is_a_plan_here() {
        let simulated = quorate_sim::plan::Plan::of_seed(9, quorate_sim::plan::Wish::default());
        let plan = Plan::from_text(&simulated.to_text()).unwrap();
        assert_eq!((plan.nodes, &plan.faults), (simulated.nodes, &simulated.faults));
    }

    #[test]
    #[ignore = "slow: `cargo xtask ci slow` runs it"]
    fn the_plans_beside_this_crate_hold_in_the_simulator_where_they_apply() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("plans");
        let mut both = 0;
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let plan = Plan::read(&path);
            assert!(!plan.in_order().is_empty(), "{} does nothing", path.display());
            let text = std::fs::read_to_string(&path).unwrap();
            if plan.more.is_empty() {
                let simulated = quorate_sim::plan::Plan::from_text(&text).unwrap();
                let run = quorate_sim::world::run(&simulated, false);
                assert_eq!(run.watch.violation, None, "{}", path.display());
                both += 1;
            }
        }
        assert!(both > 0, "no plan drives the simulator, too");
    }
}
