//! The header of the page: the cluster's health as this node sees it.

use quorate_actors::node_status::NodeStatus;
use quorate_actors::runtime::clock::millis;
use quorate_core::health::{
    Condition, Health, Verdict, all_alarms, assess, election_timeout, names, quorum,
};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;
use serde_json::{Value, json};

use super::collector::{NodeState, Nodes};
use super::last_seen::has_contact;
use super::node_badges;

/// A shorter gap between writes is not shown.
const STALL_MS: u64 = 1_000;
/// An election that takes this long needs attention.
const LONG_ELECTION_MS: u64 = 5_000;

/// Adds the verdict, the alarms and each node's signs to the state that the page gets.
pub(super) fn add_health(scene: &mut Value, states: &Nodes, node_status: &NodeStatus) {
    let reports = reports(states);
    let reports: Vec<&Status> = reports.iter().collect();
    let sight = VisibleCluster { states, health: assess(&reports), own: node_status.node() };
    let crown = sight.leader().map(|leader| NodeId(leader.node));
    scene["health"] = sight.headline(node_status);
    scene["alarms"] = json!(all_alarms(&reports));
    scene["stalled"] = json!(sight.stalled_ms().map(node_badges::rounded));
    scene["missing"] = json!(sight.is_in_minority().then(|| sight.missing()));
    for id in states.keys() {
        node_badges::add(&mut scene["nodes"][id.to_string()], *id, states, crown);
    }
}

fn reports(states: &Nodes) -> Vec<Status> {
    let current = states.values().filter_map(NodeState::current);
    let mut reports: Vec<Status> = current.map(|report| report.status.clone()).collect();
    for report in &mut reports {
        mark_unheard(report, states);
    }
    reports
}

/// A leader waits a while before it reports a follower as lost, especially after an election.
/// Meanwhile, this marks a follower as disconnected if it answers neither the leader nor this node.
fn mark_unheard(leader: &mut Status, states: &Nodes) {
    let timeout = millis(election_timeout(leader));
    for peer in &mut leader.peers {
        let answers = states.get(&NodeId(peer.id)).and_then(NodeState::current).is_some();
        let has_replied = peer.match_index > 0 || peer.state.starts_with("snapshot");
        peer.connected &= answers || (has_replied && peer.last_contact_ms < timeout);
    }
}

/// What one node can see of the cluster.
struct VisibleCluster<'a> {
    states: &'a Nodes,
    health: Health,
    own: NodeId,
}

impl VisibleCluster<'_> {
    fn status(&self, id: NodeId) -> Option<&Status> {
        Some(&self.states.get(&id)?.current()?.status)
    }

    /// The voters that were asked and do not answer.
    fn missing(&self) -> Vec<NodeId> {
        let voters = self.health.members.iter().filter(|it| it.votes).map(|it| it.member.id);
        voters.filter(|id| self.states.contains_key(id) && self.status(*id).is_none()).collect()
    }

    /// Whether this node reaches too few nodes to judge the whole cluster.
    fn is_in_minority(&self) -> bool {
        let missing = self.missing().len();
        let are_few = self.health.voters - missing < quorum(self.health.voters);
        let leads = |status: &Status| status.role == "leader" && has_contact(status);
        let is_led = self.health.verdict != Verdict::Stalled
            && self.health.leader.is_some_and(|id| self.status(id).is_none_or(leads));
        missing > 0 && (self.health.verdict == Verdict::NoQuorum || (are_few && !is_led))
    }

    fn has_lost_data(&self) -> bool {
        let mut conditions = self.health.members.iter().map(|it| it.condition);
        !self.health.lost_disks.is_empty() || conditions.any(|it| it == Condition::DirectoryLost)
    }

    /// Nodes count as down only if they refuse connections. Silent nodes may have a quorum of
    /// their own.
    fn are_missing_down(&self) -> bool {
        self.missing().into_iter().all(|id| self.is_down(id))
    }

    fn is_down(&self, id: NodeId) -> bool {
        self.states.get(&id).is_some_and(node_badges::is_down)
    }

    /// The leader of the highest term, if it answers and has not lost its quorum.
    fn leader(&self) -> Option<&Status> {
        let leader = self.status(self.health.leader?)?;
        (leader.role == "leader" && !self.is_in_minority()).then_some(leader)
    }

    /// How long writes have been stopped. An idle cluster is not stalled, and neither is one whose
    /// unreachable nodes may still be writing.
    fn stalled_ms(&self) -> Option<u64> {
        let is_stopped = match self.leader() {
            Some(leader) => !self.states.get(&NodeId(leader.node))?.last_seen.is_progressing(),
            None if self.is_in_minority() => self.are_missing_down(),
            None => self.health.verdict == Verdict::NoLeader,
        };
        let shortest = self.states.values().filter_map(|it| it.last_seen.stalled_ms()).min()?;
        (is_stopped && shortest >= STALL_MS).then_some(shortest)
    }

    /// Returns the verdict, its severity and an explanation.
    fn headline(&self, node_status: &NodeStatus) -> Value {
        let own = self.own;
        let members = node_status.members();
        let is_asking = members.iter().any(|member| !self.states.contains_key(&member.id));
        match self.health.verdict {
            Verdict::Split => json!(["two clusters", "bad", self.health.split]),
            _ if members.is_empty() => unknown(&format!("n{own} has not joined a cluster yet")),
            _ if members.iter().all(|member| member.id != own) => {
                json!(["not a member", "warn", format!("n{own} is not a member of the cluster")])
            }
            _ if self.leader().is_some() => self.with_leader(),
            Verdict::NoQuorum if self.has_lost_data() => {
                json!(["no quorum", "bad", self.sentence()])
            }
            _ if is_asking || self.status(own).is_none() => {
                unknown("waiting for the nodes to answer")
            }
            _ if self.is_in_minority() => self.without_quorum(),
            Verdict::NoQuorum => unknown("waiting for the nodes to answer"),
            _ => match self.health.leader.filter(|id| self.status(*id).is_none()) {
                Some(id) => {
                    unknown(&format!("n{id}, the last known leader, does not answer n{own}"))
                }
                None if self.stalled_ms().is_some_and(|ms| ms >= LONG_ELECTION_MS) => {
                    json!([
                        "no leader",
                        "bad",
                        "the voters have not elected one: run quorate doctor"
                    ])
                }
                None => json!(["no leader", "warn", "the voters are electing one"]),
            },
        }
    }

    fn with_leader(&self) -> Value {
        let sentence = self.sentence();
        if self.leader().is_some_and(|leader| leader.lacks_space()) {
            return json!(["refuses writes", "bad", sentence]);
        }
        match self.health.verdict {
            Verdict::Healthy if self.stalled_ms().is_none() => json!(["healthy", "good", sentence]),
            Verdict::Degraded if self.stalled_ms().is_none() => {
                json!(["degraded", "warn", sentence])
            }
            _ => json!(["stalled", "bad", sentence]),
        }
    }

    /// The headline must be short, so the members that do not answer are named together, at its end.
    fn sentence(&self) -> String {
        let mut health = self.health.clone();
        let unheard = health.members.extract_if(.., |it| {
            it.condition == Condition::Unreachable && !health.lost_disks.contains(&it.member.id)
        });
        let (down, silent): (Vec<_>, Vec<_>) =
            unheard.map(|it| it.member.id).partition(|id| self.is_down(*id));
        let mut parts = vec![health.summary()];
        parts.extend(health.faults());
        for (ids, state) in [(silent, "out of reach"), (down, "away")] {
            if !ids.is_empty() {
                parts.push(format!("{} {state}", names(ids)));
            }
        }
        parts.join("; ")
    }

    fn without_quorum(&self) -> Value {
        let named = names(self.missing());
        if self.are_missing_down() {
            let voters = self.health.voters;
            let up = voters - self.missing().len();
            let needed = quorum(voters);
            let sentence =
                format!("{up} of {voters} voters up, {needed} are needed: start {named}");
            return json!(["no quorum", "bad", sentence]);
        }
        let own = self.own;
        let sentence = format!(
            "n{own} does not reach {named}: they may be down, or may be serving without it"
        );
        json!(["cut off", "bad", sentence])
    }
}

fn unknown(why: &str) -> Value {
    json!(["unknown", "warn", why])
}
