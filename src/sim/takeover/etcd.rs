//! A model of etcd: Raft with whole logs for messages, and a database that follows the log late.

use std::collections::BTreeMap;

use quorate_etcd::file::StoredMember;
use quorate_etcd::file::log::Account;
use quorate_protocol::types::{Index, Position, Term};

use super::{ALL, HOSTS, Set, each, has, is_majority, one_of, some_of, those};
use crate::chance::Chance;

/// A learner that was added, and has no host.
const NEVER_STARTED: Set = 1 << HOSTS;

/// A set of writes, with one bit for each.
pub(super) type Data = u64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Nothing,
    Data,
    Members,
}

/// An entry, and the state after it.
#[derive(Clone, Copy)]
struct Entry {
    term: u64,
    change: Change,
    data: Data,
    voters: Set,
    learners: Set,
}

/// One member's directory.
#[derive(Clone)]
pub(super) struct Files {
    cluster: u64,
    /// Numbers the bootstrap or the restore that the log goes back to. etcd records no such thing.
    pub(super) origin: u64,
    log: Vec<Entry>,
    commit: usize,
    applied: usize,
}

impl Files {
    /// What a bootstrap or a restore writes. As in etcd, the same token and members give the same
    /// id.
    pub(super) fn new(origin: u64, token: u64, voters: Set, data: Data) -> Self {
        let first = Entry { term: 1, change: Change::Members, data, voters, learners: 0 };
        let cluster = ((token << 8) | u64::from(voters)) << 11;
        Self { cluster, origin, log: vec![first], commit: 1, applied: 1 }
    }

    pub(super) fn is_restored(&self) -> bool {
        self.origin > 0 && self.log.len() == 1
    }

    pub(super) fn database(&self) -> Data {
        self.log[self.applied - 1].data
    }

    pub(super) fn logged(&self) -> Data {
        self.log[self.log.len() - 1].data
    }

    fn committed(&self) -> Entry {
        self.log[self.commit - 1]
    }

    /// The voters and the learners that have a host.
    pub(super) fn members(&self) -> Set {
        (self.committed().voters | self.committed().learners) & ALL
    }

    fn position(&self, index: usize) -> Position {
        Position { term: Term(self.log[index - 1].term), index: Index(index as u64) }
    }

    fn last(&self) -> Position {
        self.position(self.log.len())
    }

    /// What `Log::account` reads from such files.
    pub(super) fn account(&self, host: usize) -> Account {
        let change = |index: &usize| self.log[index - 1].change;
        let writes = (self.applied + 1..=self.log.len()).filter(|it| change(it) != Change::Nothing);
        let is_reflected =
            |index: &usize| change(index) == Change::Members && *index <= self.commit;
        let lacking = writes.clone().find(|it| !is_reflected(it));
        let covered = writes.clone().take_while(is_reflected).last();
        let applied = Position { term: Term(0), index: Index(self.applied as u64) };
        let Entry { voters, learners, .. } = self.committed();
        // A restore writes no client URLs, and a member announces its own once etcd has a leader.
        let has_run = |host| host < HOSTS && !self.is_restored();
        let member = |host: usize| StoredMember {
            id: host as u64 + 1,
            name: String::new(),
            peer_urls: Some(vec![host.to_string()]),
            client_urls: Vec::from_iter(has_run(host).then(|| format!("client of {host}"))),
            is_learner: has(learners, host),
        };
        Account {
            cluster: self.cluster,
            member: host as u64 + 1,
            members: (0..=HOSTS).filter(|it| has(voters | learners, *it)).map(member).collect(),
            last: self.last(),
            settled: Index(lacking.map_or(self.commit, |it| self.commit.min(it - 1)) as u64),
            covered: covered.map(|it| self.position(it)).unwrap_or_default(),
            last_write: writes.clone().next_back().map_or(applied, |it| self.position(it)),
            revision: 1 + u64::from(self.database().count_ones()),
            is_restored: self.is_restored(),
            ..Account::default()
        }
    }
}

/// The directories of all hosts, and what etcd's clients know.
#[derive(Default)]
pub(super) struct Etcd {
    pub(super) files: [Option<Files>; HOSTS],
    /// The voters after the last change.
    pub(super) voters: Set,
    /// The acknowledged writes, by [`Files::origin`].
    pub(super) acknowledged: BTreeMap<u64, Data>,
    term: u64,
    writes: u32,
}

impl Etcd {
    pub(super) fn bootstrapped(voters: Set) -> Self {
        let files = std::array::from_fn(|it| has(voters, it).then(|| Files::new(0, 0, voters, 0)));
        Self { files, voters, term: 1, ..Self::default() }
    }

    pub(super) fn of(&self, host: usize) -> &Files {
        self.files[host].as_ref().expect("the host has etcd's files")
    }

    pub(super) fn hosts(&self, is_wanted: impl Fn(&Files) -> bool) -> Set {
        those(|host| self.files[host].as_ref().is_some_and(&is_wanted))
    }

    /// Runs etcd on these hosts, with lost messages, and stops or kills it.
    pub(super) fn run_with_faults(&mut self, chance: &mut Chance, hosts: Set, killed: Set) {
        let Some((leader, hosts)) = self.elect(chance, hosts) else { return };
        let mut entry = self.next(leader, Change::Nothing);
        for _ in 0..chance.between(1, 5) {
            if !self.replicate(leader, some_of(chance, hosts, 75), entry) {
                break;
            }
            entry = self.propose(chance, leader);
        }
        self.stop(leader, hosts, some_of(chance, hosts, 70), killed);
    }

    /// Runs etcd as the manual advises: on all members, with a last write and SIGTERM. Some may lag.
    /// Returns the leader, unless there was no quorum.
    pub(super) fn run_in_order(&mut self, chance: &mut Chance) -> Option<usize> {
        let (leader, all) = self.elect(chance, ALL)?;
        let hosts = all & !some_of(chance, self.of(leader).members(), 20);
        let is_done = (0..3).all(|round| {
            let (to, entry) = match round {
                0 => (all, self.next(leader, Change::Nothing)),
                1 => (hosts, self.propose(chance, leader)),
                _ => (hosts, self.write(self.next(leader, Change::Data))),
            };
            self.replicate(leader, to, entry)
        });
        self.stop(leader, all, hosts, 0);
        is_done.then_some(leader)
    }

    /// Returns a leader, and the hosts that can follow it.
    ///
    /// etcd itself loses writes if members of two origins have one cluster id and both have had
    /// leaders. Nothing in their files shows that, so it is never brought about here.
    fn elect(&mut self, chance: &mut Chance, hosts: Set) -> Option<(usize, Set)> {
        let can_lead = |host: usize| {
            let Some(own) = self.files[host].as_ref().filter(|_| has(hosts, host)) else {
                return false;
            };
            let votes = self.hosts(|it| it.origin == own.origin && it.last() <= own.last());
            let rivals = self.hosts(|it| {
                it.cluster == own.cluster && it.origin != own.origin && !it.is_restored()
            });
            let voters = own.committed().voters;
            has(voters, host) && is_majority(votes & hosts, voters) && rivals == 0
        };
        let leader = one_of(chance, those(can_lead))?;
        self.term += 1;
        let origin = self.of(leader).origin;
        Some((leader, hosts & !self.hosts(|it| it.origin != origin)))
    }

    fn next(&self, leader: usize, change: Change) -> Entry {
        let log = &self.of(leader).log;
        Entry { term: self.term, change, ..log[log.len() - 1] }
    }

    fn write(&mut self, entry: Entry) -> Entry {
        self.writes += 1;
        Entry { data: entry.data | 1_u64.checked_shl(self.writes).unwrap_or(0), ..entry }
    }

    /// A write, or a change of one member.
    fn propose(&mut self, chance: &mut Chance, leader: usize) -> Entry {
        let entry = self.next(leader, Change::Members);
        let Entry { voters, learners, .. } = entry;
        let unused = those(|host| self.files[host].is_none()) & !(voters | learners);
        let kind = chance.below(12);
        let mut draw = |set| one_of(chance, set).map(|host| -> Set { 1 << host });
        let changed = match kind {
            0 | 1 => draw(unused).map(|new| (voters, learners | new)),
            2 | 3 => draw(learners & ALL).map(|it| (voters | it, learners & !it)),
            4 => draw(self.of(leader).members() & !(1 << leader))
                .map(|gone| (voters & !gone, learners & !gone)),
            5 => Some((voters, learners ^ NEVER_STARTED)),
            _ => None,
        };
        match changed {
            Some((voters, learners)) => Entry { voters, learners, ..entry },
            None => self.write(Entry { change: Change::Data, ..entry }),
        }
    }

    /// Appends an entry, and sends the log to the members among `hosts`. Returns whether the entry is
    /// committed, and the leader still votes. As in etcd, a change of members counts from then on.
    fn replicate(&mut self, leader: usize, hosts: Set, entry: Entry) -> bool {
        let mut own = self.of(leader).clone();
        own.log.push(entry);
        let reached = hosts & own.members() | 1 << leader;
        for host in each(reached) {
            let files = self.files[host].get_or_insert_with(|| own.clone());
            files.log.clone_from(&own.log);
            files.commit = files.commit.max(own.commit);
        }
        if !is_majority(reached, own.committed().voters) {
            return false;
        }
        own.commit = own.log.len();
        self.acknowledged.insert(own.origin, entry.data);
        self.voters = entry.voters;
        self.files[leader] = Some(own);
        has(entry.voters, leader)
    }

    /// The hosts in `informed` get a last heartbeat. Those in `killed` do not commit their database.
    fn stop(&mut self, leader: usize, hosts: Set, informed: Set, killed: Set) {
        let commit = self.of(leader).commit;
        for host in each(hosts | 1 << leader) {
            let Some(files) = &mut self.files[host] else { continue };
            if has(informed, host) && files.last().term == Term(self.term) {
                files.commit = files.commit.max(commit.min(files.log.len()));
            }
            if !has(killed, host) {
                files.applied = files.commit;
            }
        }
    }
}
