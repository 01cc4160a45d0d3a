//! The small simulations. Each has its own seeds, and its own budget in a batch of runs.
//!
//! A budget is a number of seeds and not a time, so a batch does the same on every machine.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::coverage::Coverage;
use crate::invariants::Violation;
use crate::plan::Plan;
use crate::world::{self, Run};
use crate::{appends, copy, grammar, lifecycle, streams, takeover, users};

/// A simulation beside the large one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Small {
    /// Faults strike a cluster whose clients have left
    Quiet,
    /// Every member forwards calls and speaks etcd's API
    Gateways,
    /// An operator wipes, restores, forces, adds and removes hosts
    Lifecycle,
    /// An operator follows the diagnosis after accidents
    Advice,
    /// Users and roles change while writes are under way
    Users,
    /// A store is copied from another
    Copy,
    /// Members take over etcd's directories
    Takeover,
    /// Streams of etcd's API watch a short history
    Streams,
    /// Small writes change large values
    Appends,
    /// One state machine gets every kind of command and read
    Grammar,
}

/// What one seed has shown. Two runs of a seed give equal outcomes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The claims that failed, in their order of occurrence.
    pub violations: Vec<Violation>,
    /// The situations that occurred.
    pub coverage: Coverage,
    trace: u64,
}

impl Small {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::Quiet,
        Self::Gateways,
        Self::Lifecycle,
        Self::Advice,
        Self::Users,
        Self::Copy,
        Self::Takeover,
        Self::Streams,
        Self::Appends,
        Self::Grammar,
    ];

    /// How many of its seeds a batch runs for each 1,000 seeds of the large simulation.
    /// `src/sim/README.md` has the measured costs behind these numbers.
    #[must_use]
    pub fn budget(self) -> u64 {
        match self {
            Self::Quiet => 600,
            Self::Gateways => 250,
            Self::Lifecycle => 1_500,
            Self::Advice => 3_000,
            Self::Users | Self::Appends => 500,
            Self::Copy | Self::Streams => 750,
            Self::Takeover => 30_000,
            Self::Grammar => 300,
        }
    }

    /// The seeds that it runs in a batch of these large seeds. Batches that share no large seed
    /// share no small one.
    #[must_use]
    pub fn share(self, large: &Range<u64>) -> Range<u64> {
        let first = |seed: u64| {
            let earlier = u128::from(seed.saturating_sub(1)) * u128::from(self.budget());
            let wrapped = earlier.div_ceil(1_000) % (1 << 63);
            1 + u64::try_from(wrapped).unwrap_or_default()
        };
        first(large.start)..first(large.end)
    }

    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Whether it checks this claim, and the large simulation does not.
    #[must_use]
    pub fn owns(self, claim: &str) -> bool {
        let is_in = |claims: &[(&str, &str)]| claims.iter().any(|(id, _)| *id == claim);
        match self {
            Self::Quiet => is_in(&world::QUIET_CLAIMS),
            Self::Gateways => is_in(&world::CLAIMS),
            Self::Lifecycle | Self::Advice => is_in(&lifecycle::CLAIMS),
            Self::Users => claim == users::ID,
            Self::Copy => claim == copy::ID,
            Self::Takeover => is_in(&takeover::CLAIMS),
            Self::Streams => claim == streams::ID,
            Self::Appends => claim == appends::ID,
            Self::Grammar => claim == grammar::ID,
        }
    }

    /// Runs one seed. With `only_claim`, the violations of other claims are ignored.
    #[must_use]
    pub fn run(self, seed: u64, only_claim: Option<&str>) -> Outcome {
        let mut outcome = Outcome::default();
        let run = AssertUnwindSafe(|| self.run_unguarded(seed, only_claim, &mut outcome));
        if let Err(panic) = catch_unwind(run) {
            outcome.violations.push(Violation::of_panic(&*panic));
        }
        outcome.violations.retain(|it| only_claim.is_none_or(|claim| it.invariant == claim));
        outcome
    }

    fn run_unguarded(self, seed: u64, only_claim: Option<&str>, outcome: &mut Outcome) {
        let coverage = &mut outcome.coverage;
        outcome.violations = match self {
            Self::Quiet => outcome.take(world::run_checking(&Plan::quiet(seed), only_claim)),
            Self::Gateways => outcome.take(world::run_gateways(seed, false, only_claim)),
            Self::Lifecycle => lifecycle::run(seed, coverage),
            Self::Advice => lifecycle::run_by_advice(seed, coverage),
            Self::Users => broken(users::ID, users::run(seed).err()),
            Self::Copy => broken(copy::ID, copy::run(seed).err()),
            Self::Takeover => match takeover::run(seed) {
                Ok(_) => Vec::new(),
                Err((claim, what)) => broken(claim, Some(what)),
            },
            Self::Streams => broken(streams::ID, streams::run(seed, coverage).err()),
            Self::Appends => broken(appends::ID, appends::run(seed).err()),
            Self::Grammar => broken(grammar::ID, grammar::run(seed, &mut |_| ()).err()),
        };
    }
}

impl Outcome {
    /// Keeps a run's coverage and trace, and returns its violation.
    fn take(&mut self, run: Run) -> Vec<Violation> {
        self.coverage = run.watch.coverage;
        self.trace = run.watch.trace;
        run.watch.violation.into_iter().collect()
    }
}

fn broken(claim: &str, what: Option<String>) -> Vec<Violation> {
    what.map(|what| Violation { invariant: claim.to_owned(), what }).into_iter().collect()
}
