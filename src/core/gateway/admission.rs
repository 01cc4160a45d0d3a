//! Decides whether a request is executed or refused. A refused request has done nothing.

#![expect(clippy::missing_errors_doc, reason = "each error is the refusal that the client gets")]

use bytes::Bytes;

use super::routes::Way;
use super::wait_queue_keys::require_leases;
use crate::feature_levels::Levels;
use quorate_protocol::types::Membership;
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{
    AccessOp, ErrorCode, Failure, LeaseOp, Limits, Op, QueueAction, QueueKey, QueueOp,
};
use quorate_state::feature_levels::of_write;
use quorate_state::kv::{Command, ReadOp, WriteOp, needs};

/// The deepest nesting of transactions. The log's decoder has a depth limit, and an entry
/// beyond it would stop every replica.
pub const MAX_NESTING: usize = 24;

/// By how many bytes a value in a transaction of etcd's API may exceed the size limit. The etcd
/// translation allows this only for a small addition to an existing value, such as Kubernetes makes
/// before it deletes an object.
pub const VALUE_MARGIN_BYTES: u64 = 16 << 10;

/// What is known of the members' versions; `None` once they can all read everything.
pub type Upgrade<'a> = Option<(&'a Levels, &'a Membership)>;

/// A reason to refuse a write. `tests/protocols/gateway` tests each rule with every [`Way`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The caller lacks a right.
    Rights,
    /// A key or value is too long, or the write has a form that must not be stored.
    Size,
    /// A member's version could not read it.
    Level,
    /// It adds data, and there is no space for more.
    Space,
}

impl Rule {
    /// All rules, in the order in which they are checked.
    pub const ALL: [Self; 4] = [Self::Rights, Self::Size, Self::Level, Self::Space];
}

/// What a node knows when a request arrives.
#[derive(Clone, Copy, Debug)]
pub struct Admission<'a> {
    /// How the request arrived.
    pub way: Way,
    /// The caller's name, for messages.
    pub name: &'a str,
    /// The caller's rights, as applied on this node.
    pub rights: &'a Rights,
    /// When the caller's token expires, in seconds since 1970.
    pub ends_at: Option<u64>,
    /// This node's limits.
    pub limits: &'a Limits,
    /// The members' versions.
    pub upgrade: Upgrade<'a>,
    /// Whether an operator has raised etcd's NOSPACE alarm here. It holds for etcd's API only.
    pub has_space_alarm: bool,
}

impl Admission<'_> {
    /// Checks a write. Call this only before the write is first sent. A retry could be refused
    /// wrongly: this node may not know yet that an upgrade is complete, although an earlier leader
    /// has executed the write.
    pub fn write(&self, op: &WriteOp) -> Result<(), Failure> {
        Rule::ALL.into_iter().try_for_each(|rule| match rule {
            Rule::Rights => {
                self.rights.check(self.name, || op.needs()).and_then(|()| self.lifetime(op))
            }
            Rule::Size => {
                let has_margin = self.way.is_etcd() && matches!(op, WriteOp::Transaction(_));
                let margin = if has_margin { VALUE_MARGIN_BYTES } else { 0 };
                let limits =
                    Limits { value_bytes: self.limits.value_bytes + margin, ..*self.limits };
                check_sizes(op, &limits, MAX_NESTING).and_then(|()| require_leases(op))
            }
            Rule::Level => self.level(op),
            Rule::Space if self.has_space_alarm && self.way.is_etcd() => {
                check_space(op, "an operator has raised the NOSPACE alarm")
            }
            // Only the leader's disk counts: see `check_proposal`.
            Rule::Space => Ok(()),
        })
    }

    /// Checks a read.
    pub fn read(&self, op: &ReadOp) -> Result<(), Failure> {
        self.rights.check(self.name, || op.needs())
    }

    /// Checks any other request.
    pub fn other(&self, op: &Op) -> Result<(), Failure> {
        self.rights.check(self.name, || needs(op))
    }

    /// Refuses a write by which an expiring token would outlive itself. The state machine does not
    /// check this, because old logs contain such writes.
    fn lifetime(&self, op: &WriteOp) -> Result<(), Failure> {
        if !self.ends_at.is_some_and(|end| op.gives_access_beyond(end)) {
            return Ok(());
        }
        let text = format!(
            "token {:?} expires, so it may not give access that lasts longer than its own",
            self.name
        );
        Err(Failure::new(ErrorCode::PermissionDenied, text))
    }

    fn level(&self, op: &WriteOp) -> Result<(), Failure> {
        let Some((levels, members)) = self.upgrade else { return Ok(()) };
        levels.too_new(of_write(op), members).map_or(Ok(()), Err)
    }
}

/// Refuses a key or value that is longer than its limit.
pub fn check_size(what: &str, bytes: &[u8], limit: u64) -> Result<(), Failure> {
    let size = bytes.len();
    if size as u64 <= limit {
        return Ok(());
    }
    let text = format!("the {what} is {size} bytes, the limit is {limit}");
    Err(Failure::new(ErrorCode::TooLarge, text))
}

/// Checks what a write would store. The decoders of the native protocol and of HTTP also refuse a
/// long key that is only looked up; etcd's clients expect that such a key is simply not found.
fn check_sizes(op: &WriteOp, limits: &Limits, depth: usize) -> Result<(), Failure> {
    let (key, value) = match op {
        WriteOp::Put { key, value, .. }
        | WriteOp::Append { key, value }
        | WriteOp::CompareAndSwap { key, value: Some(value), .. }
        | WriteOp::Update { key, value: Some(value), .. } => (key, &value[..]),
        WriteOp::Increment { key, .. } => (key, &[][..]),
        WriteOp::Expiring { op, ttl_ms } => {
            return check_ttl(*ttl_ms).and_then(|()| check_sizes(op, limits, depth));
        }
        WriteOp::Touch { ttl_ms, .. } => return ttl_ms.map_or(Ok(()), check_ttl),
        WriteOp::Queue { op, .. } => return check_queue_write(op, limits),
        WriteOp::Transaction(_) if depth == 0 => {
            let text = format!("transactions are nested more than {MAX_NESTING} deep");
            return Err(Failure::new(ErrorCode::TooLarge, text));
        }
        WriteOp::Transaction(transaction) => {
            return transaction.writes().try_for_each(|op| check_sizes(op, limits, depth - 1));
        }
        WriteOp::Copy(op) => {
            return op.versions().iter().try_for_each(|version| {
                check_size("key", &version.key, limits.key_bytes)?;
                check_size("value", &version.value, limits.value_bytes)
            });
        }
        WriteOp::CompareAndSwap { value: None, .. }
        | WriteOp::Update { value: None, .. }
        | WriteOp::Delete { .. }
        | WriteOp::DeleteRange { .. }
        | WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::Compact { .. }
        | WriteOp::SetQuota { .. }
        | WriteOp::Access(_)
        | WriteOp::Users(_) => return Ok(()),
    };
    check_size("key", key, limits.key_bytes)?;
    check_size("value", value, limits.value_bytes)
}

fn check_ttl(ttl_ms: u64) -> Result<(), Failure> {
    LeaseOp::check_ttl(ttl_ms).map_err(|why| Failure::new(ErrorCode::BadRequest, why))
}

/// Checks the arguments, and that all keys of the queues fit the limit.
fn check_queue_write(op: &QueueOp, limits: &Limits) -> Result<(), Failure> {
    op.check().map_err(|why| Failure::new(ErrorCode::BadRequest, why))?;
    let longest = limits.key_bytes.saturating_sub(QueueKey::MOST_ADDED_BYTES as u64);
    let other = match &op.action {
        QueueAction::Put { value, .. } => {
            check_size("value", value, limits.value_bytes)?;
            None
        }
        QueueAction::Take { retries, .. } | QueueAction::GiveBack { retries, .. } => {
            retries.dead.as_ref()
        }
        QueueAction::Retry { to, .. } => to.as_ref(),
        QueueAction::Acknowledge { .. } | QueueAction::Remove { .. } => None,
    };
    let mut names = other.into_iter().chain([&op.queue]);
    names.try_for_each(|name| check_size("queue's name", name.as_bytes(), longest))
}

/// Why the leader does not propose a command, with the answer for its client.
#[derive(Debug, PartialEq, Eq)]
pub enum Rejection {
    /// A quota or a disk has no room. That lasts, so later writes must not wait for this one.
    NoSpace(Failure),
    /// Any other reason.
    Other(Failure),
}

impl Rejection {
    /// The answer for the client.
    #[must_use]
    pub fn into_failure(self) -> Failure {
        let (Self::NoSpace(failure) | Self::Other(failure)) = self;
        failure
    }
}

/// Checks an encoded command just before the leader proposes it, whichever way it came. `shortage`
/// describes a quota or a disk that has no room for what the command adds. A write in a session is
/// refused only after [`DuplicateChecks`](super::DuplicateChecks) has shown that it is not a retry.
pub fn check_proposal(
    command: &Bytes,
    shortage: Option<&str>,
    upgrade: Upgrade<'_>,
) -> Result<(), Rejection> {
    if let Some(shortage) = shortage
        && let Ok(Command::Write { op, .. }) = Command::decode(command).map(without_token)
    {
        check_space(&op, shortage).map_err(Rejection::NoSpace)?;
    }
    match upgrade.and_then(|(levels, members)| levels.postponed(command, members)) {
        Some(failure) => Err(Rejection::Other(failure)),
        None => Ok(()),
    }
}

/// Checks a command from another node, which may be of a newer version. A committed entry that
/// cannot be decoded would stop this node.
pub fn check_forwarded(command: &Bytes) -> Result<(), Failure> {
    let why = match Command::decode(command).map(without_token) {
        Ok(
            Command::Write { .. }
            | Command::OpenSession { .. }
            | Command::CloseSession { .. }
            | Command::KeepAlive { .. }
            | Command::Resolve { .. },
        ) => return Ok(()),
        Ok(_) => "this kind of command is not forwarded".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(ErrorCode::Unsupported, format!("the leader cannot execute that: {why}")))
}

fn without_token(command: Command) -> Command {
    if let Command::By { command, .. } = command { *command } else { command }
}

fn check_space(op: &WriteOp, shortage: &str) -> Result<(), Failure> {
    if !adds_data(op) {
        return Ok(());
    }
    Err(Failure::out_of_space(shortage))
}

/// Whether a write was refused by [`Rule::Space`] or [`Rule::Level`]. An earlier attempt of the
/// same write may have passed these rules.
#[must_use]
pub fn is_lack_of_space_or_level(failure: &Failure) -> bool {
    failure.code == ErrorCode::Unsupported || failure.is_out_of_space()
}

/// Whether a write can make the state larger. The others free space, or take rights away.
fn adds_data(op: &WriteOp) -> bool {
    match op {
        WriteOp::Put { .. }
        | WriteOp::Append { .. }
        | WriteOp::Update { .. }
        | WriteOp::Increment { .. }
        | WriteOp::Expiring { .. }
        | WriteOp::Touch { .. }
        | WriteOp::GrantLease { .. } => true,
        WriteOp::Queue { op, .. } => match &op.action {
            QueueAction::Put { .. } | QueueAction::Take { .. } => true,
            // These may name a queue that has no counter yet.
            QueueAction::GiveBack { retries, .. } => retries.dead.is_some(),
            QueueAction::Retry { to, .. } => to.is_some(),
            QueueAction::Acknowledge { .. } | QueueAction::Remove { .. } => false,
        },
        WriteOp::Delete { .. }
        | WriteOp::DeleteRange { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::SetQuota { .. }
        | WriteOp::Compact { .. } => false,
        WriteOp::CompareAndSwap { value, .. } => value.is_some(),
        WriteOp::Transaction(transaction) => transaction.writes().any(adds_data),
        WriteOp::Access(op) => matches!(**op, AccessOp::Create { .. } | AccessOp::Grant { .. }),
        WriteOp::Users(op) => op.adds(),
        WriteOp::Copy(op) => op.versions().iter().any(|version| !version.is_removal()),
    }
}
