//! The workload for small limits: clients write large values, a janitor deletes keys to make room,
//! an operator gives quotas to prefixes, and watches begin at revisions that the history no longer has.

use bytes::Bytes;
use quorate_core::kv::{Command, WriteOp};
use quorate_core::wire::client::{Delete, DeleteRange, KeyRange, Op, Put, Watch, Watched};

use super::World;
use super::queue::Event;
use crate::chance::Chance;

/// The id of the client that only deletes.
pub(super) const JANITOR: u64 = 4_000_000;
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

impl World {
    pub(super) fn add_janitor(&mut self) {
        if self.plan.storage.is_none() {
            return;
        }
        let endpoints = (1..=self.plan.machines()).map(|id| format!("n{id}")).collect();
        let chance = Chance::stream(self.plan.seed, "client", JANITOR, 0);
        self.add_client_of(JANITOR, endpoints, chance);
        self.queue.push(self.now + 1, Event::Call { client: JANITOR });
    }

    /// Now and then, a put of a large value that takes the place of a client's next call.
    pub(super) fn large_put(&self, client: u64) -> Option<Op> {
        let storage = self.plan.storage.filter(|_| client <= self.plan.workload.clients)?;
        let mut chance = Chance::stream(self.plan.seed, "large", client, self.now);
        let length = chance.pick(&[256, 257, 400, 900]);
        let value = format!("{:x<length$}", format!("{client}@{};", self.now)).into();
        let return_previous = chance.percent(20);
        let put = Put { key: key(&mut chance), value, lease: 0, return_previous };
        chance.percent(storage.large_percent).then_some(Op::Put(put))
    }

    /// Makes the janitor's next call. While the store is full, it also deletes ordinary keys.
    pub(super) fn tidy(&mut self) {
        let Some(janitor) = self.clients.get(&JANITOR).filter(|it| !it.done && !self.calm) else {
            return;
        };
        let is_busy = !janitor.open.is_empty();
        let mut chance = Chance::stream(self.plan.seed, "janitor", self.now, 0);
        let pause = chance.around(if self.is_full { PAUSE_US / 5 } else { PAUSE_US });
        self.queue.push(self.now + 1 + pause, Event::Call { client: JANITOR });
        if chance.percent(20) {
            self.watch_the_past(&mut chance);
        }
        self.set_prefix_quota();
        let delete = |key| Op::Delete(Delete { key, return_previous: false });
        let clear = |prefix: String| {
            let keys = KeyRange::Prefix(prefix.into());
            Op::DeleteRange(DeleteRange { keys, return_previous: false })
        };
        let op = match (chance.below(10), self.observer.known().oracle.largest_plain_key()) {
            (0..6, Some(key)) if self.is_full => delete(key),
            (6, _) if self.is_full => clear(PREFIX.to_owned()),
            (0..7, _) => delete(key(&mut chance)),
            _ => clear(group(&mut chance)),
        };
        if !is_busy {
            self.submit(JANITOR, op, self.plan.workload.deadline_ms);
        }
    }

    /// Now and then sets, changes or removes the quota of some large values, at any node.
    fn set_prefix_quota(&mut self) {
        let least = self.plan.storage.map_or(0, |storage| storage.prefix_quota_bytes);
        let mut chance = Chance::stream(self.plan.seed, "prefix quota", self.now, 0);
        if least == 0 || chance.percent(70) {
            return;
        }
        let prefix = match chance.below(4) {
            0 => PREFIX.into(),
            1 => key(&mut chance),
            _ => group(&mut chance).into(),
        };
        let op = WriteOp::SetQuota { prefix, bytes: least * chance.below(4) };
        let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op };
        let node = chance.pick(&self.ids());
        self.propose_encoded(node, command.encode(), None, None);
    }

    /// Often turns a new watch into one of keys that seldom change.
    pub(super) fn prefer_quiet_keys(&self, watch: &mut Watch, token: u64) {
        let mut chance = Chance::stream(self.plan.seed, "quiet keys", token, self.now);
        if self.plan.storage.is_none() || chance.percent(30) {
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
