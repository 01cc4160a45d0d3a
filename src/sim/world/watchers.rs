//! Clients that watch: the real [`Watcher`] over simulated connections.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::client::{Config, Watcher, WatcherAction};
use quorate_core::types::{Moment, NodeId};
use quorate_core::wire::client::{ErrorCode, EventKind, Events, Failure, Watch, Watched};

use super::World;
use super::ends::Noticed;
use crate::bank;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;

/// The base of the watchers' ids, above those of the workload's clients.
const WATCHERS: u64 = 2_000_000;

/// The name of the watchers' random stream. Changing it would change the run of every seed.
const STREAM: &str = "observer";

/// The revision of a store that nothing was written to.
const EMPTY: u64 = 1;

/// A watcher adds watches of old revisions until it has this many.
const MOST_WATCHES: usize = 8;

/// One client that watches.
pub(super) struct Watching {
    watcher: Watcher,
    chance: Chance,
    watches: BTreeMap<u64, Followed>,
    next_token: u64,
}

/// One watch of a client.
struct Followed {
    watch: Watch,
    /// The revision up to which all events were received; `None` before the watch begins.
    told: Option<u64>,
    /// If the client's queue is full, the time at which it has room again.
    room_at: Option<u64>,
    /// The connection that it began on.
    begun_on: u64,
}

impl World {
    pub(super) fn add_watchers(&mut self) {
        (0..self.plan.workload.watchers).for_each(|_| self.add_watcher());
    }

    pub(super) fn add_watcher(&mut self) {
        let number = self.watchers.len() as u64;
        let id = WATCHERS + number;
        let seed = self.plan.seed;
        let mut chance = Chance::stream(seed, STREAM, number, 0);
        let config = Config {
            endpoints: (1..=self.plan.machines()).map(|id| format!("n{id}")).collect(),
            silence: Duration::from_millis(self.plan.workload.silence_ms),
            seed: chance.draw(),
            ..Config::default()
        };
        let watcher = Watcher::new(config, Moment(self.now));
        let watching = Watching { watcher, chance, watches: BTreeMap::new(), next_token: 1 };
        self.watchers.insert(id, watching);
        self.add_end(id, Chance::stream(seed, STREAM, number, 1));
        for _ in 0..=number {
            self.follow(id, 0);
        }
    }

    /// Has the first watcher start another watch at an old revision, unless it has many.
    pub(super) fn watch_the_past(&mut self, chance: &mut Chance) {
        let leader = self.leader().and_then(|id| self.machine(id).process.as_ref());
        let Some(oldest) = leader.map(|process| process.state.history().oldest()) else { return };
        let has_room =
            self.watchers.get(&WATCHERS).is_some_and(|it| it.watches.len() < MOST_WATCHES);
        if has_room && !self.is_restored {
            self.follow(WATCHERS, oldest.saturating_sub(chance.around(10)).max(EMPTY + 1));
            self.pump_watcher(WATCHERS);
        }
    }

    /// Starts another watch at `from_revision`.
    fn follow(&mut self, id: u64, from_revision: u64) {
        let now = self.now;
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        let token = watching.next_token;
        watching.next_token += 1;
        let mut watch = watching.wish(from_revision);
        self.prefer_quiet_keys(&mut watch, token);
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        watching.watcher.follow(Moment(now), token, watch.clone().into());
        let followed = Followed { watch: watch.clone(), told: None, room_at: None, begun_on: 0 };
        watching.watches.insert(token, followed);
        self.observer.tell(now, &Fact::Watched { client: id, token, watch: &watch });
    }

    /// Registers with the new store's invariants the watches that have not begun, or began in an
    /// empty store. They must receive all events of the new store.
    pub(super) fn tell_what_fits_any_store(&mut self) {
        for (client, watching) in &self.watchers {
            for (token, Followed { watch, told, .. }) in &watching.watches {
                if *told > Some(EMPTY) {
                    continue;
                }
                let client = *client;
                let token = *token;
                self.observer.tell(self.now, &Fact::Watched { client, token, watch });
                if let Some(revision) = *told {
                    self.observer.tell(self.now, &Fact::WatchBegan { client, token, revision });
                }
            }
        }
    }

    pub(super) fn watcher_noticed(&mut self, id: u64, what: &Noticed<'_>) {
        let at = self.now;
        let now = Moment(self.now);
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        match what {
            Noticed::Connected => watching.watcher.connected(now),
            Noticed::Frame(frame) => watching.watcher.frame(now, frame),
            Noticed::Lost => watching.watcher.disconnected(now),
            Noticed::Time => watching.watcher.tick(now),
        }
        for (token, followed) in &mut watching.watches {
            if followed.room_at.take_if(|room_at| *room_at <= at).is_some() {
                watching.watcher.resume(*token);
                self.observer.sometimes(Sometimes::WatchResumed);
            }
        }
        self.pump_watcher(id);
    }

    fn pump_watcher(&mut self, id: u64) {
        while let Some(action) = self.watchers.get_mut(&id).and_then(|it| it.watcher.poll()) {
            match action {
                WatcherAction::Connect { address } => self.connect(id, &address),
                WatcherAction::Disconnect => self.hang_up(id),
                WatcherAction::Send(frame) => self.send_up(id, frame),
                WatcherAction::Began { token, revision } => self.began(id, token, revision),
                WatcherAction::Told { token, events } => self.on_watch_events(id, token, &events),
                WatcherAction::Ended { token, failure } => self.ended(id, token, &failure),
            }
        }
        let Some(watching) = self.watchers.get(&id) else { return };
        let room = watching.watches.values().filter_map(|followed| followed.room_at);
        let at = room.map(Moment).chain(watching.watcher.wake_at()).min();
        self.wake_by(id, at);
    }

    fn began(&mut self, id: u64, token: u64, revision: u64) {
        let conn = self.ends.get(&id).and_then(|end| end.conn).unwrap_or(0);
        let followed = self.watchers.get_mut(&id).and_then(|it| it.watches.get_mut(&token));
        let Some(followed) = followed else { return };
        let from = followed.watch.from_revision;
        followed.told = Some(if from == 0 { revision } else { from - 1 });
        followed.begun_on = conn;
        self.observer.tell(self.now, &Fact::WatchBegan { client: id, token, revision });
    }

    fn on_watch_events(&mut self, id: u64, token: u64, events: &Events) {
        let now = self.now;
        let calm = self.calm;
        let conn = self.ends.get(&id).and_then(|end| end.conn).unwrap_or(0);
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        let Some(followed) = watching.watches.get_mut(&token) else { return };
        if !calm && watching.chance.percent(2) {
            watching.watcher.pause(token, events);
            followed.room_at = Some(now + watching.chance.below(1_000_000));
            return;
        }
        followed.told = Some(events.revision);
        if !events.events.is_empty() && followed.begun_on != conn {
            self.observer.sometimes(Sometimes::WatchWentOnElsewhere);
        }
        self.observer.tell(now, &Fact::WatchDelivered { client: id, token, events });
    }

    /// Restarts a watch that ended because of compaction. A real program would reread the keys
    /// first.
    fn ended(&mut self, id: u64, token: u64, failure: &Failure) {
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        watching.watches.remove(&token);
        if failure.message.contains("another store") {
            self.observer.sometimes(Sometimes::WatchOutlivedItsStore);
        } else if failure.code == ErrorCode::Compacted {
            self.observer.sometimes(Sometimes::WatchCompacted);
        }
        self.observer.tell(self.now, &Fact::WatchEnded { client: id, token, failure });
        self.follow(id, failure.revision.unwrap_or(0));
    }

    /// Describes a watch that has not received all events, if any. A watch is excused if its node
    /// cannot detect being cut off, for example because it can still receive from the leader.
    pub(super) fn untold(&self, core: &[NodeId]) -> Option<String> {
        let oracle = &self.observer.known().oracle;
        for (id, watching) in &self.watchers {
            let conn = self.ends.get(id).and_then(|end| end.conn);
            let node = conn.and_then(|conn| self.conns.get(&conn)).map(|known| known.node);
            let is_blind = |node: &NodeId| !core.contains(node) && self.is_kept_up(*node);
            if node.as_ref().is_some_and(is_blind) {
                continue;
            }
            for (token, Followed { watch, told, .. }) in &watching.watches {
                let Some(told) = told else {
                    return Some(format!("watch {token} of client {id} has not begun"));
                };
                if let Some(change) = oracle.to_tell(watch, *told).next() {
                    let at = change.revision;
                    return Some(format!("watch {token} of client {id} did not get revision {at}"));
                }
            }
        }
        None
    }
}

impl Watching {
    fn wish(&mut self, from_revision: u64) -> Watch {
        let chance = &mut self.chance;
        let bank = Bytes::from_static(bank::PREFIX);
        let keys = match chance.below(4) {
            0 => Watched::Prefix(Bytes::new()),
            1 => Watched::Prefix(bank),
            2 => Watched::Range { start: bank, end: Bytes::new() },
            _ => Watched::Key(Bytes::from_static(bank::NAME)),
        };
        let filters = match chance.below(4) {
            0 => vec![EventKind::Put],
            1 => vec![EventKind::Delete],
            _ => vec![],
        };
        let return_previous = chance.percent(50);
        let progress_ms = chance.pick(&[0, 100, 1_000]);
        Watch { keys, from_revision, filters, return_previous, progress_ms }
    }
}
