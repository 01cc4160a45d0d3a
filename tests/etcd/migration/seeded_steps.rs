//! Draws an operator's steps from a seed, and runs them on etcd and on Quorate.
//!
//! After each step, every member of both has the same keys and lists the same members. A start that
//! could make a second store is tried only on Quorate, which must refuse it. To run other seeds, set
//! `QUORATE_OPERATOR_SEEDS=FIRST..END`.

use quorate_raft::Random;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::hosts::{
    Binary, Host, ONLY_MEMBER, WHOLE, add, bootstrap_members, remove, restore, serve, stop,
    wait_for_members,
};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Stops all members, and starts the binary under test from now on.
    Swap,
    Stop,
    Kill,
    KillAll,
    Wipe,
    Add,
    Remove,
    Save,
    Restore,
    Force,
    ChangeFlags,
}

struct World {
    hosts: Vec<Host>,
    binary: Binary,
    under_test: Binary,
    snapshots: TempDir,
    random: Random,
    /// Counts the keys and hosts, for their names.
    count: u64,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(bound as u64)).unwrap()
    }

    fn name(&mut self) -> String {
        self.count += 1;
        format!("e{}", self.count)
    }

    fn write_at(&mut self, at: usize) {
        let key = self.name();
        self.hosts[at % self.hosts.len()].create(&key);
    }

    fn take(&mut self, step: Step) {
        let size = self.hosts.len();
        let at = self.below(size);
        let variant = self.below(2);
        let snapshot = self.snapshots.path().join("saved.db");
        match step {
            Step::Swap => {
                stop(&mut self.hosts);
                self.binary = self.under_test;
            }
            Step::Stop => self.hosts[at].stop(),
            Step::Kill => self.hosts[at].kill(),
            Step::KillAll => self.hosts.iter_mut().for_each(Host::kill),
            Step::Wipe => self.wipe(at, ["rm -rf data", "rm -rf data/member"][variant]),
            Step::Add => self.grow_to(size + 1),
            Step::Remove => {
                self.grow_to(3);
                remove(&mut self.hosts, at);
            }
            Step::Save => self.hosts[at].save(&snapshot),
            Step::Restore => restore(&mut self.hosts, &[&snapshot], [WHOLE, ONLY_MEMBER][variant]),
            Step::Force => self.force(at),
            Step::ChangeFlags => {
                let host = &mut self.hosts[at];
                host.stop();
                host.initial = match variant {
                    0 => String::new(),
                    _ => format!(
                        "{} --initial-cluster-state existing --initial-cluster-token x",
                        host.initial
                    ),
                };
            }
        }
        if matches!(step, Step::Stop | Step::Kill) && size > 2 {
            self.write_at(at + 1);
        }
        serve(&mut self.hosts, self.binary);
        wait_for_members(&self.hosts);
    }

    fn grow_to(&mut self, size: usize) {
        while self.hosts.len() < size {
            let new = Host::new(&self.name());
            add(&mut self.hosts, new, self.binary);
        }
    }

    fn wipe(&mut self, at: usize, script: &str) {
        self.grow_to(3);
        let flags = &self.hosts[at].initial;
        let listed = self.hosts.iter().filter(|it| flags.contains(&it.peer)).count();
        // A member whose flags name only former members just waits for them.
        let finds_cluster = listed > 1 || !flags.contains(',') && !flags.contains("existing");
        let host = &mut self.hosts[at];
        host.kill();
        host.shell(script);
        if self.binary == Binary::Quorate && finds_cluster {
            host.start(self.binary);
            host.refuses("`etcdctl member remove`");
            host.shell(script);
        }
        let removed = remove(&mut self.hosts, at);
        add(&mut self.hosts, removed, self.binary);
    }

    fn force(&mut self, at: usize) {
        stop(&mut self.hosts);
        let survivor = self.hosts.remove(at);
        let lost = std::mem::replace(&mut self.hosts, vec![survivor]);
        self.hosts[0].more = "--force-new-cluster".to_owned();
        serve(&mut self.hosts, self.binary);
        self.hosts[0].more.clear();
        for mut host in lost.into_iter().filter(|_| self.binary == Binary::Quorate) {
            host.start(self.binary);
            host.refuses("has removed all other members");
        }
    }

    /// Writes through every member, and returns what each of them then has.
    fn observe(&mut self) -> Value {
        (0..self.hosts.len()).for_each(|at| self.write_at(at));
        let entries = self.hosts[0].entries();
        assert!(self.hosts.iter().all(|host| host.entries() == entries), "there are two stores");
        let names: Vec<_> = self.hosts.iter().map(|host| &host.name).collect();
        let keys: Vec<_> =
            entries.iter().map(|it| [&it["key"], &it["value"], &it["version"]]).collect();
        json!({"members": names, "keys": keys})
    }
}

/// Every step once, in a random order. The swap comes in the first half.
fn steps(world: &mut World) -> Vec<Step> {
    use Step::{Add, ChangeFlags, Force, Kill, KillAll, Remove, Restore, Save, Stop, Swap, Wipe};
    let mut all = vec![Stop, Kill, KillAll, Wipe, Add, Remove, Save, Restore, Force, ChangeFlags];
    all.sort_by_cached_key(|_| world.random.below(u64::MAX));
    all.insert(world.below(5), Swap);
    all.insert(0, Save);
    all
}

fn history(seed: u64, under_test: Binary) -> Vec<Value> {
    let mut random = Random::new(seed);
    let hosts = bootstrap_members(if random.below(2) == 0 { 1 } else { 3 }, "");
    let binary = if random.below(3) == 0 { under_test } else { Binary::Etcd };
    let snapshots = TempDir::new().unwrap();
    let mut world = World { hosts, binary, under_test, snapshots, random, count: 0 };
    serve(&mut world.hosts, binary);
    world.observe();
    let all = steps(&mut world).into_iter().map(|step| {
        println!("seed {seed}, {under_test:?}: {step:?} with {} members", world.hosts.len());
        world.take(step);
        world.observe()
    });
    all.collect()
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn an_operators_steps_leave_the_same_data_as_in_etcd_and_never_two_stores() {
    let seeds = std::env::var("QUORATE_OPERATOR_SEEDS").unwrap_or("0..1".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        std::thread::scope(|scope| {
            let of_etcd = scope.spawn(|| history(seed, Binary::Etcd));
            assert_eq!(history(seed, Binary::Quorate), of_etcd.join().unwrap(), "seed {seed}");
        });
    }
}
