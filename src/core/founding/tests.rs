//! Tests of each founding rule, and a seeded model of machines with different member lists.

use super::*;
use quorate_protocol::types::Position;
use quorate_raft::Random;

const WAIT_SECONDS: u64 = 60;
const MACHINES: u64 = 5;

type List = BTreeSet<NodeId>;

fn at(seconds: u64) -> Moment {
    Moment(seconds * 1_000_000)
}

fn begins(founding: &Founding, seconds: u64) -> bool {
    matches!(founding.decision(at(seconds)), FoundingDecision::Begin { .. })
}

/// Node 3 of three, with the answers of nodes 1 and 2.
fn third(answers: &[Answer]) -> Founding {
    let others = [NodeId(1), NodeId(2)].into();
    let mut founding = Founding::new(&others, &List::new(), Duration::from_secs(WAIT_SECONDS));
    for (id, answer) in (1..).zip(answers) {
        founding.answered(at(0), NodeId(id), *answer);
    }
    founding
}

#[test]
fn a_node_that_all_accept_begins_at_once() {
    assert!(begins(&third(&[Answer::Accepted; 2]), 0));
}

#[test]
fn the_wait_counts_from_when_a_majority_is_up() {
    let mut founding = third(&[Answer::Silent; 2]);
    assert!(!begins(&founding, 1_000));
    founding.answered(at(1_000), NodeId(2), Answer::Accepted);
    assert!(!begins(&founding, 1_059));
    assert_eq!(founding.decision(at(1_060)), FoundingDecision::Begin { without: vec![NodeId(1)] });
}

#[test]
fn a_late_node_waits_only_until_it_has_asked_all_and_hears_of_an_election() {
    let pre_vote = |term| Message::PreVote { term: Term(term), last: Position::default() };
    let mut founding = third(&[Answer::Accepted, Answer::Silent]);
    founding.overheard(&pre_vote(2));
    assert!(!begins(&founding, 0), "an empty node asks for term 2");
    founding.overheard(&pre_vote(3));
    assert!(begins(&founding, 0));
    let mut founding = third(&[Answer::Accepted]);
    founding.overheard(&pre_vote(3));
    assert!(!begins(&founding, 0), "node 2 was not asked yet");
}

/// A machine of the model. Its member list serves as its cluster id.
struct Machine {
    list: List,
    /// Whether the machine has data from an earlier cluster, in which its peers had other disks.
    has_data: bool,
    secret: bool,
    starts_at: u64,
    process: Option<Founding>,
    on_disk: List,
    has_begun: bool,
    /// For the checker: the time and content of a listed node's last answer other than acceptance.
    objections: BTreeMap<NodeId, (u64, Answer)>,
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
            objections: BTreeMap::new(),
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
    let start = || Founding::new(&others, &machine.on_disk, Duration::from_secs(WAIT_SECONDS));
    let founding = machine.process.get_or_insert_with(start);
    for (other, answer) in answers {
        founding.answered(at(second), other, answer);
        if matches!(answer, Answer::Refused | Answer::Unverified) {
            machine.objections.insert(other, (second, answer));
        }
    }
    machine.on_disk.clone_from(founding.refused_by());
    machine.has_begun = begins(founding, second);
    matches!(founding.decision(at(second)), FoundingDecision::End(_))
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
            if all[&id].has_begun {
                continue;
            }
            if step(&mut all, id, second) {
                ending.insert(id);
            }
            for (when, answer) in all[&id].objections.values().filter(|_| all[&id].has_begun) {
                assert_ne!(*answer, Answer::Refused, "seed {seed}: {id} began after a refusal");
                assert!(second - when >= WAIT_SECONDS, "seed {seed}: {id} did not wait");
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
fn no_node_begins_beside_a_listed_node_of_another_cluster_that_answers_within_the_wait() {
    let mut begun = 0;
    for seed in 0..400 {
        let all = run(seed, WAIT_SECONDS - 1);
        for machine in all.values().filter(|machine| machine.has_begun && !machine.has_data) {
            let agrees = |id: &NodeId| all[id].list == machine.list && !all[id].has_data;
            assert!(machine.list.iter().all(agrees), "seed {seed}");
            begun += 1;
        }
    }
    assert!(begun > 200, "only {begun} nodes began");
}

#[test]
fn a_refusal_counts_across_restarts_however_long_the_refuser_is_down() {
    let machines = (0..400).flat_map(|seed| run(seed, 4 * WAIT_SECONDS).into_values());
    let refused: Vec<_> = machines.filter(|machine| !machine.on_disk.is_empty()).collect();
    assert!(refused.len() > 200, "only {} nodes were refused", refused.len());
    assert!(refused.iter().all(|machine| !machine.has_begun));
}
