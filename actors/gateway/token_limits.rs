//! Keeps a client within [its token's share](quorate_state::fair_shares) of the connections and
//! sessions.

use quorate_core::gateway::Way;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{Admin, ErrorCode, Failure, Op};
use quorate_state::fair_shares::{self, Shareholder};
use quorate_state::kv::{Command, DEFAULT_CLOCK_INTERVAL, session_lifetime_ms};

use super::Client;
use crate::budget::{ConnectionSlot, Kind, SPARE};
use crate::gateway::auth::caller::Caller;
use crate::node_status::level_exchange::session_number;

/// One in this many of `limits.sessions` is kept from HTTP and gRPC clients without a token. Their
/// sessions are not tied to a connection, so they leak most easily.
const KEPT_FOR_WEBSOCKETS: u64 = 10;

impl Client {
    /// Charges the connection to the caller's token, as of its last check.
    ///
    /// # Errors
    /// If that token has its whole share. The connection is then closed.
    pub fn charge_connection(&self) -> Result<(), Failure> {
        let token = self.token().filter(|_| !self.is_repairing());
        self.meter().zip(token).map_or(Ok(()), |(meter, token)| meter.charge_to(token))
    }

    /// Keeps the connection open while a password is checked.
    pub fn begin_login(&self) {
        if let Some(meter) = self.meter() {
            meter.begins_login();
        }
    }

    /// Charges the connection to the user that has just got this login token.
    ///
    /// # Errors
    /// See [`Self::charge_connection`].
    pub fn charge_login(&self, token: &str) -> Result<(), Failure> {
        let user = Self::new(&self.gateway, self.way(), Caller::with_login(token), self.from);
        let number = user.caller().ok().and_then(|caller| caller.token());
        self.meter().zip(number).map_or(Ok(()), |(meter, number)| meter.charge_to(number))
    }

    /// Whether the caller was an operator of all keys at its last check.
    pub fn is_operator(&self) -> bool {
        self.known_caller().may(&Op::Admin(Admin::Snapshot)).is_ok()
    }

    /// Also charges a websocket to the token's share of its address.
    pub(crate) fn charge_websocket(&self) -> Result<Option<ConnectionSlot>, Failure> {
        if self.token().is_none() || self.is_repairing() {
            return Ok(None);
        }
        let slot = self.gateway.slots.take(Kind::Websocket(self.from), self.token().into())?;
        self.charge_connection()?;
        Ok(Some(slot))
    }

    /// Returns the command that opens a session, and the session's number.
    pub(crate) fn new_session(&self) -> Result<(Command, SessionId), Failure> {
        let max_sessions = self.most_sessions()?;
        let limits = &self.gateway.limits;
        let number = session_number();
        let ttl_ms = session_lifetime_ms(limits.session_ttl_ms, DEFAULT_CLOCK_INTERVAL);
        let open = Command::OpenSession {
            ttl_ms,
            window: limits.window,
            max_sessions,
            number: number.get(),
        };
        Ok((open, number))
    }

    /// The number of sessions in the cluster at which this client gets no more. It is checked again
    /// when the command is applied, so neither a burst nor a node that lags exceeds the share.
    fn most_sessions(&self) -> Result<u64, Failure> {
        let limit = self.gateway.settings.queues.sessions;
        let holder = Shareholder::from(self.token());
        if self.is_repairing() {
            // The nodes' own sessions may have taken the first spare ones.
            return Ok(limit + 2 * SPARE as u64);
        }
        if holder == Shareholder::Anybody {
            let is_websocket = matches!(self.way(), Way::Native | Way::Tunnel);
            return Ok(if is_websocket { limit } else { limit - limit / KEPT_FOR_WEBSOCKETS });
        }
        let shares = self.gateway.state.read().session_shares().clone();
        if shares.total() < limit && !shares.allows(holder, limit) {
            let text = fair_shares::refusal(shares.of(holder), "sessions", "limits.sessions");
            return Err(Failure::new(ErrorCode::Overloaded, text));
        }
        Ok(shares.limit_for(holder, limit))
    }

    /// Whether an operator runs a command that frees a resource.
    fn is_repairing(&self) -> bool {
        self.meter().is_some_and(|meter| meter.is_repair()) && self.is_operator()
    }
}
