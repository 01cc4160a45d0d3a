//! Decodes the arguments of the operations on queues.

use super::{Arguments, Raw, bad, given, uint};
use crate::wire::client::{
    Failure, ItemState, Op, QueueAction, QueueItems, QueueOp, Queues, Retries, argument_names,
};

impl<'a> Arguments<'a, '_> {
    pub(super) fn queue_put(&mut self) -> Result<Op, Failure> {
        let [queue, value, delay_ms] = self.pick(argument_names::QUEUE_PUT)?;
        let value = self.value("value", value)?;
        let delay_ms = uint(self.op, "delay_ms", delay_ms)?;
        self.on_queue(queue, QueueAction::Put { value, delay_ms })
    }

    pub(super) fn queue_take(&mut self) -> Result<Op, Failure> {
        let [queue, ttl_ms, retries @ ..] = self.pick(argument_names::QUEUE_TAKE)?;
        let ttl_ms = self.ttl_ms(ttl_ms)?.unwrap_or(QueueOp::DEFAULT_TTL_MS);
        self.on_queue(queue, QueueAction::Take { ttl_ms, retries: self.retries(retries)? })
    }

    pub(super) fn queue_acknowledge(&mut self) -> Result<Op, Failure> {
        let [queue, number, fence] = self.pick(argument_names::QUEUE_ACKNOWLEDGE)?;
        let number = self.required("number", number)?;
        let fence = self.required("fence", fence)?;
        self.on_queue(queue, QueueAction::Acknowledge { number, fence })
    }

    pub(super) fn queue_give_back(&mut self) -> Result<Op, Failure> {
        let [queue, number, fence, error, untried, retries @ ..] =
            self.pick(argument_names::QUEUE_GIVE_BACK)?;
        let action = QueueAction::GiveBack {
            number: self.required("number", number)?,
            fence: self.required("fence", fence)?,
            error: self.text("error", error)?,
            untried: self.flag("untried", untried)?,
            retries: self.retries(retries)?,
        };
        self.on_queue(queue, action)
    }

    pub(super) fn queue_retry(&mut self) -> Result<Op, Failure> {
        let [queue, number, to] = self.pick(argument_names::QUEUE_RETRY)?;
        let number = self.required("number", number)?;
        self.on_queue(queue, QueueAction::Retry { number, to: self.name("to", to)? })
    }

    pub(super) fn queue_remove(&mut self) -> Result<Op, Failure> {
        let [queue, number, force] = self.pick(argument_names::QUEUE_REMOVE)?;
        let number = self.required("number", number)?;
        self.on_queue(queue, QueueAction::Remove { number, force: self.flag("force", force)? })
    }

    pub(super) fn queues(&mut self) -> Result<Op, Failure> {
        let [queue, prefix, after] = self.pick(["queue", "prefix", "after"])?;
        let prefix = self.name("prefix", prefix)?;
        let after = self.name("after", after)?;
        if given(queue).is_none() {
            return Ok(Op::Queues(Queues::Page { prefix: prefix.unwrap_or_default(), after }));
        }
        if prefix.is_some() || after.is_some() {
            return Err(bad("queues: `queue` cannot be combined with `prefix` or `after`".into()));
        }
        Ok(Op::Queues(Queues::Named(self.queue_name(queue)?)))
    }

    pub(super) fn queue_items(&mut self) -> Result<Op, Failure> {
        let [queue, state, after, limit, values] =
            self.pick(["queue", "state", "after", "limit", "values"])?;
        let state =
            given(state).map(|_| self.word("state", state, ItemState::STORED, ItemState::as_str));
        Ok(Op::QueueItems(QueueItems {
            queue: self.queue_name(queue)?,
            state: state.transpose()?,
            after: uint(self.op, "after", after)?,
            limit: uint(self.op, "limit", limit)?,
            values: self.flag("values", values)?,
        }))
    }

    fn on_queue(&self, queue: Raw<'a>, action: QueueAction) -> Result<Op, Failure> {
        let op = QueueOp { queue: self.queue_name(queue)?, action };
        op.check().map_err(|why| bad(format!("{}: {why}", self.op)))?;
        Ok(op.into())
    }

    fn retries(&self, [delay_ms, max_attempts, dead]: [Raw<'a>; 3]) -> Result<Retries, Failure> {
        Ok(Retries {
            delay_ms: self.optional("retry_delay_ms", delay_ms)?,
            max_attempts: self.optional("max_attempts", max_attempts)?,
            dead: self.name("dead", dead)?,
        })
    }

    pub(super) fn queue_name(&self, raw: Raw<'a>) -> Result<String, Failure> {
        let name = self.name("queue", raw)?.filter(|name| !name.is_empty());
        name.ok_or_else(|| bad(format!("{}: `queue` is missing or empty", self.op)))
    }

    /// A text that is no longer than a key.
    fn name(&self, argument: &str, raw: Raw<'a>) -> Result<Option<String>, Failure> {
        if given(raw).is_some_and(|token| token.bytes().is_some()) {
            self.bounded(argument, self.bytes(argument, raw)?, self.limits.key_bytes)?;
        }
        self.text(argument, raw)
    }

    fn required(&self, argument: &str, raw: Raw<'a>) -> Result<u64, Failure> {
        let missing = || bad(format!("{}: `{argument}` is missing", self.op));
        self.optional(argument, raw)?.ok_or_else(missing)
    }
}
