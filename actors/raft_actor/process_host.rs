//! What the replica uses of this process: its clock, its disk, its links and its clients' connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use quorate_core::replica::{self, Conditions, Observation, Yielding};

use super::lag_tolerance::{LagTolerance, Progress};
use crate::messages::Question;
use crate::messages::reply::{Connection, Reply};
use crate::node_status::NodeStatus;
use crate::node_status::level_exchange;
use crate::runtime::supervisor;
use crate::settings::Settings;

/// It reads the whole status, because Raft asks for the condition of the whole node.
pub(crate) struct ProcessHost {
    node_status: Arc<NodeStatus>,
    steps_aside: bool,
    lag: LagTolerance,
}

impl ProcessHost {
    pub(crate) fn new(node_status: &Arc<NodeStatus>, settings: &Settings) -> Self {
        Self {
            node_status: Arc::clone(node_status),
            steps_aside: settings.step_aside,
            lag: LagTolerance::new(settings.raft.heartbeat),
        }
    }
}

impl replica::Host for ProcessHost {
    type Reply = Reply;
    type Question = Question;
    type Connection = Arc<Connection>;

    fn connection_of(reply: &Reply) -> Option<&Arc<Connection>> {
        reply.connection()
    }

    fn number_and_window(connection: &Arc<Connection>) -> (u64, u64) {
        (connection.number, connection.window)
    }

    /// A relayed connection has no actor here. It has ended once nothing else refers to it.
    fn has_ended(connection: &Arc<Connection>) -> bool {
        Arc::strong_count(connection) == 1 || !connection.answers.connected()
    }

    fn unix_us(&self) -> u64 {
        u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
    }

    fn draw(&mut self) -> u64 {
        level_exchange::draw()
    }

    fn disk_shortage(&self) -> Option<String> {
        self.node_status.disk_shortage()
    }

    fn awaited_at_first_start(&self) -> Option<String> {
        self.node_status.first_start.why_waiting()
    }

    fn conditions(&mut self) -> Conditions {
        let NodeStatus { space, peers, findings, .. } = &*self.node_status;
        let log_bytes = space.log_bytes.load(Ordering::Relaxed);
        let is_low = space.is_low(log_bytes);
        let round_trips = peers.round_trips.all();
        let ids = round_trips.iter().map(|(peer, _)| *peer);
        Conditions {
            is_short_of_space: space.is_short(log_bytes),
            is_memory_tight: self.node_status.is_memory_tight(),
            wants_checkpoint: space.wants_checkpoint.swap(false, Ordering::Relaxed),
            is_checkpoint_damaged: space.is_checkpoint_damaged.load(Ordering::Relaxed),
            log_damaged_through: space.log_damaged_through.copy(),
            is_checkpoint_wasteful: space.waste.in_checkpoint.swap(false, Ordering::Relaxed),
            log_wasteful_through: space.waste.in_log_through.copy(),
            is_stopping: self.node_status.shutdown_stage.is_stopping(),
            is_state_silent: supervisor::is_state_silent(),
            trouble: findings
                .get()
                .trouble(self.node_status.clock.now(), is_low)
                .max(supervisor::trouble()),
            yielding: if self.steps_aside { Yielding::ToHealth } else { Yielding::ToPriority },
            distant: ids.filter(|peer| peers.round_trips.is_distant(*peer)).collect(),
            round_trips: round_trips.into_iter().collect(),
        }
    }

    fn observe(&mut self, observation: Observation<'_, Reply>) {
        match observation {
            Observation::Publishes { old, new } => {
                let now = self.node_status.clock.now();
                self.node_status.leadership.prepare(old, new, now);
                let until = self.lag.follow(now, Progress::of(new));
                self.node_status.keeps_up_until.store(until.0, Ordering::Relaxed);
            }
            Observation::Published { old, new } => self.node_status.leadership.announce(old, new),
            Observation::RaisesRevision { from, to, is_by_clock } => {
                log::info!("raft: raising the restored store's revision from {from} to {to}");
                if !is_by_clock {
                    log::warn!(
                        "raft: the new revision is normally taken from the time, but this \
                         machine's clock is wrong or behind the backup's revision. The revisions \
                         may overlap those of another restored cluster: see `restore \
                         --revision-jump`"
                    );
                }
            }
            _ => {}
        }
    }
}
