//! The arguments of `wait`.

use super::{Arguments, given, uint};
use crate::wire::client::decode::bad;
use crate::wire::client::{Failure, Op, Wait, WatchOp};

impl Arguments<'_, '_> {
    pub(super) fn wait(&mut self) -> Result<Op, Failure> {
        let [queue, place, fence, slots] = self.pick(["queue", "place", "fence", "slots"])?;
        let wait = match [queue, place, fence, slots].map(|raw| given(raw).is_some()) {
            [true, false, false, false] => Wait::Item { queue: self.queue_name(queue)? },
            [false, true, true, _] => Wait::Turn {
                place: self.bounded("place", self.bytes("place", place)?, self.limits.key_bytes)?,
                fence: uint(self.op, "fence", fence)?,
                slots: uint(self.op, "slots", slots)?,
            },
            _ => return Err(bad("wait: give either `queue`, or `place` and `fence`".to_owned())),
        };
        Ok(Op::Watch(WatchOp::Wait(wait)))
    }
}
