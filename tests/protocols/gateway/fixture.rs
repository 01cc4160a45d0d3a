//! A cluster with a follower that can be made to lag, and the scenes that try rows of the table.

use quorate_harness::json::{Gateway, b64};
use quorate_harness::proxy::{self, Rules};
use quorate_harness::{Cluster, Setup, wait_until};
use serde_json::json;

use crate::etcd::steady;
use crate::protocols::gateway::client::{
    Answer, Own, Protocol, Request, Target, call, protocol, runtime,
};
use crate::protocols::gateway::columns::{At, Column};
use crate::quorate;

/// The length of every cell's key, and the limit for keys.
const KEY_BYTES: usize = 16;
pub(crate) const VALUE_BYTES: usize = 1_000;

pub(crate) struct Stage {
    pub(crate) cluster: Cluster,
    pub(crate) leader: u64,
    pub(crate) follower: u64,
    /// The token that prepares and checks the scenes.
    pub(crate) admin: Option<String>,
    /// The cells that were wrong so far.
    pub(crate) wrong: Vec<String>,
    last_cell: u64,
}

/// Rows of the table that are tried at the same time.
pub(crate) struct Scene {
    title: &'static str,
    cells: Vec<Cell>,
}

struct Cell {
    column: Column,
    request: Request,
    own: Own,
    token: Option<String>,
    client: Box<dyn Protocol>,
}

/// A cluster that is not started yet.
pub(crate) fn prepare(election_timeout_ms: u64) -> Cluster {
    let config = format!(
        "[raft]\nheartbeat_ms = 50\nelection_timeout_ms = {election_timeout_ms}\nstep_aside = false\n\
         [limits]\nkey_bytes = {KEY_BYTES}\nvalue_bytes = {VALUE_BYTES}\n"
    );
    Setup::new(quorate(), 3).more(&config).proxies(1).prepare()
}

pub(crate) fn holding(kind: &str) -> Rules {
    Rules { hold: [kind.to_owned()].into(), ..Rules::default() }
}

impl Stage {
    /// Three nodes whose leader stays in place on a busy machine.
    pub(crate) fn start() -> Self {
        Self::with_election_timeout(5_000)
    }

    pub(crate) fn with_election_timeout(ms: u64) -> Self {
        let mut cluster = prepare(ms);
        steady::start_nodes(&mut cluster);
        Self::of(cluster)
    }

    /// Waits for the leader of a cluster in which at least nodes 1 and 2 run.
    pub(crate) fn of(cluster: Cluster) -> Self {
        let leader = runtime().block_on(cluster.leader());
        let follower = if leader == 1 { 2 } else { 1 };
        let wrong = Vec::new();
        Self { cluster, leader, follower, admin: None, wrong, last_cell: 0 }
    }

    pub(crate) fn admin_at(&self, node: u64) -> Gateway {
        let node = Gateway::at(&self.cluster.addresses[&node]);
        self.admin.iter().fold(node, |node, it| node.with("Authorization", &format!("Bearer {it}")))
    }

    pub(crate) fn at_leader(&self) -> Gateway {
        self.admin_at(self.leader)
    }

    /// A scene with these requests in every column.
    pub(crate) fn scene(&mut self, title: &'static str, requests: &[Request]) -> Scene {
        self.scene_unless(title, requests, |_| None)
    }

    /// Like [`Self::scene`]. `obstacle` says why a column cannot be tried. Each cell gets its own
    /// key with the value "old", on its own lease if its request needs one.
    pub(crate) fn scene_unless(
        &mut self,
        title: &'static str,
        requests: &[Request],
        obstacle: impl Fn(Column) -> Option<&'static str>,
    ) -> Scene {
        let mut cells = Vec::new();
        for (&request, column) in requests.iter().flat_map(|it| Column::all().map(move |c| (it, c)))
        {
            self.last_cell += 1;
            let key = format!("app/{:0digits$}", self.last_cell, digits = KEY_BYTES - 4);
            let has_lease = matches!(request, Request::RenewLease | Request::RevokeLease);
            let own = Own { key, lease: if has_lease { self.last_cell } else { 0 } };
            let client = protocol(column.way, own.clone());
            let cell = Cell { column, request, own, token: None, client };
            match obstacle(column).or(cell.client.lacks(request)) {
                Some(reason) => println!("{title}: {cell}: cannot be expressed: {reason}"),
                None => cells.push(cell),
            }
        }
        in_parallel(&mut cells, &self.at_leader(), |cell, admin| {
            if cell.own.lease != 0 {
                admin.ok("/lease/grant", &json!({"ID": cell.own.lease, "TTL": 600}));
            }
            cell.put(admin, "old");
        });
        Scene { title, cells }
    }

    fn applied(&self, node: u64) -> u64 {
        self.admin_at(node).get("/v1/status").1["applied_index"].as_u64().unwrap_or(0)
    }

    fn link(&self) -> proxy::Way {
        proxy::Way::nodes(self.leader, self.follower)
    }

    /// Lets the follower catch up and the clients connect. After that, the follower gets no entries.
    pub(crate) fn lag(&self, scene: &mut Scene) {
        let catch_up = || {
            let goal = self.applied(self.leader);
            wait_until("a follower that has caught up", || self.applied(self.follower) >= goal);
        };
        catch_up();
        in_parallel(&mut scene.cells, &self.targets(), |cell, targets| {
            let to = targets.of(cell);
            // A client whose token is not created yet cannot connect.
            if cell.token.is_some() || !targets.needs_token {
                cell.client.connect(&to, cell.request);
            }
            if cell.request == Request::NextEvent {
                let (answer, _) = cell.call(targets, Request::Watch);
                assert_eq!(answer, Answer::Done, "{cell}");
            }
        });
        catch_up();
        self.cluster.net().set(self.link(), holding("AppendEntries"));
    }

    /// Sets every key to "new", and makes sure that the follower does not know.
    pub(crate) fn outdate(&self, scene: &mut Scene) {
        // Compare revisions, not applied indexes: the leader may log its clock at any time.
        let revision = |node| self.admin_at(node).get("/v1/status").1["revision"].as_u64();
        let before = revision(self.leader).expect("the leader's revision");
        in_parallel(&mut scene.cells, &self.at_leader(), |cell, admin| cell.put(admin, "new"));
        let known = revision(self.follower).expect("the follower's revision");
        assert!(known <= before, "the follower must lag");
    }

    /// Sends the requests, lets the follower catch up, and checks the answers and their effects.
    pub(crate) fn play(&mut self, mut scene: Scene, wanted: impl Fn(Column, Request) -> Answer) {
        let before = self.versions(&scene);
        let answers = std::thread::scope(|scope| {
            scope.spawn(|| {
                // Give the follower time to answer any request that it would answer without
                // catching up.
                let beats = || self.cluster.net().counts(self.link().back()).of("HeartbeatReply");
                let goal = beats() + 5;
                wait_until("five more heartbeats", || beats() >= goal);
                self.cluster.net().heal();
            });
            self.send(&mut scene)
        });
        let after = self.versions(&scene);
        for (number, (cell, (answer, is_redirected))) in scene.cells.iter().zip(answers).enumerate()
        {
            let wanted = wanted(cell.column, cell.request);
            let version =
                if wanted == Answer::Done { cell.effect(before[number]) } else { before[number] };
            let answer = match answer {
                answer if answer != wanted => answer,
                _ if after[number] != version => {
                    Answer::Other(format!("version {} instead of {version}", after[number]))
                }
                Answer::Done
                    if cell.is_put() && is_redirected != cell.column.redirects_writes() =>
                {
                    Answer::Other(format!("redirected: {is_redirected}"))
                }
                answer => answer,
            };
            self.wrong.extend(judge(scene.title, cell, &answer, &wanted));
        }
    }

    /// Like [`Self::play`], for reads that must be answered while the links stay as they are.
    pub(crate) fn play_at_once(
        &mut self,
        mut scene: Scene,
        wanted: impl Fn(Column, Request) -> Answer,
    ) {
        let answers = self.send(&mut scene);
        for (cell, (answer, _)) in scene.cells.iter().zip(answers) {
            self.wrong.extend(judge(
                scene.title,
                cell,
                &answer,
                &wanted(cell.column, cell.request),
            ));
        }
        self.cluster.net().heal();
    }

    fn send(&self, scene: &mut Scene) -> Vec<(Answer, bool)> {
        in_parallel(&mut scene.cells, &self.targets(), |cell, targets| {
            cell.call(targets, cell.request)
        })
    }

    /// The version of each cell's key at the leader; 0 if it does not exist.
    fn versions(&self, scene: &Scene) -> Vec<u64> {
        let first = b64(&scene.cells[0].own.key);
        let request = json!({"key": first, "range_end": b64("app0"), "keys_only": true});
        let range = self.at_leader().ok("/kv/range", &request);
        let version = |cell: &Cell| {
            let key = b64(&cell.own.key);
            let entry = range["kvs"].as_array()?.iter().find(|entry| entry["key"] == key)?;
            entry["version"].as_str()?.parse().ok()
        };
        scene.cells.iter().map(|cell| version(cell).unwrap_or(0)).collect()
    }

    fn targets(&self) -> Targets {
        let [leader, follower] =
            [self.leader, self.follower].map(|id| self.cluster.addresses[&id].clone());
        Targets { leader, follower, needs_token: self.admin.is_some() }
    }
}

struct Targets {
    leader: String,
    follower: String,
    needs_token: bool,
}

impl Targets {
    fn of(&self, cell: &Cell) -> Target {
        let address = match cell.column.at {
            At::Leader => self.leader.clone(),
            At::Follower | At::AskedFollower => self.follower.clone(),
        };
        Target { address, at: cell.column.at, token: cell.token.clone() }
    }
}

impl Scene {
    /// Makes all clients present this token.
    pub(crate) fn show(&mut self, token: &str) {
        self.cells.iter_mut().for_each(|cell| cell.token = Some(token.to_owned()));
    }
}

impl Cell {
    fn put(&self, admin: &Gateway, value: &str) {
        let Own { key, lease } = &self.own;
        admin.ok("/kv/put", &json!({"key": b64(key), "value": b64(value), "lease": lease}));
    }

    fn call(&mut self, targets: &Targets, request: Request) -> (Answer, bool) {
        let to = targets.of(self);
        call(&mut *self.client, &to, &targets.leader, request)
    }

    fn is_put(&self) -> bool {
        matches!(self.request, Request::Put(_) | Request::PutInTransaction(_))
    }

    /// The key's version after the request was executed once.
    fn effect(&self, version: u64) -> u64 {
        match self.request {
            Request::Delete
            | Request::DeleteRange
            | Request::DeleteInTransaction
            | Request::RevokeLease => 0,
            _ => version + u64::from(self.is_put()),
        }
    }
}

impl std::fmt::Display for Cell {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{:?} by {:?} at {:?}", self.request, self.column.way, self.column.at)
    }
}

/// Prints a cell, and returns its line if it is wrong.
fn judge(title: &str, cell: &Cell, answer: &Answer, wanted: &Answer) -> Option<String> {
    println!("{title}: {cell}: {answer:?}");
    (answer != wanted).then(|| format!("{title}: {cell}: {answer:?} instead of {wanted:?}"))
}

/// Gives each cell a thread.
fn in_parallel<S: Sync, T: Send>(
    cells: &mut [Cell],
    shared: &S,
    work: impl Fn(&mut Cell, &S) -> T + Sync,
) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            cells.iter_mut().map(|cell| scope.spawn(|| work(cell, shared))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}
