//! Charges each connection to a share: to its address at first, and then to the first token that it
//! shows. A connection beyond its share is closed, because a program that leaks never closes it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_core::gateway::Way;
use quorate_protocol::types::{Moment, TokenId};
use quorate_protocol::wire::client::{Failure, Mode};
use quorate_state::fair_shares::{Shareholder, is_greedy};

use super::{Meter, Register};
use crate::budget::Kind;
use crate::runtime::tasks;

/// Holders from this number on are addresses. The numbers of tokens and users are far lower.
const FIRST_ADDRESS: u64 = 1 << 63;

/// How long a refused connection stays open, so that its refusal can be sent.
const LINGER: Duration = Duration::from_millis(200);

/// A gRPC connection is not displaced for this long after it opens, or after it begins a login.
pub(super) const FIRST_CALL: Duration = Duration::from_millis(500);
const LOGIN: Duration = Duration::from_secs(15);

/// A gRPC client whose connection is closed dials again within this time.
const REDIAL: Duration = Duration::from_millis(100);

/// The [`Shareholder`] of a connection, in one word that other threads can read.
#[derive(Debug)]
pub(super) struct ConnectionOwner(AtomicU64);

impl ConnectionOwner {
    pub(super) fn of_address(address: IpAddr) -> Self {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(address);
        Self(AtomicU64::new(hash | FIRST_ADDRESS))
    }

    pub(super) fn get(&self) -> Shareholder {
        match self.0.load(Relaxed) {
            hash @ FIRST_ADDRESS.. => Shareholder::Address(hash),
            token => TokenId::new(token).into(),
        }
    }

    fn set(&self, token: TokenId) {
        self.0.store(token.get(), Relaxed);
    }
}

impl Meter {
    /// Charges the connection to a token, unless it has shown one before.
    pub(crate) fn charge_to(self: &Arc<Self>, token: TokenId) -> Result<(), Failure> {
        let holder = self.holder.get();
        if let Shareholder::Address(_) = holder {
            let to = Shareholder::Token(token);
            self.register.slots.pass_connection(holder, to).inspect_err(|_| self.dismiss())?;
            self.holder.set(token);
        }
        Ok(())
    }

    /// Whether the program says that it frees a resource.
    pub(crate) fn is_repair(&self) -> bool {
        self.is_repair.load(Relaxed)
    }

    /// Whether a new gRPC connection may stay.
    ///
    /// A leaked client dials again whenever it is closed, and shows no token. At an address that has
    /// many of those, a new connection displaces one. The next dial is refused, so that the displaced
    /// client waits for its backoff instead of displacing another.
    #[must_use]
    pub fn makes_room_for_grpc(&self) -> bool {
        if !self.exceeds_address_share() {
            return true;
        }
        let (now, redial) =
            (self.register.node_status.clock.now(), &self.register.slots.redial_until);
        if now < Moment(redial.swap(0, Relaxed)) {
            return false;
        }
        let is_silent = |other: &Arc<Self>| {
            other.holder.get() == self.holder.get()
                && other.speaks_grpc()
                && !other.is_closed()
                && now > Moment(other.safe_until.load(Relaxed))
        };
        let Some(silent) = self.register.meters().into_iter().find(is_silent) else { return false };
        redial.store((now + REDIAL).0, Relaxed);
        silent.cut();
        true
    }

    pub(crate) fn begins_login(&self) {
        self.safe_until.store((self.register.node_status.clock.now() + LOGIN).0, Relaxed);
    }

    pub(super) fn speaks_grpc(&self) -> bool {
        self.way.load(Relaxed) == Way::EtcdGrpc as u8
    }

    /// Whether tokens are required, and this address's connections without one take more of the last
    /// eighth than is free.
    pub(crate) fn exceeds_address_share(&self) -> bool {
        let access = self.register.state.access.get();
        let holder = self.holder.get();
        if !matches!(holder, Shareholder::Address(_))
            || access.is_none_or(|(it, _)| it.mode() != Mode::Require)
        {
            return false;
        }
        let (held, free) = self.register.held_and_free(holder);
        held > free + 1 && free < self.register.slots.limit(Kind::Connection) / 8
    }

    /// Closes a refused connection: soon, or at once if many others wait for that.
    pub(crate) fn dismiss(self: &Arc<Self>) {
        let (held, free) = self.register.held_and_free(self.holder.get());
        if held > free {
            return self.cut();
        }
        let meter = Arc::downgrade(self);
        tasks::spawn(async move {
            tokio::time::sleep(LINGER).await;
            if let Some(meter) = meter.upgrade() {
                meter.cut();
            }
        });
    }
}

impl Register {
    fn held_and_free(&self, holder: Shareholder) -> (u64, u64) {
        let shares = self.slots.shares(Kind::Connection);
        (shares.of(holder), self.slots.limit(Kind::Connection).saturating_sub(shares.total()))
    }
}

impl super::ClientStats {
    /// Closes the connections of a revoked token that holds most of them. Those of other revoked
    /// tokens stay open, because a proxy may use them for other clients. So do those of gRPC clients,
    /// which would dial again.
    pub(crate) fn close_abandoned(&self) {
        let Some((holder, _)) = self.own.slots.shares(Kind::Connection).largest() else { return };
        let Some(token) = holder.token() else { return };
        let (held, free) = self.own.held_and_free(holder);
        let is_gone = || self.own.state.access.get().is_some_and(|(it, _)| it.is_gone(token));
        if is_greedy(held, free) && is_gone() {
            let meters = self.registers().into_iter().flat_map(|register| register.meters());
            meters
                .filter(|it| it.holder.get() == holder && !it.speaks_grpc())
                .for_each(|meter| meter.cut());
        }
    }
}
