//! What a log entry's [`Payload::Command`](crate::types::Payload::Command) bears.
//!
//! One byte of format, then one MessagePack value: a map of one short name (the kind of the
//! command) to an array of its fields. A field added at the end of an array needs a serde
//! default; anything else needs a new format byte, because a replica that cannot read a
//! committed entry must stop. That is also what an older replica does at a kind of write that it
//! does not know.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::write::{WriteOp, is_zero};
use crate::wire::pack;
use crate::wire::scan::{Reader, Token};
use crate::wire::whole::whole;

/// The format that this version writes, and the only one that it reads.
const FORMAT: u8 = 1;

/// No command is nested more deeply: a request with the deepest transaction gives about half.
const MAX_DEPTH: usize = 128;

/// The bytes of a command beside its keys and values, at most.
const OVERHEAD_BYTES: usize = 96;

/// One command of the log. All that decides its outcome is in it or in the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Makes a session.
    #[serde(rename = "o")]
    OpenSession {
        /// How long it lives without a command of its own, in milliseconds of the cluster clock.
        ttl_ms: u64,
        /// How many replies it keeps; 0 counts as 1.
        window: u64,
        /// Refused where the state has this many sessions already.
        max_sessions: u64,
        /// Its id, [drawn] by whoever proposes it, and refused where it is taken; 0 and absent, as
        /// version 0.1.0 writes it, for the entry's index.
        #[serde(default, skip_serializing_if = "is_zero")]
        number: u64,
    },
    /// Moves a session's deadline.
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
        /// As [drawn].
        number: u64,
    },
    /// Advances the cluster clock, and ends the sessions and leases whose deadline it reaches.
    #[serde(rename = "t")]
    Clock {
        /// By how much, in milliseconds.
        advance_ms: u64,
        /// The leases that were renewed since it last advanced.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        renewed: Vec<u64>,
    },
    /// Sets how much of the newest changes every node keeps.
    #[serde(rename = "h")]
    KeepHistory {
        /// The most bytes, about; 0 keeps none.
        bytes: u64,
    },
    /// Tells what became of a write. If it was not executed it never will be.
    #[serde(rename = "q")]
    Resolve {
        /// Its session.
        session: u64,
        /// Its id there.
        id: u64,
    },
    /// What the holder of a token asks for.
    #[serde(rename = "u")]
    By {
        /// The token's number.
        token: u64,
        /// What is asked for; none of this kind.
        command: Box<Command>,
    },
    /// Executes a write, at most once within its session.
    #[serde(rename = "w")]
    Write {
        /// The session; 0 is none, and then the write is executed each time.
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

/// What random bits make the number of a session or of a store: at least 2^52, so that it is never
/// an index and most likely in no other store, and below 2^53, which JavaScript has exactly.
#[must_use]
pub fn drawn(chance: u64) -> u64 {
    (1 << 52) | (chance >> 12)
}

impl Command {
    /// The command as the log bears it.
    ///
    /// # Panics
    /// Never: writing numbers and bytes into memory cannot fail.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode_to(&mut out);
        out.freeze()
    }

    /// Adds the same to the end of a buffer.
    ///
    /// # Panics
    /// As [`encode`](Self::encode).
    pub fn encode_to(&self, out: &mut BytesMut) {
        self.encode_by(0, out);
    }

    /// Adds the command as one of the holder of a token; 0 for nobody's.
    ///
    /// # Panics
    /// As [`encode`](Self::encode).
    pub fn encode_by(&self, token: u64, out: &mut BytesMut) {
        out.reserve(OVERHEAD_BYTES + self.payload_bytes());
        out.put_u8(FORMAT);
        if token != 0 {
            pack::map(out, 1);
            pack::text(out, "u");
            pack::array(out, 2);
            pack::uint(out, token);
        }
        if !self.write_quickly(out) {
            let mut writer = (&mut *out).writer();
            rmp_serde::encode::write(&mut writer, self).expect("writes into memory cannot fail");
        }
    }

    /// Writes a put or an append without serde, in a fifth of the time, to the same bytes.
    fn write_quickly(&self, out: &mut BytesMut) -> bool {
        let Command::Write { session, id, acked, value_bytes, op } = self else { return false };
        let (name, fields, key, value, flag) = match op {
            WriteOp::Put { key, value, return_previous, lease: 0 } => {
                ("p", 3, key, value, Some(*return_previous))
            }
            WriteOp::Append { key, value } => ("a", 2, key, value, None),
            WriteOp::Put { .. }
            | WriteOp::Delete { .. }
            | WriteOp::CompareAndSwap { .. }
            | WriteOp::Increment { .. }
            | WriteOp::DeleteRange { .. }
            | WriteOp::Transaction(_)
            | WriteOp::GrantLease { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::Access(_)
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

    /// Reads what [`encode`](Self::encode) wrote. Keys and values may be parts of `bytes`, and of
    /// the whole batch that the entry arrived in: whoever keeps one copies it, or it would keep the
    /// batch alive as well.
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

    /// Reads what [`write_quickly`](Self::write_quickly) writes, in a part of `bytes`; nothing
    /// else, and no damage.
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

    /// The key that it is about, of a write to a single one.
    pub(super) fn key(&self) -> Option<&Bytes> {
        match self {
            Command::Write { op, .. } => op.key(),
            Command::By { command, .. } => command.key(),
            Command::OpenSession { .. }
            | Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Resolve { .. }
            | Command::Clock { .. } => None,
        }
    }

    /// Whether it changes who may do what.
    pub(super) fn changes_access(&self) -> bool {
        let command = if let Command::By { command, .. } = self { command } else { self };
        matches!(command, Command::Write { op: WriteOp::Access(_), .. })
    }

    /// The session that it is about, if there is one.
    pub(super) fn session(&self) -> Option<u64> {
        match self {
            Command::KeepAlive { session }
            | Command::CloseSession { session }
            | Command::Resolve { session, .. } => Some(*session),
            Command::Write { session, .. } => Some(*session).filter(|session| *session != 0),
            Command::By { command, .. } => command.session(),
            Command::OpenSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Clock { .. } => None,
        }
    }

    /// The bytes of its keys and values.
    fn payload_bytes(&self) -> usize {
        match self {
            Command::Write { op, .. } => op.payload_bytes(),
            Command::By { command, .. } => command.payload_bytes(),
            Command::OpenSession { .. }
            | Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Resolve { .. }
            | Command::Clock { .. } => 0,
        }
    }
}

/// The token and the command of a [`Command::By`].
fn by(body: &[u8]) -> Option<(u64, &[u8])> {
    let mut reader = Reader::new(body);
    let mut next = || reader.token().ok();
    if [next()?, next()?, next()?] != [Token::Map(1), Token::Str(b"u"), Token::Array(2)] {
        return None;
    }
    let token = next()?.uint()?;
    Some((token, reader.rest()))
}

/// Why bytes are not a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// There are none.
    Empty,
    /// The format byte is not one that this version reads.
    Format(u8),
    /// They are not MessagePack of a command: what the reader said.
    Malformed(String),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Empty => f.write_str("the command is empty"),
            CommandError::Format(format) => {
                write!(f, "the command is of format {format}, this version reads {FORMAT}")
            }
            CommandError::Malformed(what) => write!(f, "the command is malformed: {what}"),
        }
    }
}

impl std::error::Error for CommandError {}
