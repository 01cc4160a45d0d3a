//! Draws reads and watches.

use std::ops::RangeInclusive;

use bytes::Bytes;
use quorate_protocol::wire::client::rights::{Listing, ResourceKind};
use quorate_protocol::wire::client::{
    EventKind, Get, Grant, ItemState, KeyRange, QueueItems, Queues, Range, Role, Watch, Watched,
};
use quorate_state::kv::{Order, Page, ReadOp, Scan, Selection};

use super::operands::Draw;

const ORDERS: [Order; 5] =
    [Order::Key, Order::Version, Order::CreateRevision, Order::ModRevision, Order::Value];

/// A read of all present keys.
pub(super) fn everything() -> ReadOp {
    let page = Page { entries: usize::MAX, bytes: usize::MAX };
    ReadOp::Range(Box::new(Range::of(KeyRange::all())), page, None)
}

impl Draw<'_> {
    pub(super) fn read(&mut self) -> ReadOp {
        match self.chance.below(24) {
            0..4 => {
                let revision = self.revision_or_now();
                ReadOp::Get(Get { key: self.key(), revision, ..Get::default() })
            }
            4..9 => {
                let (range, listing) = self.range();
                ReadOp::Range(Box::new(range), self.page(), listing)
            }
            9..14 => ReadOp::Select(Box::new(self.selection())),
            14 | 15 => ReadOp::Lease(self.lease(), self.chance.percent(75)),
            16 => ReadOp::LeaseTime(self.lease()),
            17 => ReadOp::Leases(self.maybe(Self::lease).unwrap_or(0)),
            18 => ReadOp::Ttl(self.key()),
            19 => ReadOp::Queues(Queues::Named(self.queue())),
            20 => {
                let prefix = self.chance.pick(&["", "q", "q/", "q2", "r"]).to_owned();
                ReadOp::Queues(Queues::Page { prefix, after: self.maybe(Self::queue) })
            }
            21 | 22 => ReadOp::QueueItems(Box::new(self.queue_items()), self.page()),
            _ => ReadOp::Tokens,
        }
    }

    fn revision_or_now(&mut self) -> u64 {
        if self.chance.percent(25) { 0 } else { self.revision() }
    }

    /// A range, or the one with which a token for a single queue lists it.
    fn range(&mut self) -> (Range, Option<Listing>) {
        let Scan { mut keys, limit, reverse, keys_only, count_only } = self.scan();
        let mut listing = None;
        if self.chance.percent(self.profile.queue_percent / 3) {
            keys = KeyRange::between("queue/q/0", "queue/q/:");
            let prefixes = ResourceKind::Queue.only("q").into_iter().collect();
            listing = Grant { role: Role::Reader, prefixes }.listing(&keys);
        }
        let revision = self.revision_or_now();
        (Range { limit, reverse, keys_only, count_only, revision, ..Range::of(keys) }, listing)
    }

    /// A page that may end right after the first or second key.
    fn page(&mut self) -> Page {
        let sizes = self.oracle.keys().values().map(|it| it.key.len() + it.value.len() + 64);
        let two = self.near(sizes.take(2).sum::<usize>() as u64);
        let bytes =
            self.chance.pick(&[usize::try_from(two).unwrap_or(0), 0, 400, 1 << 20, 1 << 20]);
        Page { entries: self.chance.pick(&[1, 2, 1_000, 1_000]), bytes }
    }

    fn selection(&mut self) -> Selection {
        let (range, listing) = self.range();
        Selection {
            range,
            order: self.chance.pick(&ORDERS),
            mod_revisions: self.revisions(),
            create_revisions: self.revisions(),
            listing,
        }
    }

    fn revisions(&mut self) -> RangeInclusive<u64> {
        match self.chance.below(6) {
            0 => self.revision()..=u64::MAX,
            1 => 0..=self.revision(),
            _ => 0..=u64::MAX,
        }
    }

    fn queue_items(&mut self) -> QueueItems {
        let numbers: Vec<u64> = self.items().iter().map(|item| item.reported.number).collect();
        QueueItems {
            queue: self.queue(),
            state: self.maybe(|draw| draw.chance.pick(&ItemState::STORED)),
            after: self.one_of(numbers).filter(|_| self.flag()).unwrap_or(0),
            limit: self.chance.pick(&[0, 0, 1, 2]),
            values: self.flag(),
        }
    }

    pub(super) fn watch(&mut self) -> Watch {
        let keys = match self.keys() {
            _ if self.chance.percent(25) => Watched::Key(self.key()),
            KeyRange::Prefix(prefix) => Watched::Prefix(prefix),
            // A watch of all keys shows more than one of none.
            KeyRange::Between { start, end } if !end.is_empty() && end <= start => {
                Watched::Prefix(Bytes::new())
            }
            KeyRange::Between { start, end } => Watched::Range { start, end },
        };
        Watch {
            keys,
            from_revision: self.revision_or_now(),
            filters: self.some(2, |draw| draw.chance.pick(EventKind::ALL)),
            return_previous: self.flag(),
            progress_ms: 0,
        }
    }
}
