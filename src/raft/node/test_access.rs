//! Lets the tests of this crate see a node's parts, and put them into a state that is hard to reach.

use std::time::Duration;

use super::Node;
use crate::config::Config;
use crate::election::ElectionState;
use crate::follower_reads::FollowerReads;
use crate::inability::Inability;
use crate::leader::progress::Progress;
use crate::log::Log;
use crate::log::applying::Applying;
use crate::log::checkpoints::Checkpoints;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::succession::Succession;
use crate::types::{Moment, NodeId};

/// The parts that tests change.
pub(crate) struct Parts<'a> {
    pub(crate) config: &'a mut Config,
    pub(crate) out: &'a mut Outbox,
    pub(crate) last_drain: &'a mut Moment,
    pub(crate) election: &'a mut ElectionState,
    pub(crate) follower_reads: &'a mut FollowerReads,
    pub(crate) applying: &'a mut Applying,
    pub(crate) checkpoints: &'a mut Checkpoints,
    pub(crate) succession: &'a mut Succession,
}

impl Node {
    pub(crate) fn parts(&mut self) -> Parts<'_> {
        let Self { config, out, last_drain, election, follower_reads, applying, .. } = self;
        Parts {
            config,
            out,
            last_drain,
            election,
            follower_reads,
            applying,
            checkpoints: &mut self.checkpoints,
            succession: &mut self.succession,
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn state(&self) -> &RaftState {
        &self.state
    }

    pub(crate) fn log(&self) -> &Log {
        self.state.log()
    }

    pub(crate) fn election_deadline(&self) -> Moment {
        self.election.timer().deadline()
    }

    pub(crate) fn progress(&mut self, id: u64) -> &mut Progress {
        self.role.as_leader_mut().expect("it leads").follower_mut(NodeId(id))
    }

    pub(crate) fn record_write_delay(&mut self, took: Duration) {
        self.write_delay.record(&self.config, took);
    }

    pub(crate) fn time_limit(&self) -> Duration {
        self.write_delay.time_limit(&self.config)
    }

    pub(crate) fn inability(&self, now: Moment) -> Option<Inability> {
        self.symptoms().inability(now)
    }

    pub(crate) fn may_campaign(&self, now: Moment) -> bool {
        self.candidacy().may_campaign(now)
    }

    pub(crate) fn asks_for_snapshot(&self) -> bool {
        self.applying.asks_for_snapshot(self.state.log())
    }

    pub(crate) fn check_follower_reads(&mut self, now: Moment) {
        self.ask_read_index(now);
    }

    pub(crate) fn waits_for_snapshot(&self, now: Moment) -> bool {
        self.applying.waits_for_snapshot(now, &self.config, self.state.log(), &self.role)
    }
}
