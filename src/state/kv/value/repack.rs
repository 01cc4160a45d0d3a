//! A value's part of a [pass](crate::kv::Repack).

use quorate_sync::Mutex;

use super::buffer::Buffer;
use super::{Kind, Large, Value};
use crate::kv::repack::mover::Mover;

impl Value {
    pub(in crate::kv) fn repack(&mut self, mover: &mut Mover) {
        match &mut self.0 {
            Kind::Small(bytes) => mover.repack_inline(bytes),
            Kind::Large(large) => {
                large.repack_bytes(mover);
                mover.repack(large, |old| {
                    let copies = Mutex::new(std::mem::take(&mut *old.copies()));
                    Large { copies, ..*old }
                });
            }
        }
    }

    /// Like [`repack`](Self::repack), while a copy of the state shares the value.
    pub(in crate::kv) fn repack_shared(&self, mover: &mut Mover) {
        match &self.0 {
            Kind::Small(bytes) => _ = mover.visit_inline(bytes),
            Kind::Large(large) => {
                large.repack_bytes(mover);
                mover.visit(large);
            }
        }
    }
}

impl Large {
    /// Bytes that a reply holds stay, since moving would double them. A growing buffer moves when it is full.
    fn repack_bytes(&self, mover: &mut Mover) {
        if let Some(Buffer::Exact(bytes)) = &mut self.copies().bytes
            && mover.visit(bytes)
            && std::sync::Arc::strong_count(bytes) == 1
        {
            mover.move_bytes(bytes);
        }
    }
}
