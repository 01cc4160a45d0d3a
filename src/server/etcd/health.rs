//! Decides what `/health`, `/livez` and `/readyz` say. A node is healthy if a client can read and write through it.

use std::time::Duration;

use quorate_actors::node_status::Check;
use quorate_core::health::disables_node;
use quorate_core::health::{Verdict, serving_verdict};
use quorate_protocol::wire::client::{Failure, Status};
use tokio::time::timeout;

use super::Api;
use super::members::is_learner;

/// How long the check may take. A probe should get the reason before its own timeout.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The options of `/health`.
#[derive(Clone, Copy, Default)]
pub(super) struct Health {
    /// Checks this node only, and needs no leader.
    pub(super) serializable: bool,
    /// Does not count a disk that is short of space.
    pub(super) ignores_space: bool,
}

impl Health {
    /// Returns the reason if the node is not healthy.
    pub(super) async fn run(self, api: &Api) -> Result<(), String> {
        let late = |_| Err("RANGE ERROR:no quorum answered in time".to_owned());
        timeout(TIMEOUT, self.examine(api)).await.unwrap_or_else(late)
    }

    async fn examine(self, api: &Api) -> Result<(), String> {
        let failed = |failure: Failure| format!("RANGE ERROR:{}", failure.code);
        passes(api, &[Check::NotStopping, Check::NotStuck])?;
        let own = api.gateway.figures();
        self.alarms(api, &own)?;
        if self.serializable {
            // This is kubeadm's liveness probe, so a node that is joining must pass it.
            api.gateway.await_own_figures().await.map_err(failed)?;
            return passes(api, &[Check::Started]);
        }
        if own.leader.is_none() {
            return Err("RAFT NO LEADER".to_owned());
        }
        passes(api, &[Check::HasLogins])?;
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

fn passes(api: &Api, checks: &[Check]) -> Result<(), String> {
    api.node_status.first_failure(checks).map_or(Ok(()), Err)
}

/// One line of `/livez` or `/readyz`.
pub(super) struct Probe {
    pub(super) name: &'static str,
    checks: &'static [Check],
    /// What is tried if the checks pass.
    then: Option<Subcheck>,
}

#[derive(Clone, Copy)]
enum Subcheck {
    SerializableRead,
    LinearizableRead,
    /// Unlike [`Check::Votes`], this succeeds on a node that is not a member.
    NonLearner,
}

/// No read is tried: it could wait for the log or a leader, and a restart would not help with that.
pub(super) const LIVE: &[Probe] =
    &[Probe { name: "serializable_read", checks: &[Check::Alive], then: None }];

/// etcd has all but the last of these.
pub(super) const READY: &[Probe] = &[
    Probe { name: "data_corruption", checks: &[Check::StateIsRight, Check::HasState], then: None },
    Probe {
        name: "serializable_read",
        checks: &[Check::NotStuck],
        then: Some(Subcheck::SerializableRead),
    },
    Probe { name: "linearizable_read", checks: &[], then: Some(Subcheck::LinearizableRead) },
    Probe { name: "non_learner", checks: &[], then: Some(Subcheck::NonLearner) },
    Probe { name: "not_stopping", checks: &[Check::NotStopping], then: None },
];

impl Probe {
    /// Returns the reason if the probe fails.
    pub(super) async fn run(&self, api: &Api) -> Result<(), String> {
        passes(api, self.checks)?;
        let Some(subcheck) = self.then else { return Ok(()) };
        let late = |_| Err(format!("no answer within {TIMEOUT:?}"));
        timeout(TIMEOUT, subcheck.run(api)).await.unwrap_or_else(late)
    }
}

impl Subcheck {
    async fn run(self, Api { gateway, node_status, .. }: &Api) -> Result<(), String> {
        match self {
            Self::SerializableRead => gateway.revision().await.map(drop).map_err(|it| it.message),
            Self::LinearizableRead => gateway.catch_up().await.map(drop).map_err(|it| it.message),
            Self::NonLearner => {
                let node = gateway.settings.id;
                let learns = node_status.members().iter().any(|it| it.id == node && is_learner(it));
                if learns { Err("not supported for learner".to_owned()) } else { Ok(()) }
            }
        }
    }
}
