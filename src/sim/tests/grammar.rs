//! Runs some seeds of the simulation `grammar`, and checks that they draw the whole grammar.
//!
//! The matches here name every variant and every field. So a new one does not compile until it has
//! a place here, and then fails the test until a generator draws it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_protocol::wire::client::{
    AccessOp, Compare, EventKind, Expect, Get, Grant, KeyRange, Mode, OpResult, QueueAction,
    QueueItems, QueueOp, Queues, Range, Relation, Retries, Success, Target, Token, Watch, Watched,
};
use quorate_sim::grammar::{self, Drawn};
use quorate_state::kv::{
    Command, Order, RangeCompare, ReadOp, Retention, Scan, Selection, StateMachine, Step,
    Transaction, WriteOp,
};

/// The test runs the first number of seeds, and then more until the rarest pairs are drawn.
const LEAST_SEEDS: u64 = 100;
const MOST_SEEDS: u64 = 1_000;

/// A value of this length shares its buffer, in memory and in files.
const LARGE_BYTES: usize = 4_096;

/// A `match` whose arms must all be reached. It returns the pattern of the arm that is.
macro_rules! cases {
    ($tally:ident, $value:expr, { $($pattern:pat => $body:expr,)* }) => {{
        $tally.expect(line!(), &[$(stringify!($pattern)),*]);
        match $value {
            $($pattern => {
                $tally.reached.insert((line!(), stringify!($pattern)));
                let () = $body;
                stringify!($pattern)
            })*
        }
    }};
}

/// Each of these options must be seen with its default value, and with another.
macro_rules! options {
    ($tally:ident, $($option:ident),*) => {{
        $(
            let names = [concat!("without ", stringify!($option)), stringify!($option)];
            $tally.expected.extend(names.map(|name| (line!(), name)));
            $tally.reached.insert((line!(), names[usize::from(!is_default($option))]));
        )*
    }};
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A line of this file, and one of its cases.
type Case = (u32, &'static str);

/// The patterns of two steps, in their order.
type Pair = (&'static str, &'static str);

#[derive(Default)]
struct Tally {
    expected: BTreeSet<Case>,
    reached: BTreeSet<Case>,
    /// The kinds of step, each with whether it names a key.
    kinds: BTreeMap<&'static str, bool>,
    /// The pairs that have run in a transaction that succeeded, or that one of them aborted.
    executed: BTreeSet<Pair>,
    /// The pairs that have met on one key, each with whether its value was large.
    met: BTreeSet<(Pair, bool)>,
}

#[test]
fn the_state_machine_answers_the_whole_grammar_as_the_model_does() {
    let mut tally = Tally::default();
    for seed in 1..=MOST_SEEDS {
        let checked = grammar::run(seed, &mut |drawn| match drawn {
            Drawn::Command(command, state, result) => {
                tally.command(command);
                tally.pairs(command, state, result);
            }
            Drawn::Read(op) => tally.read(op),
            Drawn::Watch(watch) => tally.watch(watch),
        });
        assert_eq!(checked, Ok(()), "sim --only grammar --seed {seed}");
        if seed >= LEAST_SEEDS && tally.missing().is_empty() {
            let (cases, kinds) = (tally.expected.len(), tally.kinds.len());
            println!("{seed} seeds draw {cases} cases, and all pairs of {kinds} kinds of step");
            return;
        }
    }
    panic!("no generator has drawn these: {:#?}", tally.missing());
}

impl Tally {
    fn expect(&mut self, line: u32, patterns: &[&'static str]) {
        if !self.expected.contains(&(line, patterns[0])) {
            self.expected.extend(patterns.iter().map(|pattern| (line, *pattern)));
        }
    }

    fn missing(&self) -> Vec<String> {
        // These have their own simulations.
        let is_exempt = |name: &str| ["WriteOp::Users(_)", "WriteOp::Copy(_)"].contains(&name);
        let cases = self.expected.difference(&self.reached).filter(|(_, name)| !is_exempt(name));
        let mut missing: Vec<_> =
            cases.map(|(line, name)| format!("line {line}: {name}")).collect();
        for (first, has_key) in &self.kinds {
            for (second, has_key_too) in &self.kinds {
                let pair = (*first, *second);
                if !self.executed.contains(&pair) {
                    missing.push(format!("{first}, then {second}"));
                }
                let sizes = [false, true].into_iter().filter(|_| *has_key && *has_key_too);
                let unmet = sizes.filter(|is_large| !self.met.contains(&(pair, *is_large)));
                missing.extend(unmet.map(|it| format!("{first}, then {second}, large: {it}")));
            }
        }
        missing
    }

    /// Notes the pairs of steps in the branch that a transaction has taken.
    fn pairs(&mut self, command: &Command, state: &StateMachine, result: &OpResult) {
        let Command::Write { op: WriteOp::Transaction(all), .. } = command else { return };
        let (steps, has_succeeded) = match result {
            Ok(Success::Transaction { succeeded: true, .. }) => (&all.success, true),
            Ok(_) => (&all.failure, true),
            Err(_) if all.success == all.failure => (&all.success, false),
            Err(_) => return,
        };
        let steps: Vec<_> = steps.iter().map(|step| (self.step(step), key_of(step))).collect();
        for (place, (first, key)) in steps.iter().enumerate() {
            for (second, other_key) in &steps[place + 1..] {
                if has_succeeded || [first, second].iter().any(|it| it.contains("Abort")) {
                    self.executed.insert((*first, *second));
                }
                if let Some(key) = key.filter(|_| key == other_key) {
                    let is_large = state.value_length(key) >= Some(LARGE_BYTES);
                    self.met.insert(((*first, *second), is_large));
                }
            }
        }
    }

    fn command(&mut self, command: &Command) {
        cases!(self, command, {
            Command::OpenSession { ttl_ms: _, window, max_sessions: _, number } => {
                options!(self, window, number);
            },
            Command::KeepAlive { session } => options!(self, session),
            Command::CloseSession { session } => options!(self, session),
            Command::NameStore { number: _, revision } => options!(self, revision),
            Command::Clock { advance_ms, renewed } => options!(self, advance_ms, renewed),
            Command::KeepHistory { bytes, stores_prefixes } => options!(self, bytes, stores_prefixes),
            Command::Retain(retention) => self.retention(retention),
            Command::Time { unix_ms: _ } => (),
            Command::Due { unix_ms: _ } => (),
            Command::LimitReplies { bytes } => options!(self, bytes),
            Command::Resolve { session, id } => options!(self, session, id),
            Command::By { token: _, command } => self.command(command),
            Command::Write { session, id, acked, value_bytes: _, op } => {
                options!(self, session, id, acked);
                self.write(op);
            },
        });
    }

    fn retention(&mut self, retention: &Retention) {
        let Retention { recent_ms, recent_bytes, removal_bytes, memory_bytes: _, quota_bytes: _ } =
            retention;
        options!(self, recent_ms, recent_bytes, removal_bytes);
    }

    /// Returns the write's kind.
    fn write(&mut self, op: &WriteOp) -> &'static str {
        let mut action = None;
        let kind = cases!(self, op, {
            WriteOp::Put { key: _, value, return_previous, lease } => {
                options!(self, value, return_previous, lease);
            },
            WriteOp::Append { key: _, value } => options!(self, value),
            WriteOp::Delete { key: _, return_previous } => options!(self, return_previous),
            WriteOp::CompareAndSwap { key: _, expect, value } => {
                options!(self, value);
                self.expectation(expect);
            },
            WriteOp::Increment { key: _, by } => options!(self, by),
            WriteOp::DeleteRange { keys, return_previous } => {
                options!(self, return_previous);
                self.keys(keys);
            },
            WriteOp::Transaction(transaction) => self.transaction(transaction),
            WriteOp::GrantLease { lease, ttl_ms: _ } => options!(self, lease),
            WriteOp::RevokeLease { lease } => options!(self, lease),
            WriteOp::EndLeaseWhenEmpty { lease } => options!(self, lease),
            WriteOp::Access(op) => self.access(op),
            WriteOp::Compact { revision } => options!(self, revision),
            WriteOp::Update { key: _, value, lease, return_previous } => {
                options!(self, value, lease, return_previous);
            },
            WriteOp::SetQuota { prefix: _, bytes } => options!(self, bytes),
            WriteOp::Expiring { op, ttl_ms: _ } => self.expiring(op),
            WriteOp::Touch { key: _, ttl_ms } => options!(self, ttl_ms),
            WriteOp::Queue { op, unix_ms: _ } => action = Some(self.queue(op)),
            WriteOp::Users(_) => (),
            WriteOp::Copy(_) => (),
        });
        action.unwrap_or(kind)
    }

    fn expiring(&mut self, op: &WriteOp) {
        let put = &matches!(op, WriteOp::Put { .. });
        let swap = &matches!(op, WriteOp::CompareAndSwap { .. });
        let increment = &matches!(op, WriteOp::Increment { .. });
        options!(self, put, swap, increment);
    }

    fn expectation(&mut self, expect: &Expect) {
        cases!(self, expect, {
            Expect::Absent => (),
            Expect::Value(value) => options!(self, value),
            Expect::ModRevision(revision) => options!(self, revision),
        });
    }

    fn keys(&mut self, keys: &KeyRange) {
        cases!(self, keys, {
            KeyRange::Prefix(prefix) => options!(self, prefix),
            KeyRange::Between { start: _, end } => options!(self, end),
        });
    }

    fn transaction(&mut self, Transaction { compare, success, failure, upfront }: &Transaction) {
        options!(self, compare, success, failure, upfront);
        for Compare { key: _, relation, target } in compare {
            self.condition(*relation, target);
        }
        for RangeCompare { keys, relation, target } in upfront.iter().flatten() {
            self.keys(keys);
            self.condition(*relation, target);
        }
        for step in success.iter().chain(failure) {
            let kind = self.step(step);
            self.kinds.insert(kind, key_of(step).is_some());
        }
    }

    fn condition(&mut self, relation: Relation, target: &Target) {
        cases!(self, relation, {
            Relation::Equal => (),
            Relation::NotEqual => (),
            Relation::Less => (),
            Relation::Greater => (),
        });
        cases!(self, target, {
            Target::Value(value) => options!(self, value),
            Target::Version(version) => options!(self, version),
            Target::CreateRevision(created) => options!(self, created),
            Target::ModRevision(modified) => options!(self, modified),
            Target::Lease(lease) => options!(self, lease),
            Target::Number(number) => options!(self, number),
        });
    }

    /// Returns the step's kind.
    fn step(&mut self, step: &Step) -> &'static str {
        let mut write = None;
        let kind = cases!(self, step, {
            Step::Write(op) => write = Some(self.write(op)),
            Step::Get(_) => (),
            Step::Scan(scan) => self.scan(scan),
            Step::WholeScan(scan) => self.scan(scan),
            Step::Abort(_) => (),
            Step::Require(_) => (),
            Step::LiftLimits => (),
        });
        write.unwrap_or(kind)
    }

    fn scan(&mut self, Scan { keys, limit, reverse, keys_only, count_only }: &Scan) {
        options!(self, limit, reverse, keys_only, count_only);
        self.keys(keys);
    }

    fn queue(&mut self, QueueOp { queue: _, action }: &QueueOp) -> &'static str {
        cases!(self, action, {
            QueueAction::Put { value, delay_ms } => options!(self, value, delay_ms),
            QueueAction::Take { ttl_ms: _, retries } => self.retries(retries),
            QueueAction::Acknowledge { number: _, fence } => options!(self, fence),
            QueueAction::GiveBack { number: _, fence: _, error, untried, retries } => {
                options!(self, error, untried);
                self.retries(retries);
            },
            QueueAction::Retry { number: _, to } => options!(self, to),
            QueueAction::Remove { number: _, force } => options!(self, force),
        })
    }

    fn retries(&mut self, Retries { delay_ms, max_attempts, dead }: &Retries) {
        options!(self, delay_ms, max_attempts, dead);
    }

    fn access(&mut self, op: &AccessOp) {
        cases!(self, op, {
            AccessOp::Create { token, hash: _ } => {
                let Token { name: _, grant: Grant { role: _, prefixes }, ends_at } = token;
                options!(self, prefixes, ends_at);
            },
            AccessOp::Revoke(_) => (),
            AccessOp::Set(Mode::Off) => (),
            AccessOp::Set(Mode::Accept) => (),
            AccessOp::Set(Mode::Require) => (),
            AccessOp::Grant { name: _, role, prefixes } => options!(self, role, prefixes),
            AccessOp::Rotate { name: _, hash: _, old_ends_at, ends_at } => {
                options!(self, old_ends_at, ends_at);
            },
        });
    }

    // A state machine ignores how fresh a read must be. The large simulation draws that.
    fn read(&mut self, op: &ReadOp) {
        cases!(self, op, {
            ReadOp::Get(Get { key: _, revision, consistency: _, min_revision: _, max_age_ms: _ }) => {
                options!(self, revision);
            },
            ReadOp::Range(range, _, listing) => {
                options!(self, listing);
                self.range(range);
            },
            ReadOp::Select(selection) => self.selection(selection),
            ReadOp::Lease(lease, with_keys) => options!(self, lease, with_keys),
            ReadOp::LeaseTime(lease) => options!(self, lease),
            ReadOp::Leases(after) => options!(self, after),
            ReadOp::Ttl(_) => (),
            ReadOp::Queues(Queues::Named(_)) => (),
            ReadOp::Queues(Queues::Page { prefix, after }) => options!(self, prefix, after),
            ReadOp::QueueItems(asked, _) => {
                let QueueItems { queue: _, state, after, limit, values } = &**asked;
                options!(self, state, after, limit, values);
            },
            ReadOp::Tokens => (),
        });
    }

    fn range(&mut self, range: &Range) {
        let Range {
            keys,
            limit,
            reverse,
            keys_only,
            count_only,
            revision,
            consistency: _,
            min_revision: _,
            max_age_ms: _,
        } = range;
        options!(self, limit, reverse, keys_only, count_only, revision);
        self.keys(keys);
    }

    fn selection(&mut self, selection: &Selection) {
        let Selection { range, order, mod_revisions, create_revisions, listing } = selection;
        let (modified_from, modified_to) = (mod_revisions.start(), &!mod_revisions.end());
        let (created_from, created_to) = (create_revisions.start(), &!create_revisions.end());
        options!(self, modified_from, modified_to, created_from, created_to, listing);
        self.range(range);
        cases!(self, order, {
            Order::Key => (),
            Order::Version => (),
            Order::CreateRevision => (),
            Order::ModRevision => (),
            Order::Value => (),
        });
    }

    // Progress reports need time to pass. The large simulation draws them.
    fn watch(&mut self, watch: &Watch) {
        let Watch { keys, from_revision, filters, return_previous, progress_ms: _ } = watch;
        options!(self, from_revision, filters, return_previous);
        cases!(self, keys, {
            Watched::Key(_) => (),
            Watched::Prefix(prefix) => options!(self, prefix),
            Watched::Range { start: _, end } => options!(self, end),
        });
        for kind in filters {
            cases!(self, kind, {
                EventKind::Put => (),
                EventKind::Delete => (),
            });
        }
    }
}

fn key_of(step: &Step) -> Option<&Bytes> {
    match step {
        Step::Write(op) => op.key(),
        Step::Get(key) => Some(key),
        _ => None,
    }
}
