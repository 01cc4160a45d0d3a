//! Drives the state machine of each host. Every action takes time, so the power can fail between
//! any two, and answers are old when they arrive.

use std::mem;

use quorate_etcd::takeover::{
    Action, Conversion, Input, Prepared, Report, Stage, Start, Takeover, cluster_name, salted,
};
use quorate_protocol::types::{ClusterId, Moment};
use xxhash_rust::xxh3::xxh3_64;

use super::etcd::{Data, Etcd};
use super::{HOSTS, Set, each, has, host_at, those};
use crate::chance::Chance;

/// How long a question to a host behind a partition takes.
const TIMEOUT_MS: u64 = 3_000;

/// A new store.
#[derive(Clone, Debug)]
pub(super) struct Store {
    pub(super) cluster: ClusterId,
    pub(super) data: Data,
    pub(super) voters: Set,
    pub(super) members: Set,
    pub(super) former: Option<ClusterId>,
    name: String,
    /// The members that its node has met.
    met: Set,
}

/// What a process completes next.
enum Work {
    Step(Input),
    Write(Store),
    Record(Box<Prepared>),
    Switch,
}

#[derive(Default)]
enum Process {
    #[default]
    Off,
    TakesOver(Box<Takeover>, Work),
    /// The node is starting, and answers nobody.
    Loads,
    Runs,
}

#[derive(Default)]
pub(super) struct Host {
    process: Process,
    due_ms: u64,
    incoming: Option<Store>,
    record: Option<Prepared>,
    /// The store that it has switched to. etcd's files are kept, but etcd cannot start.
    pub(super) store: Option<Store>,
    /// Its last reason to wait or to refuse.
    pub(super) reason: Option<Action>,
}

pub(super) struct World {
    pub(super) chance: Chance,
    pub(super) etcd: Etcd,
    pub(super) hosts: [Host; HOSTS],
    /// These hosts reach only each other.
    pub(super) cut_off: Set,
    pub(super) now_ms: u64,
}

impl Host {
    pub(super) fn cut_power(&mut self) {
        self.process = Process::Off;
    }

    pub(super) fn remove_incoming(&mut self) {
        self.incoming = None;
        self.record = None;
    }
}

impl World {
    /// Starts Quorate, unless it runs or the host has no files.
    pub(super) fn start(&mut self, at: usize, is_forced: bool) {
        let host = &mut self.hosts[at];
        let (Process::Off, Some(files)) = (&host.process, &self.etcd.files[at]) else { return };
        host.due_ms = self.now_ms + self.chance.below(300);
        if host.store.is_some() {
            host.process = Process::Loads;
            return;
        }
        let hash = files.database();
        let salt = if files.is_restored() { self.chance.draw() } else { 0 };
        let start = Start {
            own: Report {
                account: files.account(at),
                keys_hash: hash,
                hash,
                history_bytes: 0,
                salt,
            },
            prepared: host.record.clone(),
            is_forced,
            address: at.to_string(),
            listed: Vec::new(),
            address_of: |urls| urls.first().cloned(),
        };
        match Takeover::new(start) {
            Ok(it) => host.process = Process::TakesOver(it.into(), Work::Step(Input::Ready)),
            Err(why) => host.reason = Some(Action::Refuse(why)),
        }
    }

    /// Completes the earliest piece of work, and returns true. If none is due by `end_ms`, it only
    /// lets the time pass.
    pub(super) fn advance(&mut self, end_ms: u64) -> bool {
        let busy = those(|at| !matches!(self.hosts[at].process, Process::Off | Process::Runs));
        let next = each(busy).min_by_key(|at| self.hosts[*at].due_ms);
        let Some(at) = next.filter(|at| self.hosts[*at].due_ms <= end_ms) else {
            self.now_ms = end_ms;
            return false;
        };
        self.now_ms = self.hosts[at].due_ms;
        let (process, ms) = match mem::take(&mut self.hosts[at].process) {
            Process::TakesOver(takeover, work) => self.complete(at, takeover, work),
            Process::Off | Process::Loads | Process::Runs => (Process::Runs, 0),
        };
        self.hosts[at].process = process;
        self.hosts[at].due_ms = self.now_ms + ms;
        self.meet();
        true
    }

    /// Returns what the process does next, and how long that takes.
    fn complete(&mut self, at: usize, mut takeover: Box<Takeover>, work: Work) -> (Process, u64) {
        let host = &mut self.hosts[at];
        let input = match work {
            Work::Step(input) => input,
            Work::Write(store) => Input::Written(host.incoming.insert(store).cluster),
            Work::Record(prepared) => {
                host.record = Some(*prepared);
                Input::Ready
            }
            Work::Switch => {
                assert!(host.record.take().is_some(), "host {at} switches without a record");
                host.store = host.incoming.take();
                return (Process::Loads, self.chance.below(1_500));
            }
        };
        let (work, ms) = match takeover.step(Moment(self.now_ms * 1_000), input) {
            Action::Ask(addresses) => self.ask(at, addresses),
            Action::Prepare(conversion) => self.prepare(at, &conversion),
            Action::Record(prepared) => (Work::Record(prepared), self.chance.below(200)),
            Action::Switch { .. } => (Work::Switch, self.chance.below(200)),
            // A driver pauses for less. Longer pauses give older answers, in fewer rounds.
            wait @ Action::Wait(_) => {
                host.reason = Some(wait);
                (Work::Step(Input::Ready), self.chance.between(500, 1_500))
            }
            refusal @ Action::Refuse(_) => {
                host.reason = Some(refusal);
                return (Process::Off, 0);
            }
        };
        (Process::TakesOver(takeover, work), ms)
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        has(self.cut_off, from) == has(self.cut_off, to)
    }

    fn ask(&mut self, at: usize, addresses: Vec<String>) -> (Work, u64) {
        let is_late = addresses.iter().any(|it| !self.reaches(at, host_at(it)));
        let answer = |address: String| {
            let to = host_at(&address);
            let stage = self.reaches(at, to).then(|| self.stage(to)).flatten();
            (address, stage.unwrap_or(Stage::Silent(String::new())))
        };
        let input =
            Input::Answered { stages: addresses.into_iter().map(answer).collect(), caller: None };
        (Work::Step(input), if is_late { TIMEOUT_MS } else { self.chance.below(100) })
    }

    fn stage(&self, at: usize) -> Option<Stage> {
        match &self.hosts.get(at)?.process {
            Process::Off | Process::Loads => None,
            Process::TakesOver(takeover, _) => Some(takeover.stage()),
            Process::Runs => {
                let Store { name, cluster, former, members, met, .. } = self.running(at)?.clone();
                let awaited = each(members & !met).map(|it| it.to_string()).collect();
                Some(Stage::Running { name, cluster, former, awaited })
            }
        }
    }

    fn running(&self, at: usize) -> Option<&Store> {
        self.hosts[at].store.as_ref().filter(|_| matches!(self.hosts[at].process, Process::Runs))
    }

    /// The nodes of one cluster connect to each other.
    fn meet(&mut self) {
        for at in 0..HOSTS {
            let Some(own) = self.running(at).map(|it| it.cluster) else { continue };
            let is_fellow = |it| self.running(it).is_some_and(|it| it.cluster == own);
            let met = those(|it| is_fellow(it) && self.reaches(at, it));
            self.hosts[at].store.iter_mut().for_each(|store| store.met |= met);
        }
    }

    fn prepare(&mut self, at: usize, conversion: &Conversion) -> (Work, u64) {
        let Conversion { source, holder, members, salt, former, .. } = conversion;
        let from = holder.as_deref().map_or(at, host_at);
        let answers = matches!(self.hosts[from].process, Process::TakesOver(..));
        let data = self.etcd.of(from).database();
        if from != at && !(answers && self.reaches(at, from)) || data != source.hash {
            return (Work::Step(Input::NotCopied(String::new())), self.chance.below(100));
        }
        let peers = |only_voters: bool| -> Set {
            let all = members.members.iter().filter(|it| !only_voters || members.votes(it.id));
            all.fold(0, |set, it| set | 1 << host_at(&it.peer))
        };
        let name = cluster_name(&source.account);
        let each = members.members.iter().map(|it| format!(" {} {}", it.peer, it.client));
        let hash = xxh3_64(format!("{name} {data}{}", each.collect::<String>()).as_bytes());
        let store = Store {
            cluster: salted(ClusterId(hash >> 11), *salt),
            data,
            voters: peers(true),
            members: peers(false),
            former: *former,
            name,
            met: 0,
        };
        self.hosts[at].remove_incoming();
        (Work::Write(store), self.chance.below(1_000))
    }
}
