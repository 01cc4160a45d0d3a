//! What is known of one connection, or of a group of closed ones.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_protocol::types::Moment;

use super::report::Scope;
use super::request_summary::Activity;
use super::samples::{Sample, Samples};

/// The most leases that are counted for one client.
pub(super) const LEASES: usize = 1_000;

/// Which token or user a connection has presented.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    #[default]
    Unknown,
    /// The number of a token or user; 0 for none.
    Token(u64),
    /// More than one, as on a proxy's connection.
    Several,
}

/// Who a client is. Closed connections with the same identity count as one client.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    pub(super) host: Option<IpAddr>,
    pub(super) owner: Owner,
    /// The name of the latest token or user.
    pub(super) user: String,
    pub(super) program: String,
    /// Empty until the connection is known to be a client's, and not a health check.
    pub(super) protocol: &'static str,
}

impl Identity {
    /// The shared identity of the closed connections that exceed the limit on groups.
    pub(super) fn others() -> Self {
        Self { owner: Owner::Several, protocol: "any", ..Self::default() }
    }

    /// The user name to show. It ends in "and others" if there were several users, so that the
    /// latest one is not blamed for all requests.
    pub(super) fn users(&self) -> String {
        let is_shared = self.owner == Owner::Several && !self.user.is_empty();
        format!("{}{}", self.user, if is_shared { " and others" } else { "" })
    }

    pub(super) fn is_in(&self, scope: Scope) -> bool {
        !self.protocol.is_empty()
            && match scope {
                Scope::All => true,
                Scope::Token(token) => self.owner == Owner::Token(token),
            }
    }
}

/// What a client has used.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) requests: u64,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) waited_us: u64,
    pub(super) closed: u64,
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.waited_us += other.waited_us;
        self.closed += other.closed;
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Period {
    pub(super) counts: Counts,
    pub(super) samples: Samples,
}

/// A client's slowest request of a period.
#[derive(Clone, Debug)]
pub(super) struct Slow {
    pub(super) who: Identity,
    pub(super) from: SocketAddr,
    pub(super) activity: Activity,
    pub(super) took: Duration,
    pub(super) ended: Moment,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) who: Identity,
    pub(super) current: Period,
    pub(super) previous: Period,
    pub(super) slowest: Option<Slow>,
    /// The leases that the client was granted or has renewed. Some may have ended since.
    pub(super) leases: BTreeSet<u64>,
    /// The latest watch. It shows what a client does even if it sends no more requests.
    pub(super) watched: Option<Activity>,
}

impl Tally {
    pub(super) fn of(who: Identity) -> Self {
        Self { who, ..Self::default() }
    }

    /// Adds another tally of the same client.
    pub(super) fn add(&mut self, other: Self) {
        let pairs = [(&mut self.current, other.current), (&mut self.previous, other.previous)];
        for (own, other) in pairs {
            own.counts.add(other.counts);
            own.samples.extend(other.samples);
        }
        let both = self.slowest.take().into_iter().chain(other.slowest);
        self.slowest = both.max_by_key(|slow| slow.took);
        other.leases.into_iter().for_each(|lease| self.hold(lease));
    }

    pub(super) fn hold(&mut self, lease: u64) {
        // If the set is full, drop another lease and keep the new one. A group of closed
        // connections never removes its ended leases, so they would otherwise fill the set forever.
        if self.leases.insert(lease) && self.leases.len() > LEASES {
            let first = self.leases.first().copied();
            _ = if first == Some(lease) { self.leases.pop_last() } else { self.leases.pop_first() };
        }
    }

    /// Begins a new period, and returns the slowest request of the one that ends.
    pub(super) fn end_period(&mut self) -> Option<Slow> {
        let next = Period { counts: Counts::default(), samples: self.current.samples.next() };
        self.previous = std::mem::replace(&mut self.current, next);
        self.slowest.take()
    }

    /// The counts of both periods.
    pub(super) fn counts(&self) -> Counts {
        let mut counts = self.previous.counts;
        counts.add(self.current.counts);
        counts
    }

    /// The samples of both periods.
    pub(super) fn samples(&self) -> impl Iterator<Item = &Sample> + Clone {
        self.previous.samples.list.iter().chain(&self.current.samples.list)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.who.protocol.is_empty() || self.counts().closed == 0
    }
}
