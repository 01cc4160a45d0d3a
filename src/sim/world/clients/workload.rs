//! Schedules the clients' calls. In runs with small limits, clients write large values, a janitor
//! deletes keys to make room, and an operator gives quotas to prefixes.

use bytes::Bytes;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Delete, DeleteRange, KeyRange, Op, Put, Watch, Watched};
use quorate_state::kv::{Command, WriteOp};

use super::Clients;
use crate::chance::Chance;
use crate::plan::Workload;
use crate::token_workload::AREAS;
use crate::world::cluster::Cluster;
use crate::world::queue::Event;

/// The id of the client that only deletes.
pub(crate) const JANITOR: u64 = 4_000_000;
/// The mean time between the janitor's calls.
const PAUSE_US: u64 = 150_000;
/// The prefix of the large values. The history checkers skip it, because ranges of it are deleted.
const PREFIX: &str = "lease/";

/// A group of keys. The lower its number, the more often it is drawn.
fn group(chance: &mut Chance) -> String {
    format!("{PREFIX}{}", chance.below(5).min(chance.below(5)))
}

fn key(chance: &mut Chance) -> Bytes {
    format!("{}{}", group(chance), chance.below(3)).into()
}

impl Clients {
    /// Makes a client's next call.
    pub(crate) fn call(&mut self, cluster: &mut Cluster, id: u64) {
        if id == JANITOR {
            self.ask_again(cluster, id);
            return self.tidy(cluster);
        }
        let workload = cluster.plan.workload.clone();
        let calls = self.history.len() as u64;

        if !cluster.calm && self.has_heir(cluster, id, calls) {
            self.take_over(cluster, id);
        }
        self.ask_again(cluster, id);
        self.ask_for_others(cluster, id, calls);

        let Some(client) = self.calling.get_mut(&id) else { return };
        if client.done || cluster.calm {
            return;
        }
        let pause = client.habits.pause(&workload);
        cluster.queue.push(cluster.now + 1 + pause, Event::Call { client: id });
        self.call_once(cluster, id, calls);
        self.overwrite_in_a_burst(cluster, id);
    }

    /// Now and then overwrites a few keys at once, each with a value of about its present length.
    fn overwrite_in_a_burst(&mut self, cluster: &mut Cluster, id: u64) {
        let mut chance = Chance::stream(cluster.plan.seed, "burst", id, cluster.now);
        let Workload { clients, outstanding, deadline_ms, .. } = cluster.plan.workload;
        let is_free = self.calling.get(&id).is_some_and(|it| it.open.len() as u64 <= outstanding);
        if id > clients || !is_free || !chance.percent(cluster.plan.swarm.burst_percent) {
            return;
        }
        let entries = cluster.observer.known().oracle.entries_under(PREFIX);
        // Only the large values and the explorers' keys have such short names.
        let entries: Vec<_> = entries.filter(|it| it.key.len() <= PREFIX.len() + 3).collect();
        let put = |number| {
            let entry = chance.pick(&entries);
            let length =
                entry.value.len().saturating_add_signed(chance.pick(&[-40, 0, 1, 20, 60, 150]));
            let value = format!("{:x<length$}", format!("{id}.{number}@{};", cluster.now)).into();
            Op::Put(Put { key: entry.key.clone(), value, lease: 0, return_previous: false })
        };
        let puts: Vec<Op> = (0..entries.len().min(3)).map(put).collect();
        puts.into_iter().for_each(|op| self.submit(cluster, id, op, deadline_ms));
    }

    /// Aims requests at a node. Some of the clients that are connected to it call out of turn.
    pub(crate) fn aim_at(&mut self, cluster: &mut Cluster, node: NodeId) {
        let mut chance = Chance::stream(cluster.plan.seed, "aim", node.0, cluster.now);
        if !cluster.aim_at(node, &mut chance) {
            return;
        }
        for id in 1..=cluster.plan.workload.clients {
            let conn = self.ends.get(&id).and_then(|end| cluster.conns.get(&end.conn?));
            if conn.is_some_and(|conn| conn.node == node) && chance.percent(20) {
                for _ in 0..chance.between(1, 3) {
                    self.call_once(cluster, id, self.history.len() as u64);
                }
            }
        }
    }

    /// Makes one call, on the keys that are in use after this many calls.
    fn call_once(&mut self, cluster: &mut Cluster, id: u64, calls: u64) {
        let workload = cluster.plan.workload.clone();
        let generation = calls / (workload.calls_per_key * workload.keys).max(1);
        let large = self.large_put(cluster, id);
        let Some(client) = self.calling.get_mut(&id) else { return };
        let op = large.unwrap_or_else(|| client.habits.next(&workload, generation));
        self.submit_if_free(cluster, id, op);
    }

    /// Makes a call, unless the client has too many open ones, or the same write among them.
    pub(super) fn submit_if_free(&mut self, cluster: &mut Cluster, id: u64, op: Op) {
        let Workload { outstanding, deadline_ms, .. } = cluster.plan.workload;
        let Some(client) = self.calling.get(&id) else { return };
        let twin = client.open.values().any(|(_, other)| op.is_write() && *other == op);
        if (client.open.len() as u64) < outstanding && !twin {
            self.submit(cluster, id, op, deadline_ms);
        }
    }

    pub(crate) fn add_janitor(&mut self, cluster: &mut Cluster) {
        if cluster.plan.storage.is_none() {
            return;
        }
        let endpoints = (1..=cluster.plan.machines()).map(|id| format!("n{id}")).collect();
        let chance = Chance::stream(cluster.plan.seed, "client", JANITOR, 0);
        self.add_client_of(cluster, JANITOR, endpoints, chance);
        cluster.queue.push(cluster.now + 1, Event::Call { client: JANITOR });
    }

    /// Now and then, a put of a large value that takes the place of a client's next call.
    pub(crate) fn large_put(&self, cluster: &Cluster, client: u64) -> Option<Op> {
        let storage = cluster.plan.storage.filter(|_| client <= cluster.plan.workload.clients)?;
        let mut chance = Chance::stream(cluster.plan.seed, "large", client, cluster.now);
        let length = chance.pick(&[256, 257, 400, 900]);
        let value = format!("{:x<length$}", format!("{client}@{};", cluster.now)).into();
        let return_previous = chance.percent(20);
        let put = Put { key: key(&mut chance), value, lease: 0, return_previous };
        chance.percent(storage.large_percent).then_some(Op::Put(put))
    }

    /// Makes the janitor's next call. While the store is full, it also deletes ordinary keys.
    pub(crate) fn tidy(&mut self, cluster: &mut Cluster) {
        let Some(janitor) = self.calling.get(&JANITOR).filter(|it| !it.done && !cluster.calm)
        else {
            return;
        };
        let is_busy = !janitor.open.is_empty();
        let mut chance = Chance::stream(cluster.plan.seed, "janitor", cluster.now, 0);
        let pause = chance.around(if cluster.is_full { PAUSE_US / 5 } else { PAUSE_US });
        cluster.queue.push(cluster.now + 1 + pause, Event::Call { client: JANITOR });
        if chance.percent(20) {
            self.watch_the_past(cluster, &mut chance);
        }
        self.set_prefix_quota(cluster);
        let delete = |key| Op::Delete(Delete { key, return_previous: false });
        let clear = |prefix: String| {
            let keys = KeyRange::Prefix(prefix.into());
            Op::DeleteRange(DeleteRange { keys, return_previous: false })
        };
        let op = match (chance.below(10), cluster.observer.known().oracle.largest_plain_key()) {
            (0..6, Some(key)) if cluster.is_full => delete(key),
            (6, _) if cluster.is_full => clear(PREFIX.to_owned()),
            (0..7, _) => delete(key(&mut chance)),
            _ => clear(group(&mut chance)),
        };
        if !is_busy {
            self.submit(cluster, JANITOR, op, cluster.plan.workload.deadline_ms);
        }
    }

    /// Now and then asks a random node to set, change or remove the quota of a prefix that has
    /// large values.
    fn set_prefix_quota(&mut self, cluster: &mut Cluster) {
        let least = cluster.plan.storage.map_or(0, |storage| storage.prefix_quota_bytes);
        let mut chance = Chance::stream(cluster.plan.seed, "prefix quota", cluster.now, 0);
        if least == 0 || chance.percent(70) {
            return;
        }
        let is_eager = cluster.plan.swarm.sets_quotas;
        let prefix = match chance.below(4) {
            0 => PREFIX.into(),
            1 => key(&mut chance),
            2 if is_eager => chance.pick(&AREAS).into(),
            _ => group(&mut chance).into(),
        };
        let op = WriteOp::SetQuota { prefix, bytes: least * chance.below(4) };
        let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op };
        let node = cluster.leader().filter(|_| is_eager).unwrap_or(chance.pick(&cluster.ids()));
        cluster.propose_encoded(node, command.encode(), None, None);
    }

    /// Often changes a new watch so that it covers keys that seldom change.
    pub(crate) fn prefer_quiet_keys(&self, cluster: &Cluster, watch: &mut Watch, token: u64) {
        let mut chance = Chance::stream(cluster.plan.seed, "quiet keys", token, cluster.now);
        if cluster.plan.storage.is_none() || chance.percent(30) {
            return;
        }
        watch.keys = match chance.below(4) {
            0 => Watched::Key(key(&mut chance)),
            1 => Watched::Prefix(group(&mut chance).into()),
            2 => Watched::Prefix(PREFIX.into()),
            _ => Watched::Range { start: "lease/31".into(), end: "lease/42".into() },
        };
    }
}
