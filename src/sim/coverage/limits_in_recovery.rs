//! Counts how often a limit that is reached meets a restart, a snapshot or a change of leader.

use super::{Coverage, Sometimes};

/// How long a limit counts as reached after its last sign.
const SOON_US: u64 = 500_000;

/// The sign that a limit is reached, and its meetings with a restart, a snapshot and a new leader.
pub const MEETINGS: [(Sometimes, [Sometimes; 3]); 5] = {
    use Sometimes::*;
    [
        (QuotaRefused, [QuotaMetRestart, QuotaMetSnapshot, QuotaMetElection]),
        (PrefixQuotaRefused, [PrefixMetRestart, PrefixMetSnapshot, PrefixMetElection]),
        (ReplyDropped, [RepliesMetRestart, RepliesMetSnapshot, RepliesMetElection]),
        (MemoryRefused, [MemoryMetRestart, MemoryMetSnapshot, MemoryMetElection]),
        (DiskRefused, [DiskMetRestart, DiskMetSnapshot, DiskMetElection]),
    ]
};

/// Until when each limit counts as reached.
#[derive(Default)]
pub(crate) struct LimitsInRecovery([u64; MEETINGS.len()]);

impl LimitsInRecovery {
    /// Notes a situation, and counts the meetings that it completes.
    pub(crate) fn note(&mut self, now: u64, what: Sometimes, coverage: &mut Coverage) {
        for (until, (sign, [restart, snapshot, election])) in self.0.iter_mut().zip(MEETINGS) {
            match what {
                _ if what == sign => *until = now + SOON_US,
                _ if now >= *until => {}
                Sometimes::StartedFromACheckpoint => coverage.hit(restart),
                Sometimes::InstallKeptTheLog | Sometimes::InstallReplacedTheLog => {
                    coverage.hit(snapshot);
                }
                Sometimes::LeaderChanged => coverage.hit(election),
                _ => {}
            }
        }
    }
}
