//! A bounded exhaustive search over all orders of events in a small cluster of real cores.
//!
//! Call [`explore()`] with a [`Start`] and [`Bounds`]. It visits every reachable state, breadth
//! first. Messages arrive in any order, late, twice or never. Disks sync late, nodes crash and lose
//! unsynced writes, and elections time out at any moment. Each state must satisfy the rules in
//! `checks` and the core's own assertions.
//!
//! ```text
//!   Start ──► State ──choices──► Choice ──► Machine::after ──► State' ──checks──► seen before?
//!              ▲   machines, packets,        (the real core,               │ no
//!              │   history, what is used      remembered by fingerprint)   ▼
//!              └───────────────────────── the next level ◄─────────────────┘
//! ```
//!
//! # Guarantees
//!
//! If the result is `complete`, no state within the bounds breaks a rule, subject to the omissions
//! below. A violation comes with a shortest path to it.
//!
//! # Omissions that lose no behaviour
//!
//! Always:
//!
//! * A lost message is modelled as one that never arrives.
//! * A crashed node restarts at once. Downtime equals a period in which nothing happens to it.
//! * A vote request ignored because of a live leader equals one that has not arrived yet.
//! * Pre-votes are granted at once, which only allows more elections (`machine.rs`).
//! * A change of members is forced, which only skips the leader's checks of who is reachable.
//! * An empty write completes at once. The messages that waited for it can still arrive late.
//!
//! With [`Bounds::reduced`], which makes a second term feasible:
//!
//! * Nodes that will not crash sync at once, because their late write looks the same as a late
//!   message. Every choice of crashing nodes is tried at the start. A leader may then commit
//!   earlier, which only makes the checks stricter.
//! * Messages that can no longer matter are dropped (`reduce.rs`).
//! * Among nodes that are still identical, the lowest id acts first. Other orders are symmetric.
//!
//! # Not covered
//!
//! The seeded simulation covers these instead: sessions, snapshots, several inputs before one
//! drain, several entries in a message, heartbeat replies (and thus read rounds, and resending lost
//! appends on the same connection), and timeouts of a node with pending writes. A new member
//! begins with a snapshot, so here it is a standby from the start, and the change gives it its vote.
//! A leader that has removed itself asks nobody to campaign; its successor times out instead.

mod checks;
mod explore;
mod fingerprint;
mod machine;
mod packet;
mod reactions;
mod reduce;
mod start;
mod state;

use std::fmt;

use quorate_protocol::types::Change;

pub use explore::explore;
pub use start::Start;

/// How much may happen on one path.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// How many terms may follow the starting term, or the term of the first leader if the search
    /// starts with one.
    pub terms: u64,
    /// Commands that clients propose.
    pub proposals: u8,
    /// Messages that come in twice.
    pub duplicates: u8,
    /// Crashes, each with a restart.
    pub crashes: u8,
    /// Whether leaders also announce a new commit index in heartbeats.
    pub heartbeats: bool,
    /// Whether followers may commit the proposals early.
    pub early_commits: bool,
    /// Whether one read may arrive at a follower.
    pub read: bool,
    /// A change of members that a leader may be asked for once, at any moment. Empty for none.
    pub change: &'static [Change],
    /// Whether the appends of one term keep their order on each link, and so do their replies. This
    /// leaves out most rejections, which makes a change of members feasible.
    pub appends_in_order: bool,
    /// Whether to apply the reductions described in the module's docs.
    pub reduced: bool,
    /// The most states to visit; below 2^32. Ten million need about 2 GB.
    pub max_states: usize,
}

/// What a search has seen.
#[derive(Clone, Debug)]
pub struct Explored {
    /// The number of distinct states.
    pub states: usize,
    /// Steps from one state to another, or to itself.
    pub transitions: usize,
    /// The number of distinct states of single nodes.
    pub machines: usize,
    /// The greatest depth that the search reached.
    pub deepest: usize,
    /// Whether every state within the bounds was visited.
    pub complete: bool,
    /// A shortest way to break a rule, if there is one.
    pub violation: Option<Violation>,
}

/// A way to break a rule.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The rule, and how it is broken.
    pub what: String,
    /// What happened, step by step.
    pub path: Vec<String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, step) in (1..).zip(&self.path) {
            writeln!(f, "{number:3}. {step}")?;
        }
        write!(f, "  => {}", self.what)
    }
}

impl fmt::Display for Explored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { states, transitions, machines, deepest, complete, violation } = self;
        let end = if *complete { "complete" } else { "cut short" };
        write!(
            f,
            "{states} states of {machines} node states, {transitions} transitions, \
             {deepest} deep, {end}"
        )?;
        violation.as_ref().map_or(Ok(()), |violation| write!(f, "\n{violation}"))
    }
}
