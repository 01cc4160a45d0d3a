//! The runs that a hunt tries on a planted bug, and their order.

use crate::invariants::Violation;
use crate::plan::{Plan, Wish};
use crate::small::Small;
use crate::world;

/// A hunt tries at most a batch of this many seeds on one bug.
const SEEDS: u64 = 4_000;

/// One run of any simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    /// A plan of the large simulation.
    Large(Box<Plan>),
    /// A seed of a small one.
    Small(Small, u64),
}

impl Trial {
    /// The runs of the recorded seed, and then those of a batch. It leaves out the simulations
    /// that do not check `claim`.
    pub fn of_hunt(recorded: Option<u64>, claim: Option<&str>) -> impl Iterator<Item = Self> {
        let mut small = Small::ALL.to_vec();
        let is_owned = claim.is_some_and(|claim| small.iter().any(|it| it.owns(claim)));
        small.retain(|it| !is_owned || claim.is_some_and(|claim| it.owns(claim)));
        // A record names neither its simulation nor the features of its plan.
        let mut on_record = Vec::new();
        if let Some(seed) = recorded {
            let plans = if is_owned { Vec::new() } else { Plan::on_record(seed) };
            on_record.extend(plans.into_iter().map(Self::of_plan));
            on_record.extend(small.iter().map(|it| Self::Small(*it, seed)));
        }
        let batch = (1..=SEEDS).flat_map(move |seed| {
            let mut trials = Vec::new();
            if !is_owned {
                trials.push(Self::of_plan(Plan::of_seed(seed, Wish::default())));
            }
            for it in &small {
                trials.extend(it.share(&(seed..seed + 1)).map(|own| Self::Small(*it, own)));
            }
            trials
        });
        on_record.into_iter().chain(batch)
    }

    /// The run of a plan.
    #[must_use]
    pub fn of_plan(plan: Plan) -> Self {
        Self::Large(Box::new(plan))
    }

    /// Its seed.
    #[must_use]
    pub fn seed(&self) -> u64 {
        match self {
            Self::Large(plan) => plan.seed,
            Self::Small(_, seed) => *seed,
        }
    }

    /// Runs it, and returns the first violation. With `only_claim`, those of other claims are ignored.
    #[must_use]
    pub fn violation(&self, only_claim: Option<&str>) -> Option<Violation> {
        match self {
            Self::Large(plan) => world::run_checking(plan, only_claim).watch.violation,
            Self::Small(small, seed) => small.run(*seed, only_claim).violations.into_iter().next(),
        }
    }
}
