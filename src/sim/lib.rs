//! Internal to Quorate, with no stable interface: the deterministic simulator.
//!
//! It runs a whole cluster in one thread, injects faults and checks the result.
//! `src/sim/README.md` explains how to run it.
//!
//! ```text
//! seed ──► plan ──► world ──► facts ──► observer ──► invariants, coverage, story
//! ```
//!
//! # Map
//!
//! | Job | Modules |
//! |---|---|
//! | Turn a seed into settings and faults | [`plan`], [`chance`] |
//! | Run nodes, network, disks and clients | [`world`] |
//! | Choose each client's next call | [`call_generator`] |
//! | Workloads: transactions, leases, tokens | [`bank`], [`lease_workload`], [`token_workload`] |
//! | Workloads: random operations, locks, queues | [`random_workload`], `lock_workload`, `queue_workload` |
//! | Record what happens | [`facts`], [`observer`], [`global_state`] |
//! | Check the claims after every fact | [`invariants`] |
//! | Reference models for the checks | [`oracle`] |
//! | Check linearizability | [`history`] |
//! | Explain a failure | [`run_log`], [`shrink`] |
//! | Test the simulator itself | [`canary`], [`coverage`], `bugs/` |
//! | Share a batch or a hunt among the simulations | [`small`], [`trial`] |
//! | Check wipes and restores of a cluster | [`lifecycle`] |
//! | Check users and roles | [`users`] |
//! | Check the copy of another store | [`copy`] |
//! | Check the takeover of etcd's directories | [`takeover`] |
//! | Check streams on a short history | [`streams`] |
//! | Check the cost of small writes to large values | [`appends`] |
//! | Check every command and read of one state machine | [`grammar`] |
//! | Try every interleaving of a small cluster | [`search`] |
//! | Run batches and record their results | `bin/sim/`, [`ledger`] |
//!
//! # To add a claim
//!
//! 1. Implement [`invariants::Invariant`] in a new file `invariants/iNN_NAME.rs`.
//!    `i01_election_safety.rs` is a short example.
//! 2. In `invariants/mod.rs`, declare the module and add the type to [`invariants::all`].
//! 3. If no [`facts::Fact`] has the data that you need, add one and report it from [`world`].
//! 4. If the claim needs a rare situation, add that to [`coverage::Sometimes`] and count it with
//!    [`observer::Observer::sometimes`].
//! 5. Plant a bug that breaks the claim, and run `sim --record NAME=CLAIM`. This is the claim's test.
//!
//! # To add a planted bug
//!
//! One bug for each claim is enough. Add another only if a saved plan or a test must find it.
//!
//! 1. Add its name and a one-sentence description to a list in `bugs/names/`.
//! 2. Add the faulty code, guarded by the macro `mutant`, to the source file's diff. For
//!    `src/raft/leader/mod.rs` that is `bugs/raft/leader/mod.diff`. `bin/sim/plant.rs` describes
//!    the format.
//! 3. If a plan has shown the bug, save it in `plans/` with the first line `# finds: NAME=CLAIM`.
//! 4. Check that the bug is found, and record the result. A test fails until you have done so.
//!
//! ```console
//! $ cargo run --bin sim -- --record
//! ```

pub mod appends;
pub mod bank;
pub mod call_generator;
pub mod canary;
pub mod chance;
pub mod copy;
pub mod coverage;
pub mod facts;
pub mod global_state;
pub mod grammar;
pub mod history;
mod host;
pub mod invariants;
pub mod lease_workload;
pub mod ledger;
pub mod lifecycle;
mod lock_workload;
pub mod observer;
pub mod oracle;
pub mod plan;
mod queue_workload;
pub mod random_workload;
pub mod run_log;
pub mod search;
pub mod shrink;
pub mod small;
pub mod streams;
pub mod takeover;
pub mod token_workload;
pub mod trial;
pub mod users;
mod watch_slices;
pub mod world;
