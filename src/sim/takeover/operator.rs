//! Takes random steps, and then follows `docs/from-etcd/takeover.md` or `docs/from-etcd/flags.md`.

use quorate_protocol::types::ClusterId;

use super::etcd::{Data, Etcd, Files};
use super::hosts::{Host, World};
use super::{ALL, Broken, Procedure, Set, each, one_of, some_of, those};
use crate::chance::Chance;

/// How long the members may take after the last step of a procedure.
const TIMEOUT_MS: u64 = 30_000;

/// Sets of hosts are printed as numbers, with one bit for each host.
#[derive(Clone, Copy, Debug)]
enum Step {
    RunEtcd(Set),
    /// Runs etcd on these hosts, and kills it on most of them.
    KillEtcd(Set),
    /// Saves the database of one of these hosts.
    Save(Set),
    Restore(Set),
    /// Goes on with the last restore on further hosts.
    RestoreMore(Set),
    Start(Set),
    Force(Set),
    CutPower(Set),
    Partition(Set),
    Undo(Set),
    /// Waits for this many milliseconds.
    Pause(u64),
    /// Waits for this many milliseconds, or until a host switches.
    AwaitSwitch(u64),
}

pub(super) struct Operator {
    world: World,
    snapshot: Data,
    /// What the last restore writes, and the hosts that it has not reached.
    restore: Option<(Files, Set)>,
    /// The clusters that existed before the last procedure restored all members.
    retired: Vec<ClusterId>,
    steps: Vec<Step>,
}

impl Operator {
    pub(super) fn new(mut chance: Chance) -> Self {
        let etcd = Etcd::bootstrapped((1 << chance.pick(&[1, 2, 3, 3, 3, 3, 4, 5])) - 1);
        let world = World { chance, etcd, hosts: Default::default(), cut_off: 0, now_ms: 0 };
        Self { world, snapshot: 0, restore: None, retired: Vec::new(), steps: Vec::new() }
    }

    pub(super) fn run(mut self) -> Result<Procedure, Broken> {
        let ended = self.make_mistakes().and_then(|()| self.follow_the_manual());
        ended.map_err(|(claim, what)| (claim, format!("{what}. The steps: {:?}", self.steps)))
    }

    fn make_mistakes(&mut self) -> Result<(), Broken> {
        self.world.etcd.run_in_order(&mut self.world.chance);
        self.take(Step::Save(ALL))?;
        for _ in 0..self.world.chance.below(6) {
            self.draw_steps().into_iter().try_for_each(|step| self.take(step))?;
        }
        Ok(())
    }

    /// A change of the directories, and an attempt at a takeover that may be interrupted.
    fn draw_steps(&mut self) -> Vec<Step> {
        let chance = &mut self.world.chance;
        let [few, most, started] = [30, 70, 90].map(|percent| some_of(chance, ALL, percent));
        let mut steps = match chance.below(12) {
            0 | 1 => vec![Step::RunEtcd(ALL)],
            2 => vec![Step::KillEtcd(ALL)],
            3 => vec![Step::RunEtcd(most), Step::Save(ALL)],
            4 | 5 => {
                let [down, restored] = [(); 2].map(|()| chance.pick(&[1, 2, 4]));
                vec![Step::KillEtcd(ALL & !down), Step::Restore(restored)]
            }
            6 | 7 => vec![Step::Restore(most)],
            8 => vec![Step::Save(ALL), Step::Restore(few)],
            9 => vec![Step::RestoreMore(most)],
            10 => vec![Step::Undo(most), Step::RunEtcd(ALL)],
            _ => vec![Step::CutPower(most), Step::Force(few)],
        };
        let cut_off = if chance.percent(20) { some_of(chance, ALL, 40) } else { 0 };
        steps.extend([Step::Partition(cut_off), Step::Start(started)]);
        steps.push(match chance.below(4) {
            0 => Step::Pause(chance.below(4_000)),
            _ => Step::AwaitSwitch(chance.below(9_000)),
        });
        let percent = chance.pick(&[0, 50, 100]);
        steps.push(Step::CutPower(some_of(chance, ALL, percent)));
        steps
    }

    fn follow_the_manual(&mut self) -> Result<Procedure, Broken> {
        let earlier = self.world.hosts.iter().filter_map(|it| Some(it.store.as_ref()?.cluster));
        let earlier = earlier.collect();
        for step in [Step::CutPower(ALL), Step::Partition(0), Step::Undo(ALL)] {
            self.take(step)?;
        }
        let World { chance, etcd, .. } = &mut self.world;
        let leader = chance.percent(65).then(|| etcd.run_in_order(chance)).flatten();
        let is_whole = |leader: &usize| {
            let own = etcd.of(*leader);
            own.members() & !etcd.hosts(|it| it.origin == own.origin) == 0
        };
        let (procedure, members) = match leader.filter(is_whole) {
            Some(leader) if chance.percent(10) => (Procedure::Force, 1 << leader),
            Some(leader) => (Procedure::Switch, etcd.of(leader).members()),
            None => (Procedure::Restore, etcd.voters),
        };
        match procedure {
            Procedure::Force => self.take(Step::Force(members))?,
            Procedure::Switch => self.start_in_any_order(members, true)?,
            Procedure::Restore => {
                self.retired = earlier;
                self.take(Step::Restore(members))?;
                // A majority goes on alone, so a member that it cannot hear may be left out.
                self.start_in_any_order(members, false)?;
            }
        }
        self.take(Step::Pause(TIMEOUT_MS))?;
        self.world.check_all_switched(members).map(|()| procedure)
    }

    fn start_in_any_order(&mut self, members: Set, has_faults: bool) -> Result<(), Broken> {
        let mut left = members;
        while let Some(host) = one_of(&mut self.world.chance, left) {
            left &= !(1 << host);
            let longest = self.world.chance.pick(&[100, 1_000, 8_000]);
            let pause = self.world.chance.below(longest);
            self.take(Step::Start(1 << host))?;
            self.take(Step::Pause(pause))?;
        }
        for _ in 0..if has_faults { self.world.chance.below(3) } else { 0 } {
            let chance = &mut self.world.chance;
            let [cut_off, hit] = [20, 50].map(|percent| some_of(chance, members, percent));
            let wait = Step::AwaitSwitch(chance.below(4_000));
            for step in [Step::Partition(cut_off), wait, Step::CutPower(hit), Step::Start(hit)] {
                self.take(step)?;
            }
        }
        self.take(Step::Partition(0))
    }

    fn take(&mut self, step: Step) -> Result<(), Broken> {
        self.steps.push(step);
        let switched = self.switched();
        let world = &mut self.world;
        match step {
            Step::RunEtcd(hosts) => self.run_etcd(hosts & !switched, 0),
            Step::KillEtcd(hosts) => {
                let killed = some_of(&mut world.chance, hosts, 85);
                self.run_etcd(hosts & !switched, killed);
            }
            Step::Save(hosts) => {
                let from = one_of(&mut world.chance, hosts & world.etcd.hosts(|_| true));
                self.snapshot = from.map_or(self.snapshot, |at| world.etcd.of(at).database());
            }
            Step::Restore(hosts) => {
                let (origin, token) = (self.steps.len() as u64, world.chance.pick(&[0, 0, 0, 1]));
                let voters = world.etcd.voters;
                self.restore = Some((Files::new(origin, token, voters, self.snapshot), voters));
                self.restore_on(hosts);
            }
            Step::RestoreMore(hosts) => self.restore_on(hosts),
            Step::Start(hosts) => each(hosts).for_each(|at| world.start(at, false)),
            Step::Force(hosts) => each(hosts).for_each(|at| world.start(at, true)),
            Step::CutPower(hosts) => each(hosts).for_each(|at| world.hosts[at].cut_power()),
            Step::Partition(hosts) => world.cut_off = hosts,
            Step::Undo(hosts) => {
                each(hosts & switched).for_each(|at| world.hosts[at] = Host::default());
            }
            Step::Pause(ms) | Step::AwaitSwitch(ms) => {
                let end_ms = world.now_ms + ms;
                let awaits_switch = matches!(step, Step::AwaitSwitch(_));
                while !(awaits_switch && self.switched() != switched) && self.world.advance(end_ms)
                {
                }
            }
        }
        self.world.check_stores(&self.retired)
    }

    fn switched(&self) -> Set {
        those(|at| self.world.hosts[at].store.is_some())
    }

    fn run_etcd(&mut self, hosts: Set, killed: Set) {
        let World { chance, etcd, hosts: all, .. } = &mut self.world;
        each(hosts).for_each(|at| all[at].cut_power());
        etcd.run_with_faults(chance, hosts, killed);
    }

    fn restore_on(&mut self, hosts: Set) {
        let Some((files, left)) = &mut self.restore else { return };
        for at in each(hosts & *left) {
            let host = &mut self.world.hosts[at];
            host.cut_power();
            host.store = None;
            // Some runbooks replace only the folder `member`.
            if self.world.chance.percent(50) {
                host.remove_incoming();
            }
            self.world.etcd.files[at] = Some(files.clone());
        }
        *left &= !hosts;
    }
}
