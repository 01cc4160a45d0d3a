//! `backup follow`: keeps an archive up to date with a cluster. Three threads share a `Job`:
//!
//! | thread | work |
//! |---|---|
//! | `tail` | asks the nodes for new entries, and writes them as logs |
//! | `keeper` | writes a base when one is missing or due, and removes old files |
//! | `reports` | tells each node how far the archive is |
//!
//! The follower keeps no state of its own. After a stop or a crash, it finds its position from the
//! names of the archive's files.

mod host;
mod job;
mod keeper;
mod line;
mod reports;
mod tail;

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use self::job::Job;
use self::line::{Earlier, Start};
use self::tail::{Ended, Tail};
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
    /// How far back the archive reaches.
    pub keep: Duration,
    /// Whether a store that was not restored from the archive may take it over.
    pub new_line: bool,
}

/// Writes a cluster's bases and log to an archive.
pub struct Follower {
    storage: Arc<dyn Storage>,
    settings: Settings,
    host: Arc<dyn Host>,
}

impl Follower {
    /// Prepares a follower, and contacts nobody.
    ///
    /// # Errors
    /// If the destination's name or the settings for S3 cannot be used.
    pub fn new(destination: &Path, settings: Settings, host: Arc<dyn Host>) -> Result<Self, Error> {
        Ok(Self { storage: storage::open(destination)?, settings, host })
    }

    /// Runs until `stops` is set. Calls `contact` before each line.
    ///
    /// # Errors
    /// If the first start fails with an error that is not temporary, or the last log cannot be
    /// written. In between, the follower keeps trying, and the nodes' alarm shows what is wrong.
    pub fn run<E: From<Error> + Display>(
        &self,
        stops: &AtomicBool,
        contact: impl Fn() -> Result<Contact, E>,
        is_temporary: impl Fn(&E) -> bool,
    ) -> Result<(), E> {
        let mut complaints = self.host.complaints();
        let mut ended = None;
        while !stops.load(Ordering::Relaxed) {
            let is_new_allowed = self.settings.new_line && ended.is_none();
            let find = |contact| {
                Start::find(&*self.host, contact, &*self.storage, ended, is_new_allowed)
                    .map_err(E::from)
            };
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
            match self.write_line(&start, stops) {
                Ended::Stopped(result) => return result.map_err(E::from),
                Ended::OtherStore => ended = Some(Earlier::Replaced),
                Ended::WentBack => ended = Some(Earlier::WentBack(start.line)),
            }
        }
        Ok(())
    }

    fn write_line(&self, start: &Start, stops: &AtomicBool) -> Ended {
        let job = Arc::new(Job::new(self, start));
        let place = self.storage.place();
        self.host.note(&format!("following into {place}, line {}", start.line.number));
        for work in [keeper::keep, reports::keep_reporting] {
            let job = Arc::clone(&job);
            std::thread::spawn(move || work(&job));
        }
        let end = Tail::new(&job, start).run(stops);
        job.end();
        end
    }
}
