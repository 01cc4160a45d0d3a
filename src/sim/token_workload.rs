//! The token admin: a client that creates and revokes the other clients' tokens.
//!
//! Each client always presents the same token. That token is valid from each time the token admin
//! creates it until the token admin revokes it.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{AccessOp, ErrorCode, Grant, Op, Role, Token, TokenHash};

use crate::chance::Chance;

/// The token admin's client id, which is higher than all others.
pub const TOKEN_ADMIN: u64 = 3_000_000;

/// The prefixes that tokens are limited to. Each is also a key, and is the exclusive end of the
/// previous prefix's range.
pub(crate) const AREAS: [&str; 3] = ["lease/a", "lease/b", "lease/c"];

/// What one token admin knows of the tokens.
#[derive(Debug)]
pub struct TokenWorkload {
    chance: Chance,
    /// For each client, whether the token admin believes that its token exists.
    given: Vec<bool>,
}

/// The name of a client's token.
fn name(client: u64) -> String {
    format!("t{client}")
}

/// A client's grant in runs with limited tokens. Other clients' keys can sort before, between and
/// after this client's keys.
#[must_use]
pub fn grant_of(client: u64) -> Grant {
    let [a, b, c] = AREAS;
    let (role, areas) = match client % 6 {
        1 => (Role::Operator, vec![]),
        2 => (Role::Writer, vec![a]),
        3 => (Role::Admin, vec![b]),
        4 => (Role::Writer, vec![a, c]),
        5 => (Role::Reader, vec![b, c]),
        _ => (Role::Writer, vec![c]),
    };
    Grant { role, prefixes: areas.into_iter().map(Bytes::from).collect() }
}

/// When limited tokens expire. No node of the simulator compares this with a clock.
pub const ENDS_AT: u64 = 1_000;

/// A stand-in for the hash of a client's token.
#[must_use]
pub fn hash(client: u64) -> TokenHash {
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&client.to_le_bytes());
    hash
}

/// The client whose token an operation creates or revokes, and `true` if it revokes.
#[must_use]
pub fn whose(op: &Op) -> Option<(u64, bool)> {
    let (name, takes) = match op {
        Op::Access(AccessOp::Create { token, .. }) => (&token.name, false),
        Op::Access(AccessOp::Revoke(name)) => (name, true),
        _ => return None,
    };
    Some((name.strip_prefix('t')?.parse().ok()?, takes))
}

impl TokenWorkload {
    /// A token admin that has created no tokens yet.
    #[must_use]
    pub fn new(seed: u64, clients: u64) -> Self {
        let chance = Chance::stream(seed, "warden", 0, 0);
        Self { chance, given: vec![false; usize::try_from(clients).unwrap_or(0)] }
    }

    /// Learns from the outcome of a call.
    pub fn learn(&mut self, op: &Op, outcome: &Outcome) {
        let Some((client, takes)) = whose(op) else { return };
        let is_so = match outcome {
            Outcome::Done(_) => true,
            // The token was already in the requested state.
            Outcome::NotExecuted(failure) => {
                matches!(failure.code, ErrorCode::NotFound | ErrorCode::BadRequest)
            }
            Outcome::Unreachable { .. } | Outcome::Unknown { .. } => false,
        };
        let place = usize::try_from(client).ok().and_then(|client| client.checked_sub(1));
        if let Some(given) = place.and_then(|place| self.given.get_mut(place)).filter(|_| is_so) {
            *given = !takes;
        }
    }

    /// The next call: creates a missing token, or may revoke an existing one.
    pub fn call(&mut self, limited_tokens: bool) -> Op {
        let without = self.given.iter().position(|given| !given);
        let any = usize::try_from(self.chance.below(self.given.len().max(1) as u64)).unwrap_or(0);
        let place = without.filter(|_| self.chance.percent(70)).unwrap_or(any);
        let client = place as u64 + 1;
        if self.given.get(place) == Some(&true) {
            // Limited tokens must last long enough for their holders to get in each other's way.
            if limited_tokens && self.chance.percent(95) {
                return Op::Ping;
            }
            return Op::Access(AccessOp::Revoke(name(client)));
        }
        let grant = if limited_tokens { grant_of(client) } else { Grant::of(Role::Writer) };
        let ends_at = if limited_tokens { ENDS_AT } else { 0 };
        let token = Token { name: name(client), grant, ends_at };
        Op::Access(AccessOp::Create { token, hash: hash(client) })
    }
}
