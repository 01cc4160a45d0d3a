//! Simulates a cluster's whole life, under an operator who makes mistakes.
//!
//! A seed draws the operator's steps on four hosts: wipe, restore on some, restore again, force, put
//! back an older copy, add, remove, stop and start. Links are cut meanwhile, and the power fails between
//! two file operations. The run ends with a correct procedure.
//!
//! The start's decision, the bootstrap members' wait, the handshake, the replica and the state are
//! real. The log's files, sessions and clocks are left to [`world`](crate::world).
//!
//! | File | Job |
//! |---|---|
//! | `operator.rs` | the steps, and the procedures at the end |
//! | `directory.rs`, `launch.rs` | a host's files, and how a node starts from them |
//! | `node.rs`, `links.rs` | a running node, and the connections |
//! | `history.rs` | what really happened, and the checks |
//! | `advice.rs` | a second life, whose operator follows the diagnosis after accidents |
//! | `new_disks.rs` | the check of nodes that have no store yet |
//! | `lost_disks.rs` | a short life, in which disks are emptied or go back beside the last copy |

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use quorate_protocol::types::{Member, Membership, Moment, NodeId};

use crate::chance::Chance;
use crate::coverage::Coverage;
use crate::invariants::Violation;
use directory::{Checkpoint, Directory};
use history::History;
use links::Links;
use node::{Ended, Node};

mod advice;
mod directory;
mod history;
mod launch;
mod links;
mod lost_disks;
mod new_disks;
mod node;
mod operator;

/// What [`run`] and [`run_by_advice`] check.
pub const CLAIMS: [(&str, &str); 8] = [
    ("O1", "members of different stores never form one group"),
    ("O2", "no node that knows its store destroys the last copy of an acknowledged write"),
    ("O3", "a node that finds another store at a member's address reports both stores"),
    ("O4", "whatever an operator did before, a correct procedure ends in a serving cluster"),
    ("O5", "a joining, wiped or half-restored node answers nothing until it has the store"),
    ("O6", "an operator who follows the diagnosis loses no write that some node still had"),
    ("O7", "empty nodes bootstrap no store while a listed node has one"),
    ("O8", "a log that was found to have gone back costs no write, under any later leader"),
];

const HOSTS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
/// The hosts in the configuration's list.
const BOOTSTRAP_MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// A message takes this long.
const ROUND: Duration = Duration::from_millis(20);
/// How many rounds pass between two attempts to connect.
const DIAL_ROUNDS: u64 = 4;

fn voters(ids: &[NodeId]) -> Membership {
    Membership::of(
        ids.iter().map(|id| Member::voter(*id, format!("p{id}"), format!("c{id}"))).collect(),
    )
}

/// The hosts, and everything between them.
struct Site {
    chance: Chance,
    round: u64,
    /// Raft's limit on the entries between checkpoints.
    snapshot_entries: u64,
    /// See [`Node::is_impatient`].
    has_impatient_members: bool,
    /// The directories of the stopped hosts. A running node owns its own.
    stopped: BTreeMap<NodeId, Directory>,
    nodes: BTreeMap<NodeId, Node>,
    links: Links,
    /// The operator's backup, and copies of directories.
    backup: Option<Checkpoint>,
    copies: BTreeMap<NodeId, Directory>,
    history: History,
    coverage: Coverage,
}

/// Runs the life that a seed describes. Returns the first violation of each claim, in their order of
/// occurrence.
#[must_use]
pub fn run(seed: u64, coverage: &mut Coverage) -> Vec<Violation> {
    let mut site = Site::new(Chance::stream(seed, "lifecycle", 0, 0));
    site.has_impatient_members = has_impatient_members(seed);
    site.live();
    coverage.add(&site.coverage);
    if !site.has_impatient_members {
        let mut short = Site::new(Chance::stream(seed, "lost disks", 0, 0));
        short.lose_disks();
        site.history.violations.extend(short.history.violations);
    }
    site.history.violations
}

/// Like [`run`], for the life whose operator follows the diagnosis.
#[must_use]
pub fn run_by_advice(seed: u64, coverage: &mut Coverage) -> Vec<Violation> {
    let mut site = Site::new(Chance::stream(seed, "advice", 0, 0));
    site.has_impatient_members = has_impatient_members(seed);
    site.live_by_advice();
    coverage.add(&site.coverage);
    site.history.violations
}

/// Most lives have them, because they give the most second stores.
fn has_impatient_members(seed: u64) -> bool {
    seed % 5 != 4
}

impl Site {
    fn new(mut chance: Chance) -> Self {
        Self {
            snapshot_entries: chance.between(4, 40),
            chance,
            round: 0,
            has_impatient_members: false,
            stopped: HOSTS.into_iter().map(|id| (id, Directory::default())).collect(),
            nodes: BTreeMap::new(),
            links: Links::default(),
            backup: None,
            copies: BTreeMap::new(),
            history: History::default(),
            coverage: Coverage::default(),
        }
    }

    fn now(&self) -> Moment {
        Moment(0) + ROUND * u32::try_from(self.round).expect("a run is short")
    }

    /// Lets some rounds pass, in which clients write at every leader.
    fn pass(&mut self, rounds: u64) {
        for _ in 0..rounds {
            self.round += 1;
            if self.round.is_multiple_of(DIAL_ROUNDS) {
                self.judge_silent_peers();
                self.dial_all();
            }
            self.deliver_all();
            for id in HOSTS {
                let write = self.chance.percent(15).then_some(self.round * 10 + id.0);
                self.with_node(id, |node, now| node.tick(now, write));
                self.send_snapshots(id);
            }
        }
    }

    /// Lets rounds pass until the condition holds, or the limit is reached. Returns whether it held.
    fn pass_until(&mut self, rounds: u64, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.round + rounds;
        while !holds(self) && self.round < end {
            self.pass(1);
        }
        holds(self)
    }

    /// Lets a running node work. Returns `None` if it does not run, or has ended meanwhile.
    fn with_node<T>(
        &mut self,
        id: NodeId,
        work: impl FnOnce(&mut Node, Moment) -> Result<T, Ended>,
    ) -> Option<T> {
        let now = self.now();
        let node = self.nodes.get_mut(&id)?;
        let result = catch_unwind(AssertUnwindSafe(|| work(node, now)));
        let result = result.unwrap_or_else(|it| Err(Ended::Broke(Violation::of_panic(&*it).what)));
        self.links.send(id, node.store(), std::mem::take(&mut node.sent));
        self.check_node(id, result.as_ref().err());
        self.check_new_disk(id);
        result.inspect_err(|_| self.stop(id)).ok()
    }

    fn stop(&mut self, id: NodeId) {
        let Some(node) = self.nodes.remove(&id) else { return };
        let is_lost = node.shared.is_directory_lost();
        self.stopped.insert(id, if is_lost { Directory::default() } else { node.directory });
        for other in HOSTS {
            self.disconnect(id, other);
            self.disconnect(other, id);
        }
    }

    fn directory(&self, id: NodeId) -> &Directory {
        self.nodes.get(&id).map_or_else(|| &self.stopped[&id], |node| &node.directory)
    }
}
