//! Checks that a client works where programs run: behind a balancer, and with long silences.

use quorate_harness::{TIMEOUT, wait_for};
use rustix::process::Signal;

use super::checks::SOON;
use super::each;
use super::faults::Faults;
use super::plan::{Closing, Phase};
use super::program::Program;

/// Stops the programs until their sessions have expired. The next write of each must succeed.
pub(super) async fn check_write_after_nap(closing: Closing, faults: &Faults, all: &[Program<'_>]) {
    each(all, Program::check_write).await;
    all.iter().for_each(|program| program.driver.signal(Signal::STOP).unwrap());
    let has_expired = async || (faults.admin.status().await.ok()?.sessions <= 1).then_some(());
    wait_for("the end of all sessions but the test's own", TIMEOUT, has_expired).await;
    let wake = || all.iter().for_each(|program| program.driver.signal(Signal::CONT).unwrap());
    // The step is already there when a program wakes, like a request to a serverless function.
    tokio::join!(biased; each(all, Program::check_write), async {
        match closing {
            Closing::DuringNap => {
                faults.break_connections();
                wake();
            }
            Closing::AfterNap => faults.break_connections_after(wake).await,
        }
    });
}

impl Program<'_> {
    /// A write with enough time succeeds on a healthy cluster.
    async fn check_write(&self) {
        if let Err(error) = self.call_unhurried().await {
            self.report(&format!("a write to a healthy cluster failed: {error}"));
        }
    }

    /// Writes and the watch soon go on after the balancer has refused some connections. Connections
    /// break one at a time, so that a quick one cannot use up the refusals of a slow one.
    pub(super) async fn check_refusals(&self, phase: &Phase) {
        let Some(balancer) = &self.balancer else { return };
        self.check_write().await;
        for connection in balancer.connections() {
            let first = self.baseline.count();
            balancer.refuse(phase.refusals);
            connection.abort();
            self.check_write().await;
            self.check_watch().await;
            let rounds = self.baseline.count() - first;
            if rounds > SOON {
                self.report(&format!("the balancer's refusals cost it {rounds} rounds"));
            }
        }
        balancer.refuse(0);
    }
}
