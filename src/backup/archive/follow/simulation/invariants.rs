//! What must hold for a simulated archive.

use std::fmt;

use quorate_core::log_feed::StateStamp;
use quorate_state::kv::{StateMachine, TICK_MS};
use quorate_sync::Mutex;

use super::disk::{Contents, Files};
use super::*;
use crate::archive::Goal;
use crate::archive::file_names::Kind;
use crate::archive::inspect::faults;
use crate::archive::reader::Reader;
use crate::archive::replay::state_at;
use crate::archive::verify::verify;
use crate::encryption::Identities;
use crate::error::Cause;

const MINUTE_MS: u64 = 60_000;
/// A time this close to a wrong clock, or to the present, may be refused.
const NEAR_MS: u64 = 25_000;

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let second = (self.now_ms() - START_MS) / 1_000;
        write!(f, "seed {}, in second {second}, after {:?}", self.seed, self.story)
    }
}

impl World {
    /// A copy of the files on a storage that works, and a reader with the first `keys` keys.
    fn copy(&self, keys: usize) -> (Arc<Disk>, Reader) {
        let contents = Contents { files: self.disk.0.lock().files.clone(), ..Contents::default() };
        let disk = Arc::new(Disk(Mutex::new(contents)));
        let identities = Identities(self.keys.iter().take(keys).cloned().collect());
        (Arc::clone(&disk), Reader { storage: disk, identities })
    }

    /// Any result must be a state that its store had. If asked, it names the running store's
    /// timeline.
    fn read(&self, goal: Goal, keys: usize) -> Result<StateMachine, Error> {
        let (_, reader) = self.copy(keys);
        let catalog = reader.catalog()?;
        let store = self.link.0.lock().store().state.store();
        let own = catalog
            .timelines()
            .into_iter()
            .rfind(|it| it.store() == store)
            .map(|it| it.to_string());
        let read = |timeline| state_at(&reader, catalog.clone(), (goal, timeline), |_| {});
        let (_, state, _) = match read(None) {
            Err(failed) if failed.cause == Cause::SeveralLines => read(own.as_deref()),
            read => read,
        }?;
        assert!(self.truth(&state).iter().any(|mark| mark.hash == state.hash()), "{self}");
        Ok(state)
    }

    fn truth(&self, state: &StateMachine) -> Vec<StateStamp> {
        let cluster = self.link.0.lock();
        cluster.stores.iter().find(|it| it.state.store() == state.store()).unwrap().truth.clone()
    }

    fn revision_at(&self, state: &StateMachine, time_ms: u64) -> u64 {
        self.truth(state).iter().rfind(|it| it.time_ms <= time_ms).map_or(0, |it| it.revision)
    }

    fn alarm(&self) -> Option<String> {
        let now_ms = self.now_ms();
        self.link.0.lock().store().archives.cause(now_ms)
    }

    /// A minute after any harm, the current key restores the reported revision, or the alarm is on.
    pub(super) fn check_newest_moment(&self) {
        if self.now_ms() <= self.harmed_ms + MINUTE_MS || self.alarm().is_some() {
            return;
        }
        let state = self.read(Goal::Newest, 1).unwrap_or_else(|why| panic!("{self}: {why}"));
        let running = self.link.0.lock().store().state.store();
        assert_eq!(state.store(), running, "{self}");
        let reported = self.link.0.lock().store().archives.rows(0).pop().map(|it| it.revision);
        let least = self.revision_at(&state, self.now_ms() - MINUTE_MS - 1_000);
        assert!(reported.is_some_and(|it| state.revision() >= it.max(least)), "{self}");
    }

    /// Nothing has touched the other cluster's archive, and the alarm names the cause.
    pub(super) fn check_foreign_archive(&self, foreign: &Files) {
        let Contents { files, changes, .. } = self.disk.0.lock().clone();
        assert!(files == *foreign && changes == 0, "{self}: another archive was changed");
        let alarm = self.alarm();
        assert!(
            alarm.as_ref().is_some_and(|it| it.contains("another archive")),
            "{self}: {alarm:?}"
        );
    }

    /// Whether nothing has happened that takes past moments away.
    fn is_whole(&self) -> bool {
        use Event::{ChangeKey, Idle, JumpClock, Restart, SecondArchiver};
        self.story
            .iter()
            .all(|(_, it)| matches!(it, Restart | SecondArchiver | ChangeKey | JumpClock | Idle))
    }

    /// When the clock is wrong twice in quick succession, the archive may get no log file with the
    /// right time in between. The clock's steps forward and back then form no pairs, so a restore
    /// cannot tell which times are right. Returns whether two jumps were that close.
    fn has_joined_jumps(&self) -> bool {
        self.jumps.windows(2).any(|pair| pair[1].start - pair[0].end < 5_000)
    }

    /// A time within `--keep` gives the writes up to it and no later one. It is refused only for a reason.
    pub(super) fn check_past_moments(&mut self) {
        for _ in 0..2 {
            let time_ms = self.now_ms() - self.chance.below(KEEP_MS);
            let is_near =
                |it: &Range<u64>| (it.start - NEAR_MS..it.end + NEAR_MS).contains(&time_ms);
            let is_doubtful = self.jumps.iter().any(is_near) || time_ms < START_MS + NEAR_MS;
            match self.read(Goal::Time(time_ms), 2) {
                Ok(_) if is_doubtful => {}
                Ok(state) => {
                    let [least, most] =
                        [time_ms - TICK_MS, time_ms].map(|it| self.revision_at(&state, it));
                    assert!((least..=most).contains(&state.revision()), "{self}: at {time_ms}");
                }
                Err(why) if why.cause == Cause::ClocksDiffer && self.has_joined_jumps() => {}
                Err(why) => {
                    let is_late = time_ms.max(self.harmed_ms) + NEAR_MS > self.now_ms();
                    assert!(
                        is_doubtful || is_late || !self.is_whole(),
                        "{self}: at {time_ms}: {why}"
                    );
                }
            }
        }
    }

    /// Without faults the alarm ends, old files go, and `verify` reads each file once.
    pub(super) fn check_the_end(&self) {
        assert_eq!(self.alarm(), None, "{self}");
        self.check_newest_moment();
        let (disk, reader) = self.copy(2);
        let mut catalog = reader.catalog().unwrap();
        if self.is_whole() {
            verify(&reader, &mut catalog, |_| {}).unwrap();
            assert_eq!(faults(&catalog, &catalog.all_spans()), [""; 0], "{self}");
            let files = catalog.files.iter().filter(|file| file.kind != Kind::Gap).count();
            let reads = disk.0.lock().reads;
            assert_eq!(reads, files, "{self}");
            let is_steady =
                !self.story.iter().any(|(_, it)| matches!(it, Event::Idle | Event::Restart));
            let is_pruned =
                !catalog.files.iter().any(|it| it.moment.time_ms.abs_diff(START_MS) < NEAR_MS / 2);
            assert!(
                is_pruned || !is_steady || self.now_ms() < START_MS + KEEP_MS * 5 / 2,
                "{self}"
            );
        }
    }
}

#[test]
fn a_base_that_rots_unnoticed_does_not_replace_an_older_one() {
    for keys in [vec![], vec![Identity::generate()]] {
        let mut world = World::new(1, keys);
        world.pass(170);
        let mut contents = world.disk.0.lock();
        let mut bases = contents.files.iter_mut().filter(|(name, _)| name.contains(".base"));
        bases.nth(1).unwrap().1.0[400] ^= 1;
        drop(contents);
        world.pass(300);
        world.read(Goal::Time(world.now_ms() - KEEP_MS), 1).unwrap();
    }
}

#[test]
fn another_clusters_archive_is_never_changed_and_the_own_one_goes_on_afterwards() {
    for seed in 0..6 {
        let mut world = World::new(seed, Vec::new());
        world.pass(20);
        world.story.push((20, Event::MountForeign));
        world.cause(Event::MountForeign);
        world.pass(65);
        world.check_the_end();
    }
}
