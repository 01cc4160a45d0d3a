//! The leases' part of a [pass](crate::kv::Repack); see [`trees`].

use quorate_protocol::types::LeaseId;

use super::leases::Leases;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::repack::mover::Mover;
use crate::kv::repack::trees;

impl Leases {
    /// The attached keys share their blocks with `keys` again, where those have moved.
    pub(in crate::kv) fn rebuild_keys(
        &mut self,
        end: &mut Option<(LeaseId, SmallBytes)>,
        keys: &KeyMap<Item>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_set(&mut self.keys, end, mover, |(lease, key)| {
            (*lease, keys.get_with_key(key).map_or(key, |(current, _)| current).clone())
        })
    }

    pub(in crate::kv) fn rebuild_map(
        &mut self,
        end: &mut Option<LeaseId>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_map(&mut self.map, end, mover, |number, lease| (*number, lease.clone()))
    }

    pub(in crate::kv) fn rebuild_queue(
        &mut self,
        end: &mut Option<(u64, LeaseId)>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_set(&mut self.queue, end, mover, |entry| *entry)
    }
}
