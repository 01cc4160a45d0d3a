//! Decides what `/health`, `/livez` and `/readyz` say. A node is healthy if a client can read and write through it.

use std::time::Duration;

use quorate_actors::access::logins;
use quorate_actors::runtime::supervisor;
use quorate_core::health::disables_node;
use quorate_core::health::{Verdict, serving_verdict};
use quorate_protocol::wire::client::{Failure, Status};
use tokio::time::timeout;

use super::Api;
use super::members::is_learner;

/// How long the check may take. A probe should get the reason before its own timeout.
const PATIENCE: Duration = Duration::from_secs(2);

/// The options of a health check.
#[derive(Clone, Copy, Default)]
pub(super) struct Check {
    /// Checks this node only, and needs no leader.
    pub(super) serializable: bool,
    /// Does not count a disk that is short of space.
    pub(super) ignores_space: bool,
}

impl Check {
    /// Returns the reason if the node is not healthy.
    pub(super) async fn run(self, api: &Api) -> Result<(), String> {
        let late = |_| Err("RANGE ERROR:no quorum answered in time".to_owned());
        timeout(PATIENCE, self.examine(api)).await.unwrap_or_else(late)
    }

    async fn examine(self, api: &Api) -> Result<(), String> {
        let view = &api.gateway.view;
        let failed = |failure: Failure| format!("RANGE ERROR:{}", failure.code);
        if view.departure.is_announced() {
            return Err("the node is stopping".to_owned());
        }
        no_thread_is_stuck()?;
        let own = api.gateway.figures();
        self.alarms(api, &own)?;
        if self.serializable {
            api.gateway.revision().await.map_err(failed)?;
            return view.first_start.why_waiting().map_or(Ok(()), Err);
        }
        if own.leader.is_none() {
            return Err("RAFT NO LEADER".to_owned());
        }
        if view.logins.are_awaited() {
            return Err(logins::AWAITED.to_owned());
        }
        api.gateway.catch_up().await.map_err(failed)?;
        // Reads go on while the leader's disk is full, or the disks of its followers hang.
        let leader = api.gateway.leader_status().await.map_err(failed)?;
        self.alarms(api, &leader)?;
        match serving_verdict(&leader) {
            Verdict::Healthy | Verdict::Degraded => Ok(()),
            Verdict::Stalled => Err("too few voters store the leader's entries".to_owned()),
            Verdict::Split => Err("the nodes belong to different clusters".to_owned()),
            Verdict::Unknown | Verdict::NoLeader | Verdict::NoQuorum => {
                Err("RAFT NO LEADER".to_owned())
            }
        }
    }

    fn alarms(self, api: &Api, status: &Status) -> Result<(), String> {
        if !self.ignores_space && api.has_space_alarm(status) {
            return Err("ALARM NOSPACE".to_owned());
        }
        let alarm = status.alarms.iter().find(|alarm| disables_node(alarm));
        alarm.map_or(Ok(()), |alarm| Err(format!("ALARM {alarm}")))
    }
}

fn no_thread_is_stuck() -> Result<(), String> {
    supervisor::stuck().map_or(Ok(()), |stuck| Err(stuck.reason()))
}

/// One check of `/livez` or `/readyz`.
#[derive(Clone, Copy)]
pub(super) enum Probe {
    /// No thread stays stuck. No read is tried: it could wait for the log or a leader, and
    /// restarting the node would not help with that.
    Answers,
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
    /// No planned stop has begun. etcd has no such check.
    NotStopping,
}

pub(super) const LIVE: &[Probe] = &[Probe::Answers];
pub(super) const READY: &[Probe] = &[
    Probe::DataCorruption,
    Probe::SerializableRead,
    Probe::LinearizableRead,
    Probe::NonLearner,
    Probe::NotStopping,
];

impl Probe {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Answers | Self::SerializableRead => "serializable_read",
            Self::DataCorruption => "data_corruption",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::NotStopping => "not_stopping",
        }
    }

    /// Returns the reason if the check fails.
    pub(super) async fn run(self, api: &Api) -> Result<(), String> {
        let late = |_| Err(format!("no answer within {PATIENCE:?}"));
        timeout(PATIENCE, self.examine(api)).await.unwrap_or_else(late)
    }

    async fn examine(self, api: &Api) -> Result<(), String> {
        let gateway = &api.gateway;
        let unless = |fails: bool, why: &str| if fails { Err(why.to_owned()) } else { Ok(()) };
        match self {
            Self::Answers => supervisor::not_alive().map_or(Ok(()), Err),
            Self::SerializableRead => {
                no_thread_is_stuck()?;
                gateway.revision().await.map(drop).map_err(|it| it.message)
            }
            Self::LinearizableRead => gateway.catch_up().await.map(drop).map_err(|it| it.message),
            Self::DataCorruption => {
                unless(gateway.view.shared.require_trust().is_err(), "the state is wrong")?;
                unless(gateway.view.raft().lacks_state, "the state was lost, and needs a snapshot")
            }
            Self::NonLearner => {
                let node = gateway.settings.id;
                let learns =
                    gateway.view.members().iter().any(|it| it.id == node && is_learner(it));
                unless(learns, "not supported for learner")
            }
            Self::NotStopping => {
                unless(gateway.view.departure.is_announced(), "the node is stopping")
            }
        }
    }
}
