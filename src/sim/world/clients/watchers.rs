//! Clients that watch: the real [`Watcher`] over simulated connections.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::client::{Config, Watcher, WatcherAction};
use quorate_protocol::types::{Moment, NodeId};
use quorate_protocol::wire::client::{ErrorCode, EventKind, Events, Failure, Watch, Watched};

use super::Clients;
use crate::bank;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::world::clients::connections::Noticed;
use crate::world::cluster::Cluster;

/// The base of the watchers' ids, above those of the workload's clients.
pub(crate) const WATCHERS: u64 = 2_000_000;

/// The name of the watchers' random stream. Changing it would change the run of every seed.
const STREAM: &str = "observer";

/// The revision of a store that nothing was written to.
const EMPTY: u64 = 1;

/// A watcher adds watches of old revisions until it has this many.
const MOST_WATCHES: usize = 8;

/// One client that watches.
pub(crate) struct Watching {
    watcher: Watcher,
    chance: Chance,
    watches: BTreeMap<u64, Followed>,
    next_token: u64,
}

/// One watch of a client.
struct Followed {
    watch: Watch,
    /// The revision up to which all events were received; `None` before the watch begins.
    reported: Option<u64>,
    /// If the client's queue is full, the time at which it has room again.
    room_at: Option<u64>,
    /// The connection that it began on.
    begun_on: u64,
}

impl Clients {
    pub(crate) fn add_watchers(&mut self, cluster: &mut Cluster) {
        (0..cluster.plan.workload.watchers).for_each(|_| self.add_watcher(cluster));
    }

    pub(crate) fn add_watcher(&mut self, cluster: &mut Cluster) {
        let number = self.watchers.len() as u64;
        let id = WATCHERS + number;
        let seed = cluster.plan.seed;
        let mut chance = Chance::stream(seed, STREAM, number, 0);
        let config = Config {
            endpoints: (1..=cluster.plan.machines()).map(|id| format!("n{id}")).collect(),
            silence: Duration::from_millis(cluster.plan.workload.silence_ms),
            seed: chance.draw(),
            ..Config::default()
        };
        let watcher = Watcher::new(config, Moment(cluster.now));
        let watching = Watching { watcher, chance, watches: BTreeMap::new(), next_token: 1 };
        self.watchers.insert(id, watching);
        self.add_end(cluster, id, Chance::stream(seed, STREAM, number, 1));
        for _ in 0..=number {
            self.follow(cluster, id, 0);
        }
    }

    /// Makes the first watcher start another watch at an old revision, unless it already has many.
    pub(crate) fn watch_the_past(&mut self, cluster: &mut Cluster, chance: &mut Chance) {
        let leader = cluster.leader().and_then(|id| cluster.machine(id).process.as_ref());
        let Some(oldest) = leader.map(|process| process.state.history().oldest()) else { return };
        let has_room =
            self.watchers.get(&WATCHERS).is_some_and(|it| it.watches.len() < MOST_WATCHES);
        if has_room && !cluster.is_restored {
            self.follow(cluster, WATCHERS, oldest.saturating_sub(chance.around(10)).max(EMPTY + 1));
            self.pump_watcher(cluster, WATCHERS);
        }
    }

    /// Starts another watch at `from_revision`.
    pub(crate) fn follow(&mut self, cluster: &mut Cluster, id: u64, from_revision: u64) {
        let now = cluster.now;
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        let token = watching.next_token;
        watching.next_token += 1;
        let mut watch = watching.wish(from_revision);
        self.prefer_quiet_keys(cluster, &mut watch, token);
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        watching.watcher.follow(Moment(now), token, watch.clone().into());
        let followed =
            Followed { watch: watch.clone(), reported: None, room_at: None, begun_on: 0 };
        watching.watches.insert(token, followed);
        cluster.observer.tell(now, &Fact::Watched { client: id, token, watch: &watch });
    }

    /// Finds the watches that have not begun, or began in an empty store, and registers them with
    /// the new store's invariants. They must receive all events of the new store.
    pub(crate) fn tell_what_fits_any_store(&mut self, cluster: &mut Cluster) {
        for (client, watching) in &self.watchers {
            for (token, Followed { watch, reported, .. }) in &watching.watches {
                if *reported > Some(EMPTY) {
                    continue;
                }
                let client = *client;
                let token = *token;
                cluster.observer.tell(cluster.now, &Fact::Watched { client, token, watch });
                if let Some(revision) = *reported {
                    cluster
                        .observer
                        .tell(cluster.now, &Fact::WatchBegan { client, token, revision });
                }
            }
        }
    }

    pub(crate) fn watcher_noticed(&mut self, cluster: &mut Cluster, id: u64, what: &Noticed<'_>) {
        let at = cluster.now;
        let now = Moment(cluster.now);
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
                cluster.observer.sometimes(Sometimes::WatchResumed);
            }
        }
        self.pump_watcher(cluster, id);
    }

    fn pump_watcher(&mut self, cluster: &mut Cluster, id: u64) {
        while let Some(action) = self.watchers.get_mut(&id).and_then(|it| it.watcher.poll()) {
            match action {
                WatcherAction::Connect { address } => self.connect(cluster, id, &address),
                WatcherAction::Disconnect => self.hang_up(cluster, id),
                WatcherAction::Send(frame) => self.send_up(cluster, id, frame),
                WatcherAction::Began { token, revision } => {
                    self.began(cluster, id, token, revision);
                }
                WatcherAction::Deliver { token, events } => {
                    self.on_watch_events(cluster, id, token, &events);
                }
                WatcherAction::Ended { token, failure } => self.ended(cluster, id, token, &failure),
            }
        }
        let Some(watching) = self.watchers.get(&id) else { return };
        let room = watching.watches.values().filter_map(|followed| followed.room_at);
        let at = room.map(Moment).chain(watching.watcher.wake_at()).min();
        self.wake_by(cluster, id, at);
    }

    fn began(&mut self, cluster: &mut Cluster, id: u64, token: u64, revision: u64) {
        let conn = self.ends.get(&id).and_then(|end| end.conn).unwrap_or(0);
        let followed = self.watchers.get_mut(&id).and_then(|it| it.watches.get_mut(&token));
        let Some(followed) = followed else { return };
        let from = followed.watch.from_revision;
        followed.reported = Some(if from == 0 { revision } else { from - 1 });
        followed.begun_on = conn;
        cluster.observer.tell(cluster.now, &Fact::WatchBegan { client: id, token, revision });
    }

    fn on_watch_events(&mut self, cluster: &mut Cluster, id: u64, token: u64, events: &Events) {
        let now = cluster.now;
        let calm = cluster.calm;
        let conn = self.ends.get(&id).and_then(|end| end.conn).unwrap_or(0);
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        let Some(followed) = watching.watches.get_mut(&token) else { return };
        if !calm && watching.chance.percent(2) {
            watching.watcher.pause(token, events);
            followed.room_at = Some(now + watching.chance.below(1_000_000));
            return;
        }
        followed.reported = Some(events.revision);
        if !events.events.is_empty() && followed.begun_on != conn {
            cluster.observer.sometimes(Sometimes::WatchWentOnElsewhere);
        }
        cluster.observer.tell(now, &Fact::WatchDelivered { client: id, token, events });
    }

    /// Restarts a watch that ended because of compaction. A real program would reread the keys
    /// first.
    fn ended(&mut self, cluster: &mut Cluster, id: u64, token: u64, failure: &Failure) {
        let Some(watching) = self.watchers.get_mut(&id) else { return };
        watching.watches.remove(&token);
        if failure.message.contains("another store") {
            cluster.observer.sometimes(Sometimes::WatchOutlivedItsStore);
        } else if failure.code == ErrorCode::Compacted {
            cluster.observer.sometimes(Sometimes::WatchCompacted);
        }
        cluster.observer.tell(cluster.now, &Fact::WatchEnded { client: id, token, failure });
        self.follow(cluster, id, failure.revision.unwrap_or(0));
    }

    /// Describes a watch that has not received all events, if any. A watch is excused if its node
    /// cannot detect being cut off, for example because it can still receive from the leader.
    pub(crate) fn undelivered(&self, cluster: &Cluster, core: &[NodeId]) -> Option<String> {
        let oracle = &cluster.observer.known().oracle;
        for (id, watching) in &self.watchers {
            let conn = self.ends.get(id).and_then(|end| end.conn);
            let node = conn.and_then(|conn| cluster.conns.get(&conn)).map(|known| known.node);
            let is_blind = |node: &NodeId| !core.contains(node) && cluster.is_kept_up(*node);
            if node.as_ref().is_some_and(is_blind) {
                continue;
            }
            for (token, Followed { watch, reported, .. }) in &watching.watches {
                let Some(reported) = reported else {
                    return Some(format!("watch {token} of client {id} has not begun"));
                };
                if let Some(change) = oracle.to_tell(watch, *reported).next() {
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
