//! The story: a readable log of a run. It gives an overview of leaders, faults and restarts,
//! followed by the last events in full.

use std::fmt::Write;

use quorate_protocol::client::Outcome;
use quorate_protocol::types::{Entry, Member, Membership, NodeId, Payload};
use quorate_protocol::wire::client::Op;
use quorate_raft::{Message, Note, Persist, Status};
use quorate_state::kv::Command;
use quorate_state::watch::Notice;

use crate::facts::Fact;

/// The lines of a run's log, in order.
#[derive(Clone, Debug, Default)]
pub struct Story {
    lines: Vec<Line>,
}

#[derive(Clone, Debug)]
struct Line {
    at: u64,
    /// Whether the line is part of the overview. Other lines appear only among the last events.
    in_overview: bool,
    text: String,
}

impl Story {
    /// Adds a line to the overview.
    pub fn tell(&mut self, at: u64, text: String) {
        self.lines.push(Line { at, in_overview: true, text });
    }

    /// Adds a note from a node's core to the overview.
    pub fn note(&mut self, at: u64, node: NodeId, note: &Note) {
        self.tell(at, format!("n{node}          {note}"));
    }

    /// Adds a line for a fact.
    pub fn fact(&mut self, at: u64, fact: &Fact<'_>) {
        let in_overview =
            matches!(fact, Fact::Started { .. } | Fact::Stopped { .. } | Fact::Replaced { .. });
        let text = format!("{}{}", subject(fact), fact_words(fact));
        self.lines.push(Line { at, in_overview, text });
    }

    /// The overview, then the last `last` events in full.
    #[must_use]
    pub fn render(&self, last: usize) -> String {
        let mut out = String::new();
        let from = self.lines.len().saturating_sub(last);
        for (place, line) in self.lines.iter().enumerate() {
            if place == from && from > 0 {
                out.push_str("    ---- the last events, in full ----\n");
            }
            if line.in_overview || place >= from {
                let ms = line.at / 1_000;
                let us = line.at % 1_000;
                writeln!(out, "{ms:>6}.{us:03} ms  {}", line.text).expect("writes into memory");
            }
        }
        out
    }
}

/// The first column of a fact's line: the node, disk, link or client that the fact is about.
fn subject(fact: &Fact<'_>) -> String {
    match fact {
        Fact::Drained { node, .. }
        | Fact::Started { node, .. }
        | Fact::Stopped { node, .. }
        | Fact::Version { node, .. }
        | Fact::MovedBlindly { node, .. }
        | Fact::Clock { node, .. }
        | Fact::Asked { node, .. }
        | Fact::Ordered { node, .. }
        | Fact::Done { node, .. }
        | Fact::MembersChanged { node, .. }
        | Fact::Recalled { node, .. }
        | Fact::Members { node, .. }
        | Fact::Installed { node, .. }
        | Fact::WentWrong { node }
        | Fact::Compared { node, .. }
        | Fact::Applied { node, .. }
        | Fact::Released { node, .. }
        | Fact::Refused { node, .. }
        | Fact::Noticed { node, .. }
        | Fact::PowerFailed { node }
        | Fact::Served { node, .. }
        | Fact::Ticked { node, .. }
        | Fact::QuotaSet { node, .. }
        | Fact::QuotaHeard { node, .. }
        | Fact::Replaced { node } => format!("n{node}          "),
        Fact::Staged { node, .. }
        | Fact::Durable { node, .. }
        | Fact::Captured { node, .. }
        | Fact::Trimmed { node, .. } => format!("n{node} disk     "),
        Fact::Sent { from, to, .. } => format!("n{from} -> n{to}    "),
        Fact::Invoked { client, .. }
        | Fact::Posted { client, .. }
        | Fact::AskedAgain { client, .. }
        | Fact::Completed { client, .. }
        | Fact::Watched { client, .. }
        | Fact::WatchBegan { client, .. }
        | Fact::WatchDelivered { client, .. }
        | Fact::WatchEnded { client, .. } => format!("client {client}    "),
        Fact::Weighed { status, .. }
        | Fact::Admits { status, .. }
        | Fact::LimitsTended { status, .. } => format!("n{}          ", status.id),
        Fact::TooNew { .. }
        | Fact::Kept { .. }
        | Fact::AllSlow(_)
        | Fact::Frozen { .. }
        | Fact::OnlyNarrow { .. }
        | Fact::StoreRecreated
        | Fact::StoreRestored { .. } => String::new(),
    }
}

/// The rest of a fact's line, after its [`subject`].
fn fact_words(fact: &Fact<'_>) -> String {
    match fact {
        Fact::Drained { status, .. } => status_words(status),
        Fact::Started { hard_state, base, log, state, reset, .. } => format!(
            "starts: term {}, vote {}, log from {base} up to {}, checkpoint {state}{}",
            hard_state.term,
            hard_state.vote.map_or("none".to_owned(), |vote| format!("n{vote}")),
            log.last().map_or("nothing".to_owned(), |entry| entry.position().to_string()),
            reset.map_or(String::new(), |base| format!(", the log is reset to {base}"))
        ),
        Fact::Stopped { for_good: true, .. } => "stops permanently".to_owned(),
        Fact::Stopped { for_good: false, .. } => "stops".to_owned(),
        Fact::Version { level, .. } => format!("runs a version of level {level}"),
        Fact::TooNew { session, id } => format!("request {session}:{id} is refused as too new"),
        Fact::StoreRecreated => {
            "== the store is recreated, and its clients keep running".to_owned()
        }
        Fact::StoreRestored { index } => format!("== it begins with a backup of index {index}"),
        Fact::Clock { rate, jumped_us, .. } => format!("clock: rate {rate}, jumped {jumped_us} us"),
        Fact::PowerFailed { .. } => "loses power".to_owned(),
        Fact::Served { index, .. } => format!("serves its state at index {index}"),
        Fact::QuotaSet { capacity, .. } => format!("has {capacity:?}"),
        Fact::QuotaHeard { from, capacity, .. } => format!("hears n{from}: {capacity:?}"),
        Fact::Admits { account, .. } => format!("has {} bytes of data", account.total()),
        Fact::Weighed { is_refused: true, .. } => "has no space for a command".to_owned(),
        Fact::Weighed { command, .. } => match Command::decode(command) {
            Ok(Command::LimitReplies { bytes }) => format!("limits the replies to {bytes} bytes"),
            _ => "accepts a command".to_owned(),
        },
        Fact::Kept { oldest, size } => {
            format!("history from revision {oldest}, {size} bytes of data")
        }
        Fact::Ticked { .. } | Fact::LimitsTended { .. } => "does its periodic work".to_owned(),
        Fact::MembersChanged { asked, index, .. } => format!("has made {asked:?} at {index}"),
        Fact::MovedBlindly { .. } => "gets an address that it does not advertise".to_owned(),
        Fact::Replaced { .. } => "gets a new, empty disk".to_owned(),
        Fact::Asked { ticket, command, lease, .. } => {
            let what = match (command, lease) {
                (Some(_), _) => "a write",
                (None, None) => "a read",
                (None, Some(_)) => "a read under a read lease",
            };
            format!("is asked for {what}, ticket {}", number(ticket.0))
        }
        Fact::Staged { persist, .. } => format!("stages {}", persist_words(persist)),
        Fact::Durable { persist, .. } => format!("has synced {}", persist_words(persist)),
        Fact::Ordered { ticket, changes, .. } => {
            let what = if *changes { "change the members" } else { "transfer leadership" };
            format!("is asked to {what}, ticket {}", number(ticket.0))
        }
        Fact::Recalled { ticket, .. } => format!("answers repeated write {}", number(ticket.0)),
        Fact::WentWrong { .. } => "executes an entry wrongly".to_owned(),
        Fact::Compared { stage, .. } => format!("has compared its state: {stage:?}"),
        Fact::Frozen { nodes, .. } => format!("the state machines of {nodes:?} stop"),
        Fact::AllSlow(slowness) => format!("all nodes will be slow: {slowness:?}"),
        Fact::OnlyNarrow { until } => format!("links are narrow, without faults until {until} µs"),
        Fact::Done { ticket, .. } => format!("completes operator request {}", number(ticket.0)),
        Fact::Members { membership, .. } => format!("has members {}", members_words(membership)),
        Fact::Captured { position, .. } => format!("holds a checkpoint up to {position}"),
        Fact::Trimmed { to, .. } => format!("drops entries up to {to}"),
        Fact::Installed { position, .. } => format!("installs a snapshot up to {position}"),
        Fact::Sent { message, .. } => message_words(message),
        Fact::Applied { entry, result, .. } => {
            let how = match result {
                None => "",
                Some(Ok(_)) => ": ok",
                Some(Err(_)) => ": refused",
            };
            format!("applies {}{how}", entry_words(entry))
        }
        Fact::Released { ticket, index, .. } => {
            format!("allows read {} at {index}", number(ticket.0))
        }
        Fact::Refused { ticket, why, .. } => format!("refuses {}: {why:?}", number(ticket.0)),
        Fact::Invoked { call, op, .. } => format!("call {call}: {}", op_words(op)),
        Fact::Posted { call, session, id, .. } => format!("sends call {call} as {session}:{id}"),
        Fact::AskedAgain { call, .. } => format!("resolves call {call}"),
        Fact::Completed { call, outcome, .. } => {
            format!("call {call} ends: {}", outcome_words(outcome))
        }
        Fact::Noticed { connection, id, notice, .. } => match notice {
            Notice::Event(_) => format!("sends events to watch {id} of connection {connection}"),
            other => format!("sends to connection {connection}: {other:?}"),
        },
        Fact::Watched { token, watch, .. } => format!("watch {token}: {watch:?}"),
        Fact::WatchBegan { token, revision, .. } => {
            format!("watch {token} begins at revision {revision}")
        }
        Fact::WatchDelivered { token, events, .. } => {
            let count = events.events.len();
            format!("watch {token} delivers revision {}: {count} events", events.revision)
        }
        Fact::WatchEnded { token, failure, .. } => {
            format!("watch {token} ends: {}", failure.message)
        }
    }
}

fn status_words(status: &Status) -> String {
    format!(
        "is {} of term {}, commit {}, applied {}, last {}, durable {}",
        status.role.as_str(),
        status.term,
        status.commit,
        status.applied,
        status.last_index,
        status.durable_index
    )
}

/// Formats a ticket as `start.number`. Its upper bits count the node's starts.
fn number(ticket: u64) -> String {
    format!("{}.{}", ticket >> 40, ticket & ((1 << 40) - 1))
}

/// The name of a message.
#[must_use]
pub fn kind(message: &Message) -> &'static str {
    match message {
        Message::PreVote { .. } => "PreVote",
        Message::PreVoteReply { .. } => "PreVoteReply",
        Message::RequestVote { .. } => "RequestVote",
        Message::RequestVoteReply { .. } => "RequestVoteReply",
        Message::AppendEntries { .. } => "AppendEntries",
        Message::AppendEntriesReply { .. } => "AppendEntriesReply",
        Message::Heartbeat { .. } => "Heartbeat",
        Message::HeartbeatReply { .. } => "HeartbeatReply",
        Message::FastHeartbeat { .. } => "FastHeartbeat",
        Message::FastHeartbeatReply { .. } => "FastHeartbeatReply",
        Message::TimeoutNow { .. } => "TimeoutNow",
        Message::ReadIndex { .. } => "ReadIndex",
        Message::ReadIndexReply { .. } => "ReadIndexReply",
        Message::WantSnapshot { .. } => "WantSnapshot",
        Message::Shortcut { .. } => "Shortcut",
        Message::Priority { .. } => "Priority",
    }
}

/// A message in words.
#[must_use]
pub fn message_words(message: &Message) -> String {
    let name = kind(message);
    let term = message.term();
    match message {
        Message::PreVote { last, .. } | Message::RequestVote { last, .. } => {
            format!("{name} term {term}, last {last}")
        }
        Message::PreVoteReply { granted, .. } | Message::RequestVoteReply { granted, .. } => {
            format!("{name} term {term}, {}", if *granted { "granted" } else { "refused" })
        }
        Message::AppendEntries { prev, commit, entries, .. } => {
            let entries: Vec<String> = entries.iter().take(4).map(entry_words).collect();
            let entries = entries.join(", ");
            format!("{name} term {term}, after {prev}, commit {commit}: [{entries}]")
        }
        Message::AppendEntriesReply { prev, outcome, .. } => {
            format!("{name} term {term}, after {prev}: {outcome:?}")
        }
        Message::FastHeartbeatReply { round, .. } => format!("{name} term {term}, round {round}"),
        Message::Heartbeat { commit, round, .. } | Message::FastHeartbeat { commit, round, .. } => {
            format!("{name} term {term}, commit {commit}, round {round}")
        }
        Message::TimeoutNow { .. } | Message::WantSnapshot { .. } => {
            format!("{name} term {term}")
        }
        Message::Shortcut { step, .. } => format!("{name} term {term}, {step:?}"),
        Message::Priority { step, .. } => format!("{name} term {term}, {step:?}"),
        Message::ReadIndex { id, .. } => format!("{name} term {term}, question {id}"),
        Message::ReadIndexReply { id, index, .. } => {
            format!("{name} term {term}, question {id}, index {index}")
        }
        Message::HeartbeatReply { round, last, .. } => {
            format!("{name} term {term}, round {round}, last {last}")
        }
    }
}

pub(crate) fn members_words(membership: &Membership) -> String {
    let member = |member: &Member| format!("n{} {}", member.id, member.role.as_str());
    let members: Vec<String> = membership.members.iter().map(member).collect();
    let joint = if membership.is_joint() { ", joint" } else { "" };
    format!("{}{joint}", members.join(", "))
}

fn entry_words(entry: &Entry) -> String {
    let what = match &entry.payload {
        Payload::Noop => " no-op".to_owned(),
        Payload::Command(bytes) => format!(" {} bytes", bytes.len()),
        Payload::Membership(membership) => format!(" [{}]", members_words(membership)),
    };
    format!("{}{what}", entry.position())
}

fn persist_words(persist: &Persist) -> String {
    let mut out = format!("#{}", persist.seq);
    if let Some(base) = persist.reset {
        write!(out, ", reset to {base}").expect("writes into memory");
    }
    if let Some(from) = persist.truncate_from {
        write!(out, ", cut from {from}").expect("writes into memory");
    }
    if let Some(hard) = persist.hard_state {
        let vote = hard.vote.map_or("none".to_owned(), |vote| format!("n{vote}"));
        write!(out, ", term {} vote {vote}", hard.term).expect("writes into memory");
    }
    if let (Some(first), Some(last)) = (persist.entries.first(), persist.entries.last()) {
        write!(out, ", entries {} to {}", first.position(), last.position())
            .expect("writes into memory");
    }
    out
}

/// An operation in words.
#[must_use]
pub fn op_words(op: &Op) -> String {
    let key = op.key().map(|key| key.escape_ascii().to_string()).unwrap_or_default();
    let value = match op {
        Op::Put(put) => short(&put.value),
        Op::Append(append) => short(&append.value),
        Op::Increment(increment) => increment.by.to_string(),
        Op::CompareAndSwap(swap) => {
            let value = swap.value.as_ref().map_or("nothing".to_owned(), |value| short(value));
            format!("{:?} to {value}", swap.expect)
        }
        Op::Hello(_) | Op::Ping | Op::Bye | Op::Get(_) | Op::Delete(_) | Op::Status => {
            String::new()
        }
        Op::Access(_) => format!("{:?}", crate::token_workload::whose(op)),
        Op::Tokens | Op::Members | Op::Admin(_) | Op::Range(_) | Op::DeleteRange(_) => {
            String::new()
        }
        Op::Transaction(_) | Op::Watch(_) => String::new(),
        Op::Lease(_)
        | Op::Resolve { .. }
        | Op::Compact { .. }
        | Op::Queue(_)
        | Op::Queues(_)
        | Op::QueueItems(_)
        | Op::Expiring { .. }
        | Op::Touch { .. }
        | Op::Ttl { .. } => format!("{op:?}"),
    };
    format!("{} {key} {value}", op.name()).trim_end().to_owned()
}

fn short(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value).into_owned();
    text.chars().take(24).collect()
}

fn outcome_words(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Done(success) => format!("done, {success:?}"),
        Outcome::NotExecuted(failure) => format!("not executed, {failure}"),
        Outcome::Unreachable { reason } => format!("unreachable, {reason}"),
        Outcome::Unknown { session, id, reason } => {
            format!("unknown ({session}:{id}), {reason}")
        }
    }
}
