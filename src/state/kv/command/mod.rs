//! The commands that log entries carry in [`Payload::Command`](quorate_protocol::types::Payload::Command).
//!
//! A command is a format byte followed by one MessagePack value: a map from the command's short
//! name to an array of its fields. A field added at the end of an array needs a serde default. Any
//! other change of layout needs a new format byte.
//!
//! A replica stops at a committed entry that it cannot read, such as an unknown kind of write.
//! [`feature_levels`](crate::feature_levels) keeps such entries out of the log.

pub(super) mod write;

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::types::{StoreId, TokenId, WriteId};
use quorate_protocol::wire::deserialize::whole;
use quorate_protocol::wire::pack;
use quorate_protocol::wire::scan::{Reader, Token};
use serde::{Deserialize, Serialize};

use write::{WriteOp, is_zero};

/// The format that this version writes, and the only one that it reads.
const FORMAT: u8 = 1;

/// The maximum nesting depth of a command. Each nested transaction takes up to four levels.
const MAX_DEPTH: usize = 128;

/// The bytes to reserve for a command in addition to its keys and values.
const OVERHEAD_BYTES: usize = 96;

/// One command in the log. Its outcome depends only on its fields and on the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Opens a session.
    #[serde(rename = "o")]
    OpenSession {
        /// How long the session may be idle, in milliseconds of the cluster clock.
        ttl_ms: u64,
        /// How many replies the session caches; 0 counts as 1.
        window: u64,
        /// The command is refused if this many sessions already exist.
        max_sessions: u64,
        /// The session's id, [drawn] at random by the proposer. The command is refused if the id is
        /// in use. Replay needs this: in a stored entry it may be 0 or absent, and the entry's index
        /// then becomes the id.
        #[serde(default, skip_serializing_if = "is_zero")]
        number: u64,
    },
    /// Extends a session's deadline.
    #[serde(rename = "k")]
    KeepAlive {
        /// The session.
        session: u64,
    },
    /// Ends a session.
    #[serde(rename = "x")]
    CloseSession {
        /// The session.
        session: u64,
    },
    /// Gives the store its number, unless it has one.
    #[serde(rename = "n")]
    NameStore {
        /// A random number from [`drawn`].
        number: StoreId,
        /// The [revision](super::first_revision) at which a restored store begins; otherwise 0.
        #[serde(default, skip_serializing_if = "is_zero")]
        revision: u64,
    },
    /// Advances the cluster clock, and ends the sessions and leases whose deadline it reaches.
    #[serde(rename = "t")]
    Clock {
        /// How far the clock advances, in milliseconds.
        advance_ms: u64,
        /// The leases that were renewed since the last advance.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        renewed: Vec<u64>,
    },
    /// Sets how much history every node keeps.
    #[serde(rename = "h")]
    KeepHistory {
        /// The approximate size limit in bytes; 0 keeps no history.
        bytes: u64,
        /// Whether the history stores and weighs an append without the bytes of the old value.
        /// It also turns on the other rules of level 6; see `Executor::confine`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        stores_prefixes: bool,
    },
    /// Sets how much more history every node keeps, and lets large values move to files.
    #[serde(rename = "r")]
    Retain(Retention),
    /// Sets the time that is recorded for the following changes. It affects no outcome.
    #[serde(rename = "d")]
    Time {
        /// The leader's wall clock, in milliseconds since 1970.
        unix_ms: u64,
    },
    /// Makes delayed items of queues ready, up to a bound.
    #[serde(rename = "e")]
    Due {
        /// The items up to this time are due. It is the leader's wall clock, in milliseconds since 1970.
        unix_ms: u64,
    },
    /// Limits the total size of the replies that all sessions keep. Beyond the limit, the session
    /// that keeps the most forgets its oldest replies.
    #[serde(rename = "b")]
    LimitReplies {
        /// The limit; 0 for none.
        bytes: u64,
    },
    /// Reports the outcome of a write. If the write has not been executed, it never will be.
    #[serde(rename = "q")]
    Resolve {
        /// The write's session.
        session: u64,
        /// The write's request id within that session.
        id: u64,
    },
    /// A command that was sent with a token.
    #[serde(rename = "u")]
    By {
        /// The token's number.
        token: u64,
        /// The command to execute. It must not be another `By`.
        command: Box<Command>,
    },
    /// Executes a write, at most once within its session.
    #[serde(rename = "w")]
    Write {
        /// The session, or 0 for none. Without a session, every retry is executed again.
        session: u64,
        /// The request's id within the session, from 1.
        id: u64,
        /// Every id up to this one has been answered, and its reply may be forgotten.
        acked: u64,
        /// The longest value that an append may make.
        value_bytes: u64,
        /// What to write.
        op: WriteOp,
    },
}

/// The limits of a history whose large values are in files. Up to the size set by
/// [`Command::KeepHistory`], changes are kept however old they are, if `memory_bytes` allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Changes count as recent for this long, by the cluster clock.
    pub recent_ms: u64,
    /// The history grows to this size while all its changes are recent.
    pub recent_bytes: u64,
    /// While the latest large removal is recent, up to this many of its bytes are not counted.
    pub removal_bytes: u64,
    /// The most memory for the history. A recent large removal may also use the unused part of the
    /// quota.
    pub memory_bytes: u64,
    /// The cluster's quota. The leader enforces it.
    pub quota_bytes: u64,
}

/// Turns random bits into a session or store number. The number is at least 2^52, so it never
/// equals a log index and is very unlikely to occur in another store. It is below 2^53, so
/// JavaScript represents it exactly.
#[must_use]
pub fn drawn(chance: u64) -> u64 {
    (1 << 52) | (chance >> 12)
}

/// Whether [`drawn`] can return this number.
pub(super) fn is_drawn(number: u64) -> bool {
    number >> 52 == 1
}

impl Command {
    /// Encodes the command for the log.
    ///
    /// # Panics
    /// Never: writing numbers and bytes into memory cannot fail.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode_to(&mut out);
        out.freeze()
    }

    /// Appends the encoded command to `out`.
    ///
    /// # Panics
    /// See [`encode`](Self::encode).
    pub fn encode_to(&self, out: &mut BytesMut) {
        self.encode_by(None, out);
    }

    /// Appends the encoded command to `out`, wrapped in [`Command::By`] if there is a `token`.
    ///
    /// # Panics
    /// See [`encode`](Self::encode).
    pub fn encode_by(&self, token: Option<TokenId>, out: &mut BytesMut) {
        out.reserve(OVERHEAD_BYTES + self.payload_bytes());
        out.put_u8(FORMAT);
        if let Some(token) = token {
            pack::map(out, 1);
            pack::text(out, "u");
            pack::array(out, 2);
            pack::uint(out, token.get());
        }
        if !self.write_quickly(out) {
            let mut writer = (&mut *out).writer();
            rmp_serde::encode::write(&mut writer, self).expect("writes into memory cannot fail");
        }
    }

    /// Encodes a plain put or an append without serde: the same bytes in a fifth of the time.
    /// Returns false for other commands.
    fn write_quickly(&self, out: &mut BytesMut) -> bool {
        let Command::Write { session, id, acked, value_bytes, op } = self else { return false };
        let (name, fields, key, value, flag) = match op {
            WriteOp::Put { key, value, return_previous, lease: 0 } => {
                ("p", 3, key, value, Some(*return_previous))
            }
            WriteOp::Append { key, value } => ("a", 2, key, value, None),
            WriteOp::Put { .. }
            | WriteOp::Update { .. }
            | WriteOp::Delete { .. }
            | WriteOp::CompareAndSwap { .. }
            | WriteOp::Increment { .. }
            | WriteOp::DeleteRange { .. }
            | WriteOp::Transaction(_)
            | WriteOp::GrantLease { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::EndLeaseWhenEmpty { .. }
            | WriteOp::Access(_)
            | WriteOp::Users(_)
            | WriteOp::Copy(_)
            | WriteOp::SetQuota { .. }
            | WriteOp::Queue { .. }
            | WriteOp::Expiring { .. }
            | WriteOp::Touch { .. }
            | WriteOp::Compact { .. } => return false,
        };
        pack::map(out, 1);
        pack::text(out, "w");
        pack::array(out, 5);
        [session, id, acked, value_bytes].into_iter().for_each(|number| pack::uint(out, *number));
        pack::map(out, 1);
        pack::text(out, name);
        pack::array(out, fields);
        pack::binary(out, key);
        pack::binary(out, value);
        flag.into_iter().for_each(|flag| pack::boolean(out, flag));
        true
    }

    /// Decodes the output of [`encode`](Self::encode). Keys and values may be slices of `bytes`.
    /// Copy them before storing them, or they keep the entry's whole batch in memory.
    ///
    /// # Errors
    /// When the bytes are of another format, damaged, or more than one command.
    pub fn decode(bytes: &Bytes) -> Result<Self, CommandError> {
        let (format, body) = bytes.split_first().ok_or(CommandError::Empty)?;
        if *format != FORMAT {
            return Err(CommandError::Format(*format));
        }
        let by = by(body);
        let inner = by.map_or(body, |(_, inner)| inner);
        if let Some(command) = Self::read_quickly(bytes, inner) {
            return Ok(match by {
                None => command,
                Some((token, _)) => Command::By { token, command: Box::new(command) },
            });
        }
        whole(body, MAX_DEPTH, "a command").map_err(CommandError::Malformed)
    }

    /// Decodes the output of [`write_quickly`](Self::write_quickly) from `body`, a slice of
    /// `bytes`. Returns `None` for other commands and for damaged input.
    fn read_quickly(bytes: &Bytes, body: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(body);
        let mut next = || reader.token().ok();
        if [next()?, next()?, next()?] != [Token::Map(1), Token::Str(b"w"), Token::Array(5)] {
            return None;
        }
        let session = next()?.uint()?;
        let id = next()?.uint()?;
        let acked = next()?.uint()?;
        let value_bytes = next()?.uint()?;
        let [Token::Map(1), name, fields] = [next()?, next()?, next()?] else { return None };
        let [Token::Bin(key), Token::Bin(value)] = [next()?, next()?] else { return None };
        let key = bytes.slice_ref(key);
        let value = bytes.slice_ref(value);
        let op = match (name, fields) {
            (Token::Str(b"p"), Token::Array(3)) => {
                let Token::Bool(return_previous) = next()? else { return None };
                WriteOp::Put { key, value, return_previous, lease: 0 }
            }
            (Token::Str(b"a"), Token::Array(2)) => WriteOp::Append { key, value },
            (_, _) => return None,
        };
        let all = reader.rest().is_empty();
        all.then_some(Command::Write { session, id, acked, value_bytes, op })
    }

    /// Identifies an encoded write of a session, by its first bytes alone.
    #[must_use]
    pub fn write_id(bytes: &[u8]) -> Option<WriteId> {
        /// The first bytes of an encoded [`Command::Write`]: a map header, its name and an array
        /// header.
        const WRITE: &[u8] = b"\x81\xa1w\x95";
        let body = bytes.strip_prefix(&[FORMAT])?;
        let (token, write) = if body.starts_with(WRITE) { (0, body) } else { by(body)? };
        let mut reader = Reader::new(write.strip_prefix(WRITE)?);
        let mut next = || reader.token().ok()?.uint();
        let session = next().filter(|session| *session != 0)?;
        Some(WriteId { token, session, id: next()?, acked: next()? })
    }

    /// The key, if this command writes a single key.
    pub(super) fn key(&self) -> Option<&Bytes> {
        match self {
            Command::Write { op, .. } => op.key(),
            Command::By { command, .. } => command.key(),
            Command::OpenSession { .. }
            | Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Retain(_)
            | Command::Time { .. }
            | Command::Due { .. }
            | Command::LimitReplies { .. }
            | Command::Resolve { .. }
            | Command::Clock { .. } => None,
        }
    }

    /// Whether the command changes tokens, users or the access mode.
    pub(super) fn changes_access(&self) -> bool {
        let command = if let Command::By { command, .. } = self { command } else { self };
        matches!(command, Command::Write { op, .. } if op.changes_access())
    }

    /// The token that the command was sent with.
    #[must_use]
    pub fn token(&self) -> Option<TokenId> {
        if let Command::By { token, .. } = self { TokenId::new(*token) } else { None }
    }

    /// Whether the command may grant a lease, other than for a claim. No shortage of leases may keep a
    /// queue from being drained.
    #[must_use]
    pub fn grants_lease(&self) -> bool {
        self.has_write(|op| matches!(op, WriteOp::GrantLease { .. } | WriteOp::Expiring { .. }))
    }

    /// Whether the command may append to a value.
    pub(super) fn appends(&self) -> bool {
        self.has_write(|op| matches!(op, WriteOp::Append { .. }))
    }

    fn has_write(&self, is_it: fn(&WriteOp) -> bool) -> bool {
        fn has(op: &WriteOp, is_it: fn(&WriteOp) -> bool) -> bool {
            let WriteOp::Transaction(transaction) = op else { return is_it(op) };
            transaction.writes().any(|op| has(op, is_it))
        }
        let command = if let Command::By { command, .. } = self { command } else { self };
        matches!(command, Command::Write { op, .. } if has(op, is_it))
    }

    /// The number of the session that the command uses, if it uses one. The session need not
    /// exist: a client can even ask about a write of session 0.
    pub(super) fn session_number(&self) -> Option<u64> {
        match self {
            Command::KeepAlive { session }
            | Command::CloseSession { session }
            | Command::Resolve { session, .. } => Some(*session),
            Command::Write { session, .. } => Some(*session).filter(|session| *session != 0),
            Command::By { command, .. } => command.session_number(),
            Command::OpenSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Retain(_)
            | Command::Time { .. }
            | Command::Due { .. }
            | Command::LimitReplies { .. }
            | Command::Clock { .. } => None,
        }
    }

    /// The total size of the command's keys and values.
    fn payload_bytes(&self) -> usize {
        match self {
            Command::Write { op, .. } => op.payload_bytes(),
            Command::By { command, .. } => command.payload_bytes(),
            Command::OpenSession { .. }
            | Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Retain(_)
            | Command::Time { .. }
            | Command::Due { .. }
            | Command::LimitReplies { .. }
            | Command::Resolve { .. }
            | Command::Clock { .. } => 0,
        }
    }
}

/// Splits an encoded [`Command::By`] into its token and its encoded inner command.
fn by(body: &[u8]) -> Option<(u64, &[u8])> {
    let mut reader = Reader::new(body);
    let mut next = || reader.token().ok();
    if [next()?, next()?, next()?] != [Token::Map(1), Token::Str(b"u"), Token::Array(2)] {
        return None;
    }
    let token = next()?.uint()?;
    Some((token, reader.rest()))
}

/// An error from decoding a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// The input is empty.
    Empty,
    /// The format byte is not one that this version reads.
    Format(u8),
    /// The input is not a valid command. Contains the decoder's message.
    Malformed(String),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Empty => f.write_str("the command is empty"),
            CommandError::Format(format) => {
                write!(f, "the command has format {format}, but this version reads {FORMAT}")
            }
            CommandError::Malformed(what) => write!(f, "the command is malformed: {what}"),
        }
    }
}

impl std::error::Error for CommandError {}
