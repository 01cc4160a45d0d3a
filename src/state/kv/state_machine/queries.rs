//! What each token holds of the replicated resources, for their [shares](crate::fair_shares).

use bytes::Bytes;
use quorate_protocol::types::SessionId;

use super::StateMachine;
use crate::fair_shares::{Shareholder, Shares};
use crate::kv::overwrite_budget::Extent;
use crate::kv::{Claim, Command};

impl StateMachine {
    /// How many sessions each token has.
    #[must_use]
    pub fn session_shares(&self) -> &Shares {
        &self.sessions.shares
    }

    /// How many leases each token has.
    #[must_use]
    pub fn lease_shares(&self) -> &Shares {
        &self.data.leases.shares
    }

    /// Each token's part of [`Claim::all_overwrites`].
    #[must_use]
    pub fn overwrite_shares(&self) -> &Shares {
        &self.overwrites.0
    }

    /// What an encoded command would add now, and what its token holds.
    #[must_use]
    pub fn claim(&self, command: &Bytes) -> Claim {
        let token = Command::decode(command).ok().and_then(|it| it.token());
        Claim {
            growth: self.growth(command),
            token,
            leases: self.lease_shares().of(token.into()),
            overwrites: self.overwrite_shares().of(token.into()),
            all_overwrites: self.overwrite_shares().total(),
        }
    }

    /// The sessions whose token is revoked, or whose user is deleted, if there are more than `few`.
    /// The iterator has its own copy of the sessions, so it needs no lock on the state.
    pub fn abandoned_sessions(&self, few: u64) -> impl Iterator<Item = SessionId> + use<> {
        let is_gone = |(holder, _): &(Shareholder, u64)| {
            holder.token().is_some_and(|token| self.access.is_gone(token))
        };
        let gone: Shares = self.session_shares().holders().filter(is_gone).collect();
        let sessions = (gone.total() > few).then(|| self.sessions.clone());
        sessions.into_iter().flat_map(move |sessions| {
            let abandoned = sessions.list().filter(|session| gone.of(session.token.into()) > 0);
            abandoned.map(|session| session.id).collect::<Vec<_>>()
        })
    }

    pub(super) fn extent(&self) -> Extent {
        let account = self.account();
        let items = self.data.map().len() as u64 + self.data.leases.len();
        Extent { bytes: account.keys + account.leases, items }
    }
}
