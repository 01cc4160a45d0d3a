//! `backup follow`: keeps an archive up to date with a cluster. Three threads share a [`Job`]:
//!
//! | thread | work |
//! |---|---|
//! | [`tail`] | asks the nodes for new entries, and writes them as logs |
//! | [`keeper`] | writes a base when one is missing or due, and removes old files |
//! | [`reports`] | tells each node how far the archive is |
//!
//! The follower keeps no state of its own. After a stop or a crash, it finds its position from the
//! names of the archive's files.

mod job;
mod keeper;
mod line;
mod nodes;
pub(crate) mod reports;
mod tail;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

use self::job::{Complaints, Job};
use self::line::Start;
use self::tail::{Ended, Tail};
use super::storage;
use crate::cli::args::{Common, FollowArgs};
use crate::cli::repair::backup::encryption::Recipients;
use crate::cli::shared::output::{Failed, exit};

/// The pause between attempts to begin.
const RETRY: Duration = Duration::from_secs(1);

/// Runs until SIGTERM or SIGINT. A wrong setting ends the command only at its start. Later, the
/// follower keeps trying, and the nodes' alarm shows what is wrong.
pub(crate) fn follow(common: &Common, args: &FollowArgs) -> Result<(), Failed> {
    let recipients = Recipients::of(&args.encrypt.encrypt_to)?;
    let storage = storage::open(&args.destination)?;
    let stops = stop_flag().map_err(|error| Failed::file("the signal handlers", &error))?;
    let mut complaints = Complaints::new(common.json());
    let mut ended = None;
    while !stops.load(Ordering::Relaxed) {
        let start = match Start::find(common, &*storage, ended, args.new_line && ended.is_none()) {
            Ok(start) => start,
            Err(failed)
                if ended.is_some() || matches!(failed.exit, exit::UNREACHABLE | exit::DISK) =>
            {
                complaints.complain(&failed.message);
                std::thread::sleep(RETRY);
                continue;
            }
            Err(failed) => return Err(failed),
        };
        complaints.end();
        let job =
            Arc::new(Job::new(common, args, &start, Arc::clone(&storage), recipients.clone()));
        job.tell(&format!("following into {}, line {}", storage.place(), start.line.number));
        for work in [keeper::keep, reports::keep_reporting] {
            let job = Arc::clone(&job);
            std::thread::spawn(move || work(&job));
        }
        let end = Tail::new(&job, &start).run(&stops);
        job.end();
        match end {
            Ended::Stopped(result) => return result,
            Ended::OtherStore => ended = Some(line::Earlier::Replaced),
            Ended::WentBack => ended = Some(line::Earlier::WentBack(start.line)),
        }
    }
    Ok(())
}

/// A flag that the first signal sets. A second signal ends the process, which is safe for the
/// archive.
fn stop_flag() -> std::io::Result<Arc<AtomicBool>> {
    let stops = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT] {
        flag::register_conditional_shutdown(signal, 128 + signal, Arc::clone(&stops))?;
        flag::register(signal, Arc::clone(&stops))?;
    }
    Ok(stops)
}
