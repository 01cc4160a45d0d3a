//! Runs a command under a lock. The command and its descendants end before another client can get
//! the lock.

use quorate_client::Held;
use quorate_tools::text::escape;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use super::lost;
use crate::cli::args::Common;
use crate::cli::shared::job::{Job, Limit, StopSignals};
use crate::cli::shared::output::Failed;

/// Runs the command. If the lock is considered lost, the job gets SIGTERM, and then SIGKILL halfway
/// to the lease's expiry.
pub(super) async fn run(
    common: &Common,
    held: &Held,
    endings: &mut StopSignals,
    program: &str,
    words: &[String],
) -> Result<(), Failed> {
    // These signals would suspend this process, and cost it the lock. Tokio's handler stays
    // installed after the drop.
    for stop in [Signal::TSTP, Signal::TTIN] {
        drop(unix::signal(SignalKind::from_raw(stop.as_raw())));
    }
    let grace = held.lease().ttl() / 20;
    let mut until = held.lease().held_until();
    let limit = Limit::at(*until.borrow_and_update(), grace);
    let mut job = Job::start(common, program, limit, |command| {
        command.args(words);
        command.env("QUORATE_FENCE", held.fence().to_string());
        command.env("QUORATE_LOCK_KEY", escape(held.key()));
    })?;
    let finished = held.lease().during(async {
        while !job.is_overdue() {
            tokio::select! {
                code = job.wait() => return (!job.is_overdue()).then_some(code),
                number = endings.next() => job.pass_on(number),
                _ = until.changed() => job.set_limit(Limit::at(*until.borrow_and_update(), grace)),
            }
        }
        None
    });
    match finished.await {
        Ok(Some(0)) => Ok(()),
        Ok(Some(code)) => Err(Failed::silent(code)),
        Ok(None) | Err(_) => {
            job.end(grace).await;
            Err(lost("the lock was lost, so the command was ended"))
        }
    }
}
