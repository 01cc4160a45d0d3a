//! Ends the program if a run never ends, and names the run. An endless loop in the code under test
//! would otherwise block a batch or a hunt without any message.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// A run takes at most seconds, so this leaves room for a very busy machine.
const LONGEST_RUN: Duration = Duration::from_secs(600);

/// Runs `work`, and exits if it takes too long. `run` names the run in the message.
pub(crate) fn watched<T>(run: String, work: impl FnOnce() -> T) -> T {
    within(LONGEST_RUN, work, move || {
        eprintln!("sim: {run} has not ended after {} minutes", LONGEST_RUN.as_secs() / 60);
        std::process::exit(2);
    })
}

fn within<T>(limit: Duration, work: impl FnOnce() -> T, overdue: impl FnOnce() + Send) -> T {
    std::thread::scope(|scope| {
        let (_working, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            if ended.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
                overdue();
            }
        });
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_that_does_not_end_is_reported() {
        assert_eq!(within(LONGEST_RUN, || 7, || panic!("it has ended")), 7);
        let (report, reported) = mpsc::channel();
        within(Duration::ZERO, || reported.recv().unwrap(), move || report.send(()).unwrap());
    }
}
