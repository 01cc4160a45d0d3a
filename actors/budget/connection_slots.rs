//! Counts the connections and streams that each token keeps open. Nobody waits for these: beyond
//! [its share](quorate_state::fair_shares), a token is refused.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_state::fair_shares::{self, Shareholder, Shares};
use quorate_sync::Mutex;

use super::Pool;
use crate::settings::Queues;

/// A resource with a limit of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The node's client connections.
    Connection,
    /// The websockets from one address.
    Websocket(Option<IpAddr>),
    /// The streams and waiting locks of etcd's API.
    Stream,
    /// Streams without a valid token, which stay open until their client has read the refusal.
    RefusedStream,
    /// The bytes of memory of streams and watches.
    Memory,
}

impl Kind {
    /// The resource in the plural, and the setting that limits it.
    pub(crate) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Connection => ("connections", "limits.connections"),
            Self::Websocket(_) => ("websockets from one address", "limits.connections_per_address"),
            Self::Stream | Self::RefusedStream => ("streams", "limits.watches"),
            Self::Memory => ("bytes in streams and watches", "runtime.memory_bytes"),
        }
    }
}

/// The slots of one node.
#[derive(Debug)]
pub struct ConnectionSlots {
    queues: Queues,
    pool: Arc<Pool>,
    held: Mutex<BTreeMap<Kind, Shares>>,
    /// Until this moment, the next gRPC connection is taken for one that was just displaced.
    pub(crate) redial_until: AtomicU64,
}

/// One slot, which is held until this value is dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    kind: Kind,
    holder: Shareholder,
}

impl ConnectionSlots {
    pub(crate) fn new(queues: &Queues, pool: &Arc<Pool>) -> Arc<Self> {
        Arc::new(Self {
            queues: *queues,
            pool: Arc::clone(pool),
            held: Mutex::default(),
            redial_until: AtomicU64::new(0),
        })
    }

    pub(crate) fn limit(&self, kind: Kind) -> u64 {
        let limit = match kind {
            Kind::Connection => self.queues.connections,
            Kind::Websocket(_) => self.queues.connections_per_address,
            Kind::Stream | Kind::RefusedStream => self.queues.watches.watches,
            Kind::Memory => return self.pool.for_streams(),
        };
        limit as u64
    }

    /// Takes a slot.
    ///
    /// # Errors
    /// If the holder has its whole share, or no slot is free.
    pub fn take(
        self: &Arc<Self>,
        kind: Kind,
        holder: Shareholder,
    ) -> Result<ConnectionSlot, Failure> {
        self.change(kind, |shares| {
            self.check_share(kind, shares, holder).map(|()| shares.add(holder, 1))
        })?;
        Ok(ConnectionSlot { slots: Arc::clone(self), kind, holder })
    }

    /// Checks that a holder may take more of a resource.
    pub(crate) fn check(&self, kind: Kind, holder: Shareholder) -> Result<(), Failure> {
        self.change(kind, |shares| self.check_share(kind, shares, holder))
    }

    /// Charges a connection to another holder, if that one's share has room.
    pub(crate) fn pass_connection(
        &self,
        from: Shareholder,
        to: Shareholder,
    ) -> Result<(), Failure> {
        self.change(Kind::Connection, |shares| {
            // The connection is open already, so its own slot is free, even on a full node.
            let free = self.limit(Kind::Connection).saturating_sub(shares.total()) + 1;
            if !fair_shares::may_take(to, shares.of(to), free) {
                return Err(self.refusal(Kind::Connection, shares, to));
            }
            shares.remove(from, 1);
            shares.add(to, 1);
            Ok(())
        })
    }

    /// How many slots of a kind each holder has.
    #[must_use]
    pub fn shares(&self, kind: Kind) -> Shares {
        self.held.lock().get(&kind).cloned().unwrap_or_default()
    }

    /// The kinds of which at least half is taken.
    pub(crate) fn crowded(&self) -> Vec<(Kind, Shares)> {
        let held = self.held.lock();
        let crowded = held.iter().filter(|(kind, it)| it.total() * 2 >= self.limit(**kind));
        crowded.map(|(kind, shares)| (*kind, shares.clone())).collect()
    }

    pub(crate) fn change<T>(&self, kind: Kind, change: impl FnOnce(&mut Shares) -> T) -> T {
        let mut held = self.held.lock();
        let shares = held.entry(kind).or_default();
        let result = change(shares);
        if shares.total() == 0 {
            held.remove(&kind);
        }
        result
    }

    fn check_share(&self, kind: Kind, shares: &Shares, holder: Shareholder) -> Result<(), Failure> {
        let is_allowed = shares.allows(holder, self.limit(kind));
        if is_allowed { Ok(()) } else { Err(self.refusal(kind, shares, holder)) }
    }

    fn refusal(&self, kind: Kind, shares: &Shares, holder: Shareholder) -> Failure {
        let (limit, (what, setting)) = (self.limit(kind), kind.words());
        let text = if shares.total() >= limit {
            format!("this node has reached its limit of {limit} {what} ({setting})")
        } else {
            fair_shares::refusal(shares.of(holder), what, setting)
        };
        Failure::new(ErrorCode::Overloaded, text)
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.slots.change(self.kind, |shares| shares.remove(self.holder, 1));
    }
}
