//! Who speaks to this node: what the token that was shown is worth, and whether it still is.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::wire::client::{ErrorCode, Failure, Grant, Lease, Mode, Op, TokenHash};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::shared::view::View;

/// What those are called in messages and logs who show no token.
const ANYBODY: &str = "anybody";

/// Somebody who has shown a token, or none.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    shown: Option<TokenHash>,
    /// The token's number; 0 without one that counts.
    token: u64,
    name: String,
    /// Nothing before it was looked at.
    grant: Option<Grant>,
    ends_at: u64,
    /// How often the tokens had changed when it was looked at.
    seen: Option<u64>,
}

impl Caller {
    /// Who shows this; not looked at yet.
    pub(crate) fn showing(token: Option<&str>) -> Self {
        let shown = token.map(|token| Sha256::digest(token.as_bytes()).into());
        let name = ANYBODY.to_owned();
        let grant = None;
        Self { shown, token: 0, name, grant, ends_at: 0, seen: None }
    }

    /// The token's number, for the log.
    pub(crate) fn token(&self) -> u64 {
        self.token
    }

    /// What the log calls them.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Looks at the token where that is due: the first time, when tokens have changed, and at its end.
    ///
    /// # Errors
    /// When it is worth nothing here, or none was shown and one is asked for.
    pub(crate) fn look(&mut self, view: &View) -> Result<(), Failure> {
        let is_over = self.ends_at != 0 && now() >= self.ends_at;
        if self.seen == Some(view.access.changes()) && !is_over {
            return Ok(());
        }
        self.grant = None;
        let Some((access, changes)) = view.access.get() else {
            return Err(unknown("this node does not know yet who may do what"));
        };
        let shown = self.shown.filter(|_| access.mode() != Mode::Off);
        // Each is compared, and to its end: how long it takes tells nothing.
        let found = shown.and_then(|shown| {
            access.tokens().fold(None, |found, (number, known)| {
                let is_it = bool::from(known.hash[..].ct_eq(&shown[..]));
                if is_it { Some((number, &known.token)) } else { found }
            })
        });
        if let Some((number, token)) = found {
            if token.ends_at != 0 && now() >= token.ends_at {
                return Err(unknown(&format!("token \"{}\" has ended", token.name)));
            }
            self.token = number;
            self.name = token.name.clone();
            self.ends_at = token.ends_at;
            self.grant = Some(token.grant.clone());
        } else {
            self.token = 0;
            self.name = ANYBODY.to_owned();
            self.ends_at = 0;
            self.grant = access.of_anybody();
        }
        if self.grant.is_none() {
            return Err(unknown(match self.shown {
                Some(_) => "the token is not known here, or was revoked",
                None => "the cluster asks for a token, and none was shown",
            }));
        }
        self.seen = Some(changes);
        Ok(())
    }

    /// Whether they may do that.
    ///
    /// # Errors
    /// What they lack.
    pub(crate) fn may(&self, op: &Op) -> Result<(), Failure> {
        match &self.grant {
            Some(grant) => grant.permits(&self.name, op),
            None => Err(unknown("nobody has looked at the token")),
        }
    }

    /// Whether there are keys that are not theirs.
    pub(crate) fn is_limited(&self) -> bool {
        self.grant.as_ref().is_none_or(|grant| !grant.is_for_all_keys())
    }

    /// See [`Grant::restrict`].
    pub(crate) fn restrict(&self, lease: &mut Lease) -> bool {
        match &self.grant {
            Some(grant) => grant.restrict(lease),
            None => lease.keys.take().is_none(),
        }
    }
}

fn unknown(why: &str) -> Failure {
    let text = format!("{why}: see --token-file, QUORATE_TOKEN_FILE or `Authorization: Bearer`");
    Failure::new(ErrorCode::Unauthenticated, text)
}

/// Seconds since 1970, by this node's clock.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
