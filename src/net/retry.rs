//! The rule for a refusal that says "retry after a pause": ask the other nodes, and then all of them
//! again, until the caller's timeout. It is for requests that do not go through a client's session.

use std::time::{Duration, Instant};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(400);

/// Whether this HTTP status means that nothing was done, and that a later attempt may succeed.
#[must_use]
pub fn asks_to_retry(status: u16) -> bool {
    status == 503
}

/// Paces the rounds of one request. A round asks each node once.
#[derive(Debug)]
pub struct Rounds {
    started: Instant,
    timeout: Duration,
    pause: Duration,
}

impl Rounds {
    /// Begins the first round. With a timeout of zero, it is the only one.
    #[must_use]
    pub fn within(timeout: Duration) -> Self {
        Self { started: Instant::now(), timeout, pause: FIRST_PAUSE }
    }

    /// How long to wait before the next round; `None` if the time is up.
    pub fn next_pause(&mut self) -> Option<Duration> {
        let left = self.timeout.saturating_sub(self.started.elapsed());
        let pause = self.pause.min(left);
        self.pause = LONGEST_PAUSE.min(2 * self.pause);
        (!left.is_zero()).then_some(pause)
    }

    /// Blocks until the next round. Returns false at once if the time is up.
    pub fn wait(&mut self) -> bool {
        let Some(pause) = self.next_pause() else { return false };
        std::thread::sleep(pause);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_grow_to_a_limit_and_end_with_the_timeout() {
        let mut rounds = Rounds::within(Duration::MAX);
        let pauses = [(); 5].map(|()| rounds.next_pause().map(|it| it.as_millis()));
        assert_eq!(pauses, [50, 100, 200, 400, 400].map(Some));
        assert_eq!(Rounds::within(Duration::ZERO).next_pause(), None);
    }
}
