//! Decodes `ttl_ms` on a write, and the arguments of `touch` and `ttl`.

use super::{Arguments, Raw, bad};
use crate::wire::client::{Expiring, Failure, LeaseOp, Op, argument_names};

impl<'a> Arguments<'a, '_> {
    /// A write whose argument `ttl_ms` is given.
    pub(super) fn expiring(&self, write: Expiring, ttl_ms: u64) -> Result<Op, Failure> {
        let mistake = match &write {
            Expiring::Put(put) if put.lease != 0 => {
                "`ttl_ms` makes its own lease: leave `lease` out"
            }
            Expiring::CompareAndSwap(swap) if swap.value.is_none() => "`ttl_ms` needs a `value`",
            Expiring::Put(_) | Expiring::CompareAndSwap(_) | Expiring::Increment(_) => {
                return Ok(Op::Expiring { write, ttl_ms });
            }
        };
        Err(bad(format!("{}: {mistake}", self.op)))
    }

    pub(super) fn touch(&mut self) -> Result<Op, Failure> {
        let [key, ttl_ms] = self.pick(argument_names::TOUCH)?;
        Ok(Op::Touch { key: self.key(key)?, ttl_ms: self.ttl_ms(ttl_ms)? })
    }

    pub(super) fn ttl(&mut self) -> Result<Op, Failure> {
        let [key] = self.pick(["key"])?;
        Ok(Op::Ttl { key: self.key(key)? })
    }

    pub(super) fn ttl_ms(&self, raw: Raw<'a>) -> Result<Option<u64>, Failure> {
        let Some(ttl_ms) = self.optional("ttl_ms", raw)? else { return Ok(None) };
        LeaseOp::check_ttl(ttl_ms).map_err(|why| bad(format!("{}: {why}", self.op)))?;
        Ok(Some(ttl_ms))
    }
}
