//! `backup follow`: keeps an archive up to date with a cluster. Four tasks share a `Job`:
//!
//! | task | work |
//! |---|---|
//! | `tail` | asks the nodes for new entries, and writes them as logs |
//! | `restore_check` | checks that the newest moment can be restored |
//! | `maintenance` | writes a base when one is missing or due, reads it back, and removes old files |
//! | `progress_reports` | tells each node how far the archive is |
//!
//! Each has a thread. They reach clocks, nodes and files only through traits, so `simulation` runs
//! their steps by a seed.
//!
//! The archiver keeps no state of its own. After a stop or a crash, it finds its position from the
//! names of the archive's files.

mod host;
mod job;
mod maintenance;
mod ownership_guard;
mod progress_reports;
mod read_back;
mod restore_check;
#[cfg(test)]
mod simulation;
mod tail;
mod timeline;

use std::fmt::Display;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::job::Job;
use self::maintenance::Maintenance;
use self::restore_check::RestoreCheck;
use self::tail::{Ended, Tail};
use self::timeline::{Earlier, Start};
use super::storage::{self, Storage};
use crate::encryption::Recipients;
use crate::error::Error;

pub use host::{Complaints, Contact, Host, Nodes, Report};

/// The pause between attempts to begin.
const RETRY: Duration = Duration::from_secs(1);

/// How an archive is kept.
pub struct Settings {
    /// The keys to encrypt to.
    pub recipients: Recipients,
    /// How soon each write should reach the archive.
    pub within: Duration,
    /// How far back the archive reaches; `None` leaves that as it was.
    pub keep_ms: Option<u64>,
    /// Whether a store that was not restored from the archive may take it over.
    pub new_line: bool,
    /// Whether clear text may follow encrypted files.
    pub unencrypted: bool,
}

/// Writes a cluster's bases and log to an archive.
pub struct Archiver {
    storage: Arc<dyn Storage>,
    settings: Settings,
    host: Arc<dyn Host>,
    /// The number of the archive in which this process has begun. It writes to no other.
    archive: OnceLock<u64>,
}

impl Archiver {
    /// Prepares an archiver, and contacts nobody.
    ///
    /// # Errors
    /// If the destination's name or the settings for S3 cannot be used.
    pub fn new(destination: &Path, settings: Settings, host: Arc<dyn Host>) -> Result<Self, Error> {
        Ok(Self { storage: storage::open(destination)?, settings, host, archive: OnceLock::new() })
    }

    /// Runs until `stops` is set. Calls `contact` before each timeline.
    ///
    /// # Errors
    /// If the first start fails with an error that is not temporary, or the last log cannot be
    /// written. In between, the archiver keeps trying, and the nodes' alarm shows what is wrong.
    pub fn run<E: From<Error> + Display>(
        &self,
        stops: &AtomicBool,
        contact: impl Fn() -> Result<Contact, E>,
        is_temporary: impl Fn(&E) -> bool,
    ) -> Result<(), E> {
        let mut complaints = self.host.complaints();
        let mut ended = None;
        while !stops.load(Ordering::Relaxed) {
            let find = |contact| self.start(contact, ended).map_err(E::from);
            let start = match contact().and_then(find) {
                Ok(start) => start,
                Err(error) if ended.is_some() || is_temporary(&error) => {
                    complaints.complain(&error.to_string());
                    std::thread::sleep(RETRY);
                    continue;
                }
                Err(error) => return Err(error),
            };
            complaints.end();
            match self.write_timeline(&start, stops) {
                Ended::Stopped(result) => return result.map_err(E::from),
                Ended::OtherStore => ended = Some(Earlier::Replaced),
                Ended::WentBack => ended = Some(Earlier::WentBack(start.timeline)),
            }
        }
        Ok(())
    }

    fn write_timeline(&self, start: &Start, stops: &AtomicBool) -> Ended {
        let job = Arc::new(Job::new(self, start));
        let place = self.storage.place();
        self.host.note(&format!("following into {place}, timeline {}", start.timeline.number));
        let shared = Arc::clone(&job);
        std::thread::spawn(move || progress_reports::keep_reporting(&shared));
        repeat(&job, RestoreCheck::new(&job, start), RestoreCheck::step);
        repeat(&job, Maintenance::new(&job), Maintenance::step);
        let mut tail = Tail::new(&job, start);
        loop {
            match tail.step(stops.load(Ordering::Relaxed)) {
                Ok(true) => {}
                Ok(false) => std::thread::sleep(job.pause()),
                Err(ended) => {
                    job.end();
                    return ended;
                }
            }
        }
    }
}

/// Runs a task's steps on a thread of its own, until the job ends.
fn repeat<T: Send + 'static>(job: &Arc<Job>, mut task: T, step: fn(&mut T)) {
    let job = Arc::clone(job);
    std::thread::spawn(move || {
        while !job.has_ended() {
            step(&mut task);
            std::thread::sleep(job.pause());
        }
    });
}
