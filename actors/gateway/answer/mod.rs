//! The only form in which a transport takes an answer.
//!
//! **All that an answer keeps alive is charged to its connection, until its last piece is taken.**
//! A protocol describes the bytes as a [`Body`], and makes a [`ChargedAnswer`] of it. That never
//! waits and never fails, so it is safe after a write. The transport then asks for one piece at a
//! time, as its socket takes them.
//!
//! Waiting for room comes earlier: a connection without room (`Account::has_room`) is not read.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use quorate_state::kv::{LargeValues, Loan, Lost, Value};

use super::Client;
use crate::budget::{
    Account, Budget, Charge, Owner, Purpose, SHORT_LOAD_BYTES, SharedCharge, SharedValue, Turn,
};
use crate::runtime::value_reads;

mod body;
pub(crate) mod native;
#[cfg(test)]
mod tests;

pub use body::{Body, Form};
use body::{Kept, Part, SHORT_BYTES};

/// An answer on its way to a socket.
pub struct ChargedAnswer {
    /// How many bytes are not handed out yet.
    length: usize,
    /// The bytes that come first.
    encoded: Bytes,
    /// Whether `encoded` is the rest of a longer buffer.
    has_begun: bool,
    charge: Charge,
    rest: Option<Box<Rest>>,
}

/// The parts of an answer that are not encoded yet.
struct Rest {
    parts: VecDeque<Part>,
    account: Arc<Account>,
    _entries: Charge,
    _values: Option<SharedCharge>,
    loads: (Budget, Owner),
    /// What others wait for, if values were loaded before the answer was made.
    loaded: Option<Box<dyn Send>>,
    /// The turn and the charge of the first part, if that is a long value of the store.
    turn: Option<Turn>,
    current: Option<SharedCharge>,
}

impl Client {
    /// Charges an answer to this client's connection.
    pub fn answer(&self, body: Body) -> ChargedAnswer {
        let loads = || (self.gateway.budgets.loads.clone(), self.owner());
        let loaded = self.permits.loaded.take().map(|turn| Box::new(turn) as Box<dyn Send>);
        ChargedAnswer::new(&self.account(), body, loads).holding(loaded)
    }
}

impl ChargedAnswer {
    /// Charges an answer that is encoded already. A long one counts as a list, so that further calls
    /// of its kind wait for it.
    #[must_use]
    pub fn encoded(account: &Arc<Account>, encoded: Bytes) -> Self {
        let bytes = encoded.len() as u64;
        let charge = account.charge(Purpose::of_list(bytes), bytes);
        Self { length: encoded.len(), encoded, has_begun: false, charge, rest: None }
    }

    /// Like [`Client::answer`]. `loads` names the budget and the owner for values in files.
    pub fn new(
        account: &Arc<Account>,
        mut body: Body,
        loads: impl FnOnce() -> (Budget, Owner),
    ) -> Self {
        if body.parts.is_empty() {
            return Self::encoded(account, body.encoded.freeze());
        }
        let length = body.length();
        let Kept { own_bytes, short_value_bytes, long_values } = std::mem::take(&mut body.kept);
        let frame_bytes = 2 * body.encoded.capacity() + 2 * size_of_val(&body.parts[..]);
        let mut parts = VecDeque::new();
        let encoded = body.unfold(&mut parts).freeze();
        let rest = Rest {
            parts,
            account: Arc::clone(account),
            _entries: account.charge(Purpose::of_list(own_bytes as u64), own_bytes as u64),
            _values: (!long_values.is_empty()).then(|| account.share(long_values)),
            loads: loads(),
            loaded: None,
            turn: None,
            current: None,
        };
        let bytes = size_of::<Rest>() + frame_bytes + short_value_bytes;
        let charge = account.charge(Purpose::Replies, bytes as u64);
        Self { length, encoded, has_begun: false, charge, rest: Some(Box::new(rest)) }
    }

    /// Keeps the turn for loaded values for as long as the answer has them.
    pub(crate) fn holding(mut self, loaded: Option<Box<dyn Send>>) -> Self {
        if let Some(rest) = &mut self.rest {
            rest.loaded = loaded;
        }
        self
    }

    /// How many bytes are left.
    #[must_use]
    pub fn length(&self) -> usize {
        self.length
    }

    /// Whether all bytes exist already.
    #[must_use]
    pub fn is_encoded(&self) -> bool {
        self.rest.is_none()
    }

    /// Whether other readers of values in files may be waiting for this answer to be sent.
    #[must_use]
    pub fn has_loaded_values(&self) -> bool {
        self.rest.as_ref().is_some_and(|rest| rest.loaded.is_some() || rest.turn.is_some())
    }

    /// The same answer with a few bytes around it.
    #[must_use]
    pub fn between(mut self, before: &[u8], after: &'static [u8]) -> Self {
        self.length += before.len() + after.len();
        self.charge.add(before.len() + after.len());
        let end: &[u8] = match &mut self.rest {
            Some(rest) => {
                rest.parts.push_back(Part::Bytes(Bytes::from_static(after), Form::Raw));
                &[]
            }
            None => after,
        };
        self.encoded = [before, &self.encoded, end].concat().into();
        self
    }

    /// All bytes, if they exist already and are at most `most`.
    pub fn take_whole(&mut self, most: usize) -> Option<Bytes> {
        let is_at_hand = self.is_encoded() && !self.has_begun && self.length <= most;
        is_at_hand.then(|| self.encoded.split_to(std::mem::take(&mut self.length)))
    }

    /// The next piece, of about `most` bytes. It shares no memory with the rest of the answer, and
    /// the caller charges it if it has to wait.
    ///
    /// # Errors
    /// If a value was lost after it had been verified. The transport must then break the answer
    /// off, because its length may have been sent.
    pub async fn piece(&mut self, most: usize) -> Result<Bytes, Lost> {
        match self.take_whole(most) {
            Some(whole) => Ok(whole),
            // Boxed, so that the future of every call stays small.
            None => Box::pin(self.encode_piece(most)).await,
        }
    }

    async fn encode_piece(&mut self, most: usize) -> Result<Bytes, Lost> {
        let most = most.min(self.length);
        let mut piece = BytesMut::with_capacity(self.length.min(most + 2 * SHORT_BYTES));
        self.fill(&mut piece, most)?;
        while piece.len() < most {
            let rest = self.rest.as_mut().expect("an answer is shorter than it was measured");
            let _loan = rest.load(most - piece.len()).await;
            self.fill(&mut piece, most)?;
        }
        Ok(piece.freeze())
    }

    /// Appends all bytes of an answer that has no [value of the store](Body::value).
    pub(crate) fn write_to(mut self, out: &mut BytesMut) {
        out.reserve(self.length);
        let end = out.len() + self.length;
        let filled = self.fill(out, end);
        assert!(filled.is_ok() && self.length == 0, "an answer needs a file");
    }

    /// Appends to `out` until it has `most` bytes, or the next value needs its file.
    fn fill(&mut self, out: &mut BytesMut, most: usize) -> Result<(), Lost> {
        let before = out.len();
        let count = self.encoded.len().min(most.saturating_sub(before));
        out.extend_from_slice(&self.encoded[..count]);
        self.encoded.advance(count);
        self.has_begun = true;
        if let Some(rest) = &mut self.rest {
            rest.fill(out, most)?;
        }
        let left = self.length.checked_sub(out.len() - before);
        self.length = left.expect("an answer is longer than it was measured");
        Ok(())
    }
}

impl Rest {
    fn fill(&mut self, out: &mut BytesMut, most: usize) -> Result<(), Lost> {
        while out.len() < most
            && let Some(part) = self.parts.front_mut()
        {
            let room = most - out.len();
            match part {
                Part::Value(value, _) if value.needs_file() => break,
                Part::Value(value, form) => {
                    let bytes = value.read()?;
                    if bytes.len() > form.bytes_for(room) {
                        self.current = Some(self.account.share(vec![SharedValue::of(&bytes)]));
                    }
                    *part = Part::Bytes(bytes, *form);
                }
                Part::Bytes(bytes, form) => {
                    let count = bytes.len().min(form.bytes_for(room));
                    form.write(&bytes[..count], out);
                    bytes.advance(count);
                    if bytes.is_empty() {
                        self.parts.pop_front();
                        self.turn = None;
                        self.current = None;
                    }
                }
                Part::List(write_next) => {
                    let mut body = Body::from(std::mem::take(out));
                    while body.length() < most && write_next(&mut body) {}
                    if body.length() < most {
                        self.parts.pop_front();
                    }
                    *out = body.unfold(&mut self.parts);
                }
            }
        }
        Ok(())
    }

    /// Loads the value that is next. A long one needs a turn. With a short one come the short ones
    /// that follow within `room`.
    async fn load(&mut self, room: usize) -> (Loan, Charge) {
        let Some(Part::Value(first, _)) = self.parts.front() else {
            panic!("an answer is shorter than it was measured")
        };
        // An answer that has a turn must not wait for a second one.
        if first.len() > SHORT_LOAD_BYTES && self.loaded.is_none() && self.turn.is_none() {
            let (budget, owner) = &self.loads;
            // The budget has no limit on its waiters, so it refuses nobody.
            self.turn = budget.take(*owner, first.len()).await.ok();
        }
        let mut values: Vec<&Value> = vec![first];
        let mut bytes = first.len();
        for part in self.parts.iter().skip(1) {
            match part {
                Part::Value(value, _) if bytes + value.len() <= room.min(SHORT_LOAD_BYTES) => {
                    bytes += value.len();
                    values.push(value);
                }
                Part::Bytes(..) => {}
                Part::Value(..) | Part::List(_) => break,
            }
        }
        let values: LargeValues = values.into_iter().collect();
        let charge = self.account.charge(Purpose::Replies, bytes as u64);
        (value_reads::load(Some(values)).await, charge)
    }
}
