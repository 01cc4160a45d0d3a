//! Runs real archivers by a seed, against a simulated cluster, clock and storage. `invariants` checks
//! them.
//!
//! `QUORATE_SEEDS=100..200 cargo test -p quorate-backup simulation -- --ignored` runs other seeds.

mod cluster;
mod disk;
mod invariants;

use std::ops::Range;

use quorate_protocol::random::Random;

use super::*;
use crate::keys::Identity;
use cluster::Link;
use disk::{Disk, Fault};

const START_MS: u64 = 1_800_000_000_000;
const KEEP_MS: u64 = 240_000;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    LoseFile,
    DamageFile,
    FailStorage,
    Restart,
    SecondArchiver,
    ChangeKey,
    JumpClock,
    TrimLog,
    Restore,
    AbandonRestore,
    Idle,
    MountForeign,
}

const EVENTS: [Event; 12] = [
    Event::LoseFile,
    Event::DamageFile,
    Event::FailStorage,
    Event::Restart,
    Event::SecondArchiver,
    Event::ChangeKey,
    Event::JumpClock,
    Event::TrimLog,
    Event::Restore,
    Event::AbandonRestore,
    Event::Idle,
    Event::MountForeign,
];

struct Process {
    archiver: Archiver,
    earlier: Option<Earlier>,
    tasks: Option<(Arc<Job>, Tail, RestoreCheck, Maintenance)>,
}

impl Process {
    /// Each task takes a step, unless it is slow.
    fn step(&mut self, link: &Link, chance: &mut Random) {
        let Some((job, tail, review, maintenance)) = &mut self.tasks else {
            let contact = link.0.lock().contact();
            self.tasks = self.archiver.start(contact, self.earlier).ok().map(|start| {
                let job = Arc::new(Job::new(&self.archiver, &start));
                (
                    Arc::clone(&job),
                    Tail::new(&job, &start),
                    RestoreCheck::new(&job, &start),
                    Maintenance::new(&job),
                )
            });
            return;
        };
        if chance.below(5) > 0 {
            maintenance.step();
        }
        review.step();
        link.report("", &progress_reports::report_of(job));
        // A tail that is behind makes no pause.
        let last =
            (0..chance.below(5) * 3).map(|_| tail.step(false)).find(|it| !matches!(it, Ok(true)));
        if matches!(last, Some(Err(_))) {
            (self.tasks, self.earlier) = (None, Some(Earlier::Replaced));
        }
    }
}

struct World {
    chance: Random,
    link: Link,
    disk: Arc<Disk>,
    processes: Vec<Process>,
    /// The first key is the current one. Without keys, nothing is encrypted.
    keys: Vec<Identity>,
    is_idle: bool,
    /// When something last happened that may harm the newest moment.
    harmed_ms: u64,
    /// The true times of wrong clocks.
    jumps: Vec<Range<u64>>,
    /// What has happened, and in which second.
    story: Vec<(u64, Event)>,
    seed: u64,
}

impl World {
    fn new(seed: u64, keys: Vec<Identity>) -> Self {
        let (link, disk, processes, jumps, story) = Default::default();
        let mut world = Self {
            chance: Random::new(seed),
            link,
            disk,
            processes,
            keys,
            is_idle: false,
            harmed_ms: START_MS,
            jumps,
            story,
            seed,
        };
        world.link.0.lock().now_ms = START_MS;
        world.link.0.lock().begin_store();
        world.add_archiver(false);
        world
    }

    fn run(seed: u64) {
        let mut chance = Random::new(seed);
        let kinds: Vec<Event> =
            (0..=chance.below(4)).map(|_| *pick(&mut chance, &EVENTS)).collect();
        let is_encrypted = kinds.contains(&Event::ChangeKey) || chance.below(5) == 0;
        let keys = (0..2).filter(|_| is_encrypted).map(|_| Identity::generate()).collect();
        let mut world = Self { chance, ..Self::new(seed, keys) };
        world.pass(20);
        for _ in 0..8 {
            let event = *pick(&mut world.chance, &kinds);
            world.story.push(((world.now_ms() - START_MS) / 1_000, event));
            world.cause(event);
            world.pass_one_of(&[3, 25, 61, 61, 110]);
            world.check_newest_moment();
            world.check_past_moments();
        }
        world.restart(true);
        world.pass(65);
        world.check_the_end();
    }

    fn now_ms(&self) -> u64 {
        self.link.0.lock().now_ms
    }

    fn add_archiver(&mut self, new_line: bool) {
        let settings = Settings {
            recipients: Recipients(self.keys.iter().take(1).map(Identity::to_public).collect()),
            within: Duration::from_secs(10),
            keep_ms: Some(KEEP_MS),
            new_line,
            unencrypted: false,
        };
        let (storage, host) = (self.disk.clone(), Arc::new(self.link.clone()));
        let archiver = Archiver { storage, settings, host, archive: OnceLock::new() };
        self.processes.insert(0, Process { archiver, earlier: None, tasks: None });
        self.processes.truncate(2);
    }

    fn restart(&mut self, new_line: bool) {
        self.processes.clear();
        self.add_archiver(new_line);
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let part_ms = 1 + self.chance.below(990);
            self.link.0.lock().now_ms += part_ms;
            if !self.is_idle && self.chance.below(2) == 0 {
                self.link.0.lock().write(self.chance.draw());
            }
            self.link.0.lock().now_ms += 1_000 - part_ms;
            self.processes.iter_mut().for_each(|it| it.step(&self.link, &mut self.chance));
        }
    }

    fn pass_one_of(&mut self, seconds: &[u64]) {
        let seconds = *pick(&mut self.chance, seconds);
        self.pass(seconds);
    }

    fn cause(&mut self, event: Event) {
        match event {
            Event::LoseFile | Event::DamageFile => self.harm_file(event),
            Event::FailStorage => return self.fail_storage(),
            Event::Restart | Event::TrimLog => {
                self.processes.clear();
                self.pass_one_of(&[0, 5, 80]);
                self.add_archiver(false);
                if event == Event::TrimLog {
                    let mut cluster = self.link.0.lock();
                    cluster.store().trimmed = cluster.store().state.applied();
                }
            }
            Event::SecondArchiver => return self.add_archiver(false),
            Event::ChangeKey => {
                self.keys.reverse();
                self.add_archiver(false);
                self.pass_one_of(&[0, 3, 30]);
                self.processes.truncate(1);
            }
            Event::JumpClock => {
                let began = self.now_ms();
                self.link.0.lock().skew_ms = pick(&mut self.chance, &[30, -30, 1, -1]) * DAY_MS;
                self.pass_one_of(&[3, 3, 40]);
                self.link.0.lock().skew_ms = 0;
                return self.jumps.push(began..self.now_ms());
            }
            Event::Restore | Event::AbandonRestore => self.restore(event),
            Event::Idle => return self.is_idle = !self.is_idle,
            Event::MountForeign => self.mount_foreign(),
        }
        self.harmed_ms = self.now_ms();
    }

    fn harm_file(&mut self, event: Event) {
        let files = &mut self.disk.0.lock().files;
        let kind = *pick(&mut self.chance, &[".base", ".log", "line"]);
        let names = files.keys().rev().filter(|name| name.contains(kind));
        let names: Vec<String> = names.take(8).cloned().collect();
        if names.is_empty() {
            return;
        }
        let name = pick(&mut self.chance, &names);
        let (bytes, stamp) = files.get_mut(name).unwrap();
        *stamp += 1;
        // An encrypted file's length is random, so the place is drawn as a fraction.
        let place = bytes.len() * usize::try_from(self.chance.below(100)).unwrap() / 100;
        match event {
            Event::LoseFile => drop(files.remove(name)),
            Event::DamageFile if self.chance.below(2) == 0 => bytes.truncate(place),
            _ => bytes.iter_mut().skip(place).take(1).for_each(|it| *it = it.wrapping_add(1)),
        }
    }

    /// A full storage also loses a file, so that the archiver cannot repair the archive.
    fn fail_storage(&mut self) {
        let faults =
            [Fault::Down, Fault::Full, Fault::LosesAnswers, Fault::LosesFiles, Fault::ChangesFiles];
        let fault = *pick(&mut self.chance, &faults);
        self.disk.0.lock().fault = fault;
        if fault == Fault::Full {
            self.harm_file(Event::LoseFile);
        }
        self.harmed_ms = self.now_ms();
        self.pass_one_of(&[6, 61, 90]);
        self.check_newest_moment();
        self.disk.0.lock().fault = Fault::None;
        self.harmed_ms = self.now_ms();
    }

    /// Another cluster's archive appears at the destination, in the middle of any work. The
    /// archiver may be restarted meanwhile, even with `--new-line`.
    fn mount_foreign(&mut self) {
        // A refused archiver ends, so an operator starts it again.
        self.restart(true);
        self.pass(3);
        let mut other = Self::new(self.chance.draw(), Vec::new());
        let mut cluster = other.link.0.lock();
        cluster.first_number = 100;
        cluster.begin_store();
        cluster.store().name = (*pick(&mut self.chance, &["test", "other"])).to_owned();
        drop(cluster);
        other.pass(12);
        let foreign = other.disk.0.lock().files.clone();
        let mut contents = self.disk.0.lock();
        (contents.aside, contents.swap_in) = (foreign.clone(), Some(self.chance.below(100)));
        drop(contents);
        while self.disk.0.lock().swap_in.is_some() {
            self.pass(1);
        }
        self.pass_one_of(&[0, 20]);
        if let restart @ (0 | 1) = self.chance.below(4) {
            self.restart(restart == 1);
        }
        self.pass(61);
        self.check_foreign_archive(&foreign);
        let mut contents = self.disk.0.lock();
        contents.files = std::mem::take(&mut contents.aside);
    }

    /// The cluster may get another name, as by etcd's restore. The operator may forget `--new-line`,
    /// or the archiver. An abandoned store may have a wrong clock.
    fn restore(&mut self, event: Event) {
        self.pass(1);
        self.link.0.lock().restore();
        if self.chance.below(3) == 0 {
            self.link.0.lock().store().name.push('2');
        }
        match self.chance.below(6) {
            0 => {}
            1 => self.processes.clear(),
            2 => self.restart(false),
            _ => self.restart(true),
        }
        if event == Event::AbandonRestore {
            let began = self.now_ms();
            self.link.0.lock().skew_ms = *pick(&mut self.chance, &[0, DAY_MS]);
            self.pass_one_of(&[3, 30]);
            self.jumps.push(began..self.now_ms());
            let mut cluster = self.link.0.lock();
            cluster.skew_ms = 0;
            cluster.stores.rotate_right(1);
        }
    }
}

fn pick<'a, T>(chance: &mut Random, items: &'a [T]) -> &'a T {
    &items[usize::try_from(chance.below(items.len() as u64)).unwrap()]
}

#[test]
fn an_archive_without_an_alarm_restores_exactly() {
    (0..4).for_each(World::run);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn an_archive_without_an_alarm_restores_exactly_in_many_runs() {
    let seeds = std::env::var("QUORATE_SEEDS").unwrap_or("4..150".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    let failed: Vec<_> =
        seeds.filter(|seed| std::panic::catch_unwind(|| World::run(*seed)).is_err()).collect();
    assert_eq!(failed, [0; 0]);
}
