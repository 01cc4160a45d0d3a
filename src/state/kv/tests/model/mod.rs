//! The state machine against a model that is too simple to be wrong: a map of values, and per
//! session every reply ever given, none forgotten.

mod limits;

use std::collections::BTreeMap;

use proptest::prelude::*;
use quorate_protocol::wire::client::{
    Compare, Failure, KeyRange, Lease, Relation, Resolved, Target,
};

use super::hash::any_log;
use super::*;
use crate::kv::{Scan, Step, Transaction};
use limits::any_limited_log;

#[derive(Default)]
struct Model {
    index: u64,
    revision: u64,
    clock_ms: u64,
    data: BTreeMap<Bytes, KeyValue>,
    sessions: BTreeMap<u64, ModelSession>,
    /// Each lease's time to live and deadline, by number. The next clock advance sets a missing
    /// deadline.
    leases: BTreeMap<u64, (u64, Option<u64>)>,
    /// Whether the shared history is enabled.
    keeps_history: bool,
    /// The quota of each prefix, and the size at which its reserve begins.
    quotas: BTreeMap<Bytes, (u64, u64)>,
    /// The limit on all replies; 0 for none.
    reply_limit: u64,
}

#[derive(Default)]
struct ModelSession {
    ttl_ms: u64,
    window: usize,
    deadline_ms: u64,
    acked: u64,
    /// Replies by request id. `None` marks an id that `resolve` has blocked.
    executed: BTreeMap<u64, Option<Result<Success, ErrorCode>>>,
    /// The write that was executed under each id.
    asked: BTreeMap<u64, WriteOp>,
}

impl ModelSession {
    /// The largest id whose reply is forgotten. The newest `window` replies above `acked` are
    /// cached.
    fn mark(&self) -> u64 {
        let kept = self.executed.range(self.acked + 1..).rev();
        kept.map(|(id, _)| *id).nth(self.window).unwrap_or(0).max(self.acked)
    }
}

impl Model {
    fn new() -> Self {
        Self { revision: 1, ..Self::default() }
    }

    fn apply(&mut self, command: &Command) -> Result<Success, ErrorCode> {
        self.index += 1;
        match command.clone() {
            Command::OpenSession { ttl_ms, window, max_sessions, number } => {
                let id = if number == 0 { self.index } else { number };
                if self.sessions.len() as u64 >= max_sessions || self.sessions.contains_key(&id) {
                    return Err(ErrorCode::Overloaded);
                }
                let window = usize::try_from(window.max(1)).unwrap();
                let deadline_ms = self.clock_ms + ttl_ms;
                let session = ModelSession { ttl_ms, window, deadline_ms, ..Default::default() };
                self.sessions.insert(id, session);
            }
            Command::KeepAlive { session } => self.touch(session)?,
            Command::CloseSession { session } => drop(self.sessions.remove(&session)),
            Command::NameStore { .. } => {}
            Command::Retain(_) | Command::Time { .. } => {}
            Command::KeepHistory { bytes, .. } => self.keeps_history = bytes > 0,
            Command::Clock { advance_ms, renewed } => {
                for lease in renewed {
                    self.leases.entry(lease).and_modify(|(_, deadline_ms)| *deadline_ms = None);
                }
                self.clock_ms += advance_ms;
                self.sessions.retain(|_, session| session.deadline_ms > self.clock_ms);
                self.end_leases();
            }
            Command::Resolve { session, id } => {
                let resolved = self.resolve(session, id);
                return Ok(Success::Resolved(Box::new(resolved)));
            }
            Command::Due { .. } => unreachable!("`queues.rs` has those"),
            Command::By { .. } => unreachable!("`access.rs` has those"),
            Command::LimitReplies { bytes } => self.reply_limit = bytes,
            Command::Write { session: 0, op, .. } => return self.execute_within_quotas(op),
            Command::Write { session, id, acked, op, .. } => {
                return self.once(session, id, acked, op);
            }
        }
        Ok(Success::Empty)
    }

    /// Turns about half of the writes that reuse an id into exact repeats, which random input
    /// rarely produces.
    fn repeated(&self, mut command: Command) -> Command {
        if let Command::Write { session, id, op, .. } = &mut command
            && self.index.is_multiple_of(2)
            && let Some(first) = self.sessions.get(session).and_then(|it| it.asked.get(id))
        {
            op.clone_from(first);
        }
        command
    }

    fn touch(&mut self, session: u64) -> Result<(), ErrorCode> {
        let session = self.sessions.get_mut(&session).ok_or(ErrorCode::SessionExpired)?;
        session.deadline_ms = self.clock_ms + session.ttl_ms;
        Ok(())
    }

    fn once(
        &mut self,
        id: u64,
        request: u64,
        acked: u64,
        op: WriteOp,
    ) -> Result<Success, ErrorCode> {
        self.touch(id)?;
        if request == 0 {
            return Err(ErrorCode::BadRequest);
        }
        if request <= self.sessions[&id].mark() {
            return Err(ErrorCode::StaleRequest);
        }
        let result = match self.sessions[&id].executed.get(&request).cloned() {
            Some(known) => known.ok_or(ErrorCode::BadRequest)?,
            None => self.execute_within_quotas(op.clone()),
        };
        let session = self.sessions.get_mut(&id).unwrap();
        let is_same = session.asked.get(&request).is_none_or(|first| *first == op);
        session.asked.entry(request).or_insert(op);
        session.executed.insert(request, Some(result.clone()));
        // The mark never falls, even if ids arrive out of order.
        session.acked = session.mark().max(acked.min(request - 1));
        if is_same { result } else { Err(ErrorCode::BadRequest) }
    }

    /// Resolves a write. Failures have a code but no message.
    fn resolve(&mut self, id: u64, request: u64) -> Resolved {
        if self.touch(id).is_err() || request <= self.sessions[&id].mark() {
            return Resolved::Forgotten;
        }
        let session = self.sessions.get_mut(&id).unwrap();
        let found = session.executed.entry(request).or_default().clone();
        session.acked = session.mark();
        let told = |result: Result<_, ErrorCode>| result.map_err(|code| Failure::new(code, ""));
        found.map_or(Resolved::NotExecuted, |result| Resolved::Executed(told(result)))
    }

    /// Expires leases in the order of their deadlines.
    fn end_leases(&mut self) {
        let now = self.clock_ms;
        for (ttl_ms, deadline_ms) in self.leases.values_mut() {
            deadline_ms.get_or_insert(now + *ttl_ms);
        }
        let over = self.leases.iter().map(|(number, (_, deadline_ms))| (*deadline_ms, *number));
        let mut over: Vec<_> = over.filter(|(deadline_ms, _)| *deadline_ms <= Some(now)).collect();
        over.sort_unstable();
        over.into_iter().for_each(|(_, number)| drop(self.end_lease(number)));
    }

    fn end_lease(&mut self, number: u64) -> Result<Success, ErrorCode> {
        self.leases.remove(&number).ok_or(ErrorCode::NotFound)?;
        let before = self.data.len();
        self.data.retain(|_, entry| entry.lease != number);
        let deleted = (before - self.data.len()) as u64;
        self.revision += deleted.min(1);
        let revision = self.revision;
        let index = self.index;
        Ok(Success::Delete { revision, index, deleted, previous: None })
    }

    fn execute(&mut self, op: WriteOp) -> Result<Success, ErrorCode> {
        let index = self.index;
        match op {
            WriteOp::Put { key, value, return_previous, lease } => {
                if lease != 0 && !self.leases.contains_key(&lease) {
                    return Err(ErrorCode::NotFound);
                }
                let before = self.data.get(&key).cloned();
                self.set(&key, value, Some(lease));
                let previous = return_previous.then_some(before);
                Ok(Success::Put { revision: self.revision, index, previous })
            }
            WriteOp::Append { key, value } => {
                let head = self.data.get(&key).map(|entry| entry.value.to_vec());
                let value = [head.unwrap_or_default(), value.to_vec()].concat();
                let length = value.len() as u64;
                if length > VALUE_BYTES {
                    return Err(ErrorCode::TooLarge);
                }
                self.set(&key, value.into(), None);
                Ok(Success::Append { revision: self.revision, index, length })
            }
            WriteOp::Delete { key, return_previous } => {
                let before = self.unset(&key);
                let deleted = u64::from(before.is_some());
                let previous = return_previous.then_some(before);
                Ok(Success::Delete { revision: self.revision, index, deleted, previous })
            }
            WriteOp::CompareAndSwap { key, expect, value } => {
                let found = self.data.get(&key);
                let swapped = match expect {
                    Expect::Absent | Expect::ModRevision(0) => found.is_none(),
                    Expect::Value(value) => found.is_some_and(|entry| entry.value == value),
                    Expect::ModRevision(at) => found.is_some_and(|entry| entry.mod_revision == at),
                };
                match value {
                    Some(value) if swapped => self.set(&key, value, None),
                    None if swapped => drop(self.unset(&key)),
                    Some(_) | None => {}
                }
                let revision = self.revision;
                let entry = self.data.get(&key).cloned();
                Ok(Success::CompareAndSwap { revision, index, swapped, entry })
            }
            WriteOp::Increment { key, by } => {
                let found = self.data.get(&key).map_or(&b"0"[..], |entry| &entry.value);
                let text = std::str::from_utf8(found).map_err(|_| ErrorCode::BadRequest)?;
                let wide: i128 = text.parse().map_err(|_| ErrorCode::BadRequest)?;
                let found = i64::try_from(wide).map_err(|_| ErrorCode::BadRequest)?;
                let number = found.checked_add(by).ok_or(ErrorCode::BadRequest)?;
                self.set(&key, number.to_string().into(), None);
                Ok(Success::Increment { revision: self.revision, index, number })
            }
            WriteOp::DeleteRange { keys, return_previous } => {
                let revision = self.revision;
                let found: Vec<KeyValue> = self.range(&keys);
                found.iter().for_each(|entry| drop(self.unset(&entry.key)));
                let deleted = found.len() as u64;
                self.revision = revision + deleted.min(1);
                let previous = return_previous.then_some(found);
                Ok(Success::DeleteRange { revision: self.revision, index, deleted, previous })
            }
            WriteOp::Transaction(transaction) => self.transact(&transaction),
            WriteOp::SetQuota { prefix, bytes } => Ok(self.set_quota(prefix, bytes)),
            WriteOp::GrantLease { lease, .. } if self.leases.contains_key(&lease) => {
                Err(ErrorCode::BadRequest)
            }
            WriteOp::GrantLease { lease, ttl_ms } => {
                self.leases.insert(lease, (ttl_ms, None));
                Ok(Success::Lease(Lease { lease, ttl_ms, ..Lease::default() }))
            }
            WriteOp::RevokeLease { lease } => self.end_lease(lease),
            WriteOp::Queue { .. } => unreachable!("`queues.rs` has those"),
            WriteOp::Expiring { .. } | WriteOp::Touch { .. } => {
                unreachable!("`expiry.rs` has those")
            }
            WriteOp::Update { .. } => unreachable!("`etcd.rs` has those"),
            WriteOp::EndLeaseWhenEmpty { .. } => unreachable!("`leases.rs` has those"),
            WriteOp::Access(_) | WriteOp::Users(_) | WriteOp::Copy(_) => {
                unreachable!("tested elsewhere")
            }
            WriteOp::Compact { .. } if !self.keeps_history => Err(ErrorCode::Unsupported),
            WriteOp::Compact { revision } if revision > self.revision => Err(ErrorCode::BadRequest),
            // The model does not track how much history is kept.
            WriteOp::Compact { .. } => {
                Ok(Success::Compact { revision: self.revision, index, oldest: 0 })
            }
        }
    }

    /// Runs the transaction on a copy, which replaces the data if nothing fails.
    fn transact(&mut self, transaction: &Transaction) -> Result<Success, ErrorCode> {
        let data = self.data.clone();
        let revision = self.revision;
        let result = self.branch(transaction, revision);
        let is_changed = result.as_ref().is_ok_and(|(_, has_written)| *has_written);
        self.revision = revision + u64::from(is_changed);
        match result {
            Ok((mut success, _)) => {
                success.set_revision(self.revision);
                Ok(success)
            }
            Err(code) => {
                self.data = data;
                Err(code)
            }
        }
    }

    fn branch(
        &mut self,
        transaction: &Transaction,
        revision: u64,
    ) -> Result<(Success, bool), ErrorCode> {
        let mut succeeded = true;
        for compare in &transaction.compare {
            succeeded = succeeded && self.holds(compare)?;
        }
        let steps = if succeeded { &transaction.success } else { &transaction.failure };
        let mut results = vec![];
        let mut has_written = false;
        for step in steps {
            self.revision = revision;
            let index = self.index;
            let result = match step {
                Step::Write(WriteOp::Transaction(inner)) => {
                    let (success, wrote) = self.branch(inner, revision)?;
                    has_written |= wrote;
                    success
                }
                Step::Write(op) => {
                    let result = self.execute(op.clone())?;
                    has_written |= self.revision > revision;
                    result
                }
                Step::Get(key) => {
                    Success::Get { revision, index, entry: self.data.get(key).cloned() }
                }
                Step::Scan(scan) => self.scan(scan),
                Step::WholeScan(_) | Step::Abort(_) | Step::Require(_) | Step::LiftLimits => {
                    unreachable!("`etcd.rs` has those")
                }
            };
            results.push(result);
        }
        let index = self.index;
        Ok((Success::Transaction { revision, index, succeeded, results }, has_written))
    }

    fn scan(&self, scan: &Scan) -> Success {
        let mut entries = self.range(&scan.keys);
        let count = entries.len() as u64;
        if scan.reverse {
            entries.reverse();
        }
        let limit = if scan.limit == 0 { count } else { scan.limit.min(count) };
        let more = limit < count && !scan.count_only;
        entries.truncate(usize::try_from(if scan.count_only { 0 } else { limit }).unwrap());
        if scan.keys_only {
            entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
        }
        Success::Range { revision: 0, index: self.index, entries, count, more }
    }

    fn range(&self, keys: &KeyRange) -> Vec<KeyValue> {
        let is_in = |key: &Bytes| match keys {
            KeyRange::Prefix(prefix) => key.starts_with(prefix),
            KeyRange::Between { start, end } => key >= start && (end.is_empty() || key < end),
        };
        self.data.values().filter(|entry| is_in(&entry.key)).cloned().collect()
    }

    fn holds(&self, compare: &Compare) -> Result<bool, ErrorCode> {
        let found = self.data.get(&compare.key);
        let number = |of: fn(&KeyValue) -> u64| found.map_or(0, of);
        let (found, given) = match &compare.target {
            Target::Value(given) => match found {
                Some(entry) => return Ok(related(compare.relation, &entry.value, given)),
                None => return Ok(false),
            },
            Target::Number(given) => {
                let Some(entry) = found else { return Ok(false) };
                let text = str::from_utf8(&entry.value).ok();
                let text = text.filter(|text| text.len() <= 64 && !text.starts_with('+'));
                let number = text.and_then(|text| text.parse::<i64>().ok());
                return Ok(related(compare.relation, &number.ok_or(ErrorCode::BadRequest)?, given));
            }
            Target::Version(given) => (number(|entry| entry.version), given),
            Target::CreateRevision(given) => (number(|entry| entry.create_revision), given),
            Target::ModRevision(given) => (number(|entry| entry.mod_revision), given),
            Target::Lease(given) => (number(|entry| entry.lease), given),
        };
        Ok(related(compare.relation, &found, given))
    }

    fn set(&mut self, key: &Bytes, value: Bytes, lease: Option<u64>) {
        self.revision += 1;
        let lease = lease.or_else(|| Some(self.data.get(key)?.lease)).unwrap_or(0);
        let (create_revision, version) =
            self.data.get(key).map_or((self.revision, 0), |e| (e.create_revision, e.version));
        let mod_revision = self.revision;
        let version = version + 1;
        let key = key.clone();
        let entry = KeyValue { key, value, create_revision, mod_revision, version, lease };
        self.data.insert(entry.key.clone(), entry);
    }

    fn unset(&mut self, key: &Bytes) -> Option<KeyValue> {
        let before = self.data.remove(key);
        self.revision += u64::from(before.is_some());
        before
    }
}

fn related<T: Ord>(relation: Relation, found: &T, given: &T) -> bool {
    match relation {
        Relation::Equal => found.cmp(given).is_eq(),
        Relation::NotEqual => found.cmp(given).is_ne(),
        Relation::Less => found.cmp(given).is_lt(),
        Relation::Greater => found.cmp(given).is_gt(),
    }
}

/// Removes details that the model does not predict: failure messages and the oldest kept revision.
fn wordless(mut success: Success) -> Success {
    match &mut success {
        Success::Compact { oldest, .. } => *oldest = 0,
        Success::Resolved(resolved) => match &mut **resolved {
            Resolved::Executed(Ok(done)) => *done = wordless(done.clone()),
            Resolved::Executed(Err(failure)) => *failure = Failure::new(failure.code, ""),
            Resolved::NotExecuted | Resolved::Forgotten => {}
        },
        _ => {}
    }
    success
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    #[ignore = "slow: `cargo xtask ci slow` runs it"]
    fn the_state_machine_answers_as_the_model_does(log in any_limited_log()) {
        let mut replica = Replica::default();
        let mut model = Model::new();
        for command in log {
            let command = &model.repeated(command);
            let before = model.account();
            let most_added = replica.state.growth(&command.encode()).most_bytes;
            let given = replica.apply(command);
            let expected = model.apply(command);
            model.limit_replies();
            prop_assert_eq!(given.map_err(|failure| failure.code).map(wordless), expected, "{:?}", command);
            let summary = replica.state.summary();
            prop_assert_eq!(summary.revision, model.revision);
            prop_assert_eq!(summary.clock_ms, model.clock_ms);
            prop_assert_eq!(summary.sessions, model.sessions.len() as u64);
            prop_assert_eq!(summary.leases, model.leases.len() as u64);
            let after = model.account();
            prop_assert_eq!(summary.account, after, "{:?}", command);
            prop_assert!(after.keys + after.leases <= before.keys + before.leases + most_added);
        }
        prop_assert_eq!(replica.reloaded().state.summary(), replica.state.summary());
        let entries: Vec<_> = model.data.into_values().collect();
        prop_assert_eq!(replica.list(b"", None, at_most(usize::MAX)).entries, entries);
    }

    /// Increments are sent in any order and any number of times, and each is acknowledged only
    /// after its reply could have arrived. Each distinct id must count once in the sum.
    #[test]
    fn retried_and_shuffled_writes_count_once(
        sends in prop::collection::vec(1..40_u64, 1..200),
    ) {
        let mut replica = Replica::default();
        let session = replica.open(1_000, 64);
        let mut seen = std::collections::BTreeSet::new();
        for id in sends {
            seen.insert(id);
            let acked = (1..).take_while(|id| seen.contains(id)).last().unwrap_or(0);
            let _ = replica.write_as(session, id, acked, increment("n", 1));
        }
        prop_assert_eq!(replica.value("n"), Some(seen.len().to_string()));
    }
}
