//! Tests of each bootstrap rule, and a seeded model of machines with different member lists.

use super::*;
use quorate_protocol::types::Position;
use quorate_raft::Random;

const MACHINES: u64 = 5;

type List = BTreeSet<NodeId>;

fn begins(bootstrap: &Bootstrap) -> bool {
    bootstrap.decision() == BootstrapDecision::Begin
}

/// Node 3 of three, with the answers of nodes 1 and 2.
fn third(answers: &[Answer]) -> Bootstrap {
    let mut bootstrap = Bootstrap::new(&[NodeId(1), NodeId(2)].into(), &List::new());
    for (id, answer) in (1..).zip(answers) {
        bootstrap.answered(NodeId(id), *answer);
    }
    bootstrap
}

fn heartbeat() -> Message {
    Message::Heartbeat { term: Term(2), commit: Index(0), round: 1, kept_behind: Index(0) }
}

#[test]
fn a_node_that_all_accept_begins_at_once() {
    assert!(begins(&third(&[Answer::Accepted; 2])));
}

#[test]
fn a_majority_waits_for_the_silent_node() {
    let decision = third(&[Answer::Silent, Answer::Accepted]).decision();
    assert_eq!(decision, BootstrapDecision::Wait(Obstacle::Silent(vec![NodeId(1)])));
}

#[test]
fn a_late_node_waits_only_until_it_has_asked_all_and_hears_a_leader() {
    let mut bootstrap = third(&[Answer::Accepted, Answer::Silent]);
    bootstrap.overheard(&Message::PreVote { term: Term(3), last: Position::default() });
    assert!(!begins(&bootstrap), "a candidate may have no data");
    bootstrap.overheard(&heartbeat());
    assert!(begins(&bootstrap));
    let mut bootstrap = third(&[Answer::Accepted]);
    bootstrap.overheard(&heartbeat());
    assert!(!begins(&bootstrap), "node 2 was not asked yet");
}

#[test]
fn a_refusal_counts_across_restarts_however_long_the_refuser_is_down() {
    let refused = third(&[Answer::Refused, Answer::Accepted]);
    let mut bootstrap = Bootstrap::new(&[NodeId(1), NodeId(2)].into(), refused.refused_by());
    bootstrap.answered(NodeId(1), Answer::Silent);
    bootstrap.answered(NodeId(2), Answer::Accepted);
    bootstrap.overheard(&heartbeat());
    assert_eq!(bootstrap.decision(), BootstrapDecision::Wait(Obstacle::RefusedEarlier(NodeId(1))));
}

/// A machine of the model. Its member list serves as its cluster id.
struct Machine {
    list: List,
    /// Whether the machine has data from an earlier cluster, in which its peers had other disks.
    has_data: bool,
    secret: bool,
    starts_at: u64,
    process: Option<Bootstrap>,
    on_disk: List,
    has_begun: bool,
}

/// Machines that each have one of up to three lists. A third of the runs have an earlier cluster.
fn machines(random: &mut Random, spread: u64) -> BTreeMap<NodeId, Machine> {
    let masks: Vec<u64> = (0..=random.below(3)).map(|_| random.draw() | random.draw()).collect();
    let with_data = random.below(3 * MACHINES);
    let machine = |id: u64| {
        let mask = masks[usize::try_from(random.below(masks.len() as u64)).unwrap()] | 1 << id;
        let machine = Machine {
            list: (0..MACHINES).filter(|id| mask >> id & 1 == 1).map(NodeId).collect(),
            has_data: id == with_data,
            secret: random.below(20) == 0,
            starts_at: random.below(spread),
            process: None,
            on_disk: List::new(),
            has_begun: id == with_data,
        };
        (NodeId(id), machine)
    };
    (0..MACHINES).map(machine).collect()
}

fn answer(asker: &Machine, asked: &Machine, second: u64) -> Answer {
    if second < asked.starts_at {
        Answer::Silent
    } else if asked.secret != asker.secret {
        Answer::Unverified
    } else if asked.list != asker.list || asked.has_data {
        Answer::Refused
    } else {
        Answer::Accepted
    }
}

/// Runs an empty machine for one second. Returns whether its process exits.
fn step(all: &mut BTreeMap<NodeId, Machine>, id: NodeId, second: u64) -> bool {
    let others = &all[&id].list - &[id].into();
    let ask = |other: &NodeId| (*other, answer(&all[&id], &all[other], second));
    let answers: Vec<_> = others.iter().map(ask).collect();
    let machine = all.get_mut(&id).unwrap();
    let start = || Bootstrap::new(&others, &machine.on_disk);
    let bootstrap = machine.process.get_or_insert_with(start);
    for (other, answer) in answers {
        bootstrap.answered(other, answer);
    }
    machine.on_disk.clone_from(bootstrap.refused_by());
    machine.has_begun = begins(bootstrap);
    matches!(bootstrap.decision(), BootstrapDecision::End(_))
}

/// Runs the model, in which machines start, crash and restart. A machine is down for at most
/// `absence` seconds at a time.
fn run(seed: u64, absence: u64) -> BTreeMap<NodeId, Machine> {
    let mut random = Random::new(seed);
    let mut all = machines(&mut random, absence);
    for second in 0..300 {
        let up: List = all.keys().copied().filter(|id| all[id].starts_at <= second).collect();
        let mut ending: List = up.iter().copied().filter(|_| random.below(150) == 0).collect();
        for id in up {
            if !all[&id].has_begun && step(&mut all, id, second) {
                ending.insert(id);
            }
        }
        for id in ending {
            let machine = all.get_mut(&id).unwrap();
            machine.process = None;
            machine.starts_at = second + 1 + random.below(absence);
        }
    }
    all
}

#[test]
fn no_node_begins_beside_a_listed_node_of_another_cluster_however_long_that_is_down() {
    let mut begun = 0;
    for seed in 0..400 {
        let all = run(seed, if seed % 2 == 0 { 10 } else { 240 });
        for machine in all.values().filter(|machine| machine.has_begun && !machine.has_data) {
            let agrees = |id: &NodeId| all[id].list == machine.list && !all[id].has_data;
            assert!(machine.list.iter().all(agrees), "seed {seed}");
            begun += 1;
        }
    }
    assert!(begun > 200, "only {begun} nodes began");
}
