//! Charges each connection to a share: to its address at first, and then to the first token that it
//! shows. A connection beyond its share is closed, because a program that leaks never closes it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_protocol::wire::client::{Failure, Mode};
use quorate_state::shares::{is_greedy, may_take};

use super::{Meter, Register};
use crate::budget::Kind;
use crate::runtime::tasks;

/// Holders from this number on are addresses. The numbers of tokens and users are far lower.
const FIRST_ADDRESS: u64 = 1 << 63;

/// How long a refused connection stays open, so that its refusal can be sent.
const LINGER: Duration = Duration::from_millis(200);

pub(super) fn of_address(address: IpAddr) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(address) | FIRST_ADDRESS
}

impl Meter {
    /// Charges the connection to a token, unless it has shown one before.
    pub(crate) fn charge_to(self: &Arc<Self>, token: u64) -> Result<(), Failure> {
        let holder = self.holder.load(Relaxed);
        if holder >= FIRST_ADDRESS {
            self.register.places.pass_connection(holder, token).inspect_err(|_| self.dismiss())?;
            self.holder.store(token, Relaxed);
        }
        Ok(())
    }

    /// Whether the program says that it frees a resource.
    pub(crate) fn is_repair(&self) -> bool {
        self.is_repair.load(Relaxed)
    }

    /// Whether tokens are required, and the connections without one exceed this address's share.
    #[must_use]
    pub fn exceeds_address_share(&self) -> bool {
        let access = self.register.view.access.get();
        let holder = self.holder.load(Relaxed);
        if holder < FIRST_ADDRESS || access.is_none_or(|(it, _)| it.mode() != Mode::Require) {
            return false;
        }
        let (held, free) = self.register.held_and_free(holder);
        !may_take(holder, held - 1, free + 1)
    }

    /// Closes a refused connection: soon, or at once if many others wait for that.
    pub(crate) fn dismiss(self: &Arc<Self>) {
        let (held, free) = self.register.held_and_free(self.holder.load(Relaxed));
        if held > free {
            return self.cut();
        }
        let meter = Arc::downgrade(self);
        tasks::spawn(async move {
            tokio::time::sleep(LINGER).await;
            meter.upgrade().inspect(|meter| meter.cut());
        });
    }
}

impl Register {
    fn held_and_free(&self, holder: u64) -> (u64, u64) {
        let shares = self.places.shares(Kind::Connection);
        (shares.of(holder), self.places.limit(Kind::Connection).saturating_sub(shares.total()))
    }
}

impl super::Census {
    /// Closes the connections of a revoked token that holds most of them. Those of other revoked
    /// tokens stay open, because a proxy may use them for other clients.
    pub(crate) fn close_abandoned(&self) {
        let Some((holder, _)) = self.own.places.shares(Kind::Connection).largest() else { return };
        let (held, free) = self.own.held_and_free(holder);
        let is_gone = || self.own.view.access.get().is_some_and(|(it, _)| it.is_gone(holder));
        if holder < FIRST_ADDRESS && is_greedy(held, free) && is_gone() {
            let meters = self.registers().into_iter().flat_map(|register| register.meters());
            meters.filter(|it| it.holder.load(Relaxed) == holder).for_each(|meter| meter.cut());
        }
    }
}
