//! A holder's own deadline for its lease, which passes before the cluster's does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::clock::{self, sleep_until};

/// The [`clock`] time until which a lease is certainly held. It cannot be extended once it has passed.
#[derive(Clone, Debug)]
pub(crate) struct LeaseDeadline {
    until: Arc<watch::Sender<Duration>>,
    /// Whether the end is news, because the holder has neither caused it nor been warned.
    is_news: Arc<AtomicBool>,
}

impl LeaseDeadline {
    pub(crate) fn new(until: Duration) -> Self {
        Self { until: Arc::new(watch::Sender::new(until)), is_news: Arc::new(true.into()) }
    }

    pub(crate) fn until(&self) -> Duration {
        *self.until.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Duration> {
        self.until.subscribe()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.until() <= clock::now()
    }

    pub(crate) fn extend(&self, to: Duration) {
        self.until.send_if_modified(|until| {
            let lasts = *until > clock::now();
            if lasts {
                *until = to;
            }
            lasts
        });
    }

    pub(crate) fn end(&self) {
        self.until.send_modify(|until| *until = (*until).min(clock::now()));
    }

    /// Ends the lease at its holder's wish.
    pub(crate) fn release(&self) {
        self.expect_end();
        self.end();
    }

    /// Notes that the holder has asked for the lease's end, so that it is no loss.
    pub(crate) fn expect_end(&self) {
        self.is_news.store(false, Ordering::SeqCst);
    }

    /// Logs the loss, once.
    pub(crate) fn warn_of_loss(&self, lease: u64) {
        if self.is_news.swap(false, Ordering::SeqCst) {
            log::warn!(
                "lease {lease} is lost, with its keys and any lock on it: it could not be renewed \
                 in time, or was ended by somebody else"
            );
        }
    }

    pub(crate) async fn over(self) {
        let mut until = self.subscribe();
        while !self.is_over() {
            let at = *until.borrow_and_update();
            tokio::select! {
                () = sleep_until(at) => {}
                _ = until.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[test]
    fn an_expired_lease_cannot_be_extended() {
        let validity = LeaseDeadline::new(clock::now() + LONG);
        validity.extend(clock::now() + 2 * LONG);
        assert!(!validity.is_over());
        let validity = LeaseDeadline::new(clock::now());
        assert!(validity.is_over());
        validity.extend(clock::now() + LONG);
        assert!(validity.is_over(), "a late renewal does not bring it back");
    }

    #[tokio::test]
    async fn an_early_end_wakes_waiters() {
        let validity = LeaseDeadline::new(clock::now() + LONG);
        let over = tokio::spawn(validity.clone().over());
        tokio::task::yield_now().await;
        assert!(!over.is_finished());
        validity.end();
        over.await.expect("it hears of it");
    }
}
