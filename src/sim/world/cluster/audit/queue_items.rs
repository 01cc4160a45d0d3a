//! I58 to I60: follows each item of a queue by its unique value, through the keys of a real state
//! before and after an entry. This needs no oracle, so it also checks a restored store.

use bytes::Bytes;
use quorate_protocol::types::{Entry, NodeId, Payload};
use quorate_protocol::wire::client::{
    ItemState, KeyRange, OpResult, QueueAction, QueueItem, QueueOp, Range, Success,
};
use quorate_state::kv::{Command, Page, StateMachine, Step, WriteOp};

use crate::coverage::Sometimes;
use crate::oracle::queue_items::{Item, Keys, PREFIX, items};
use crate::world::cluster::Cluster;
use crate::world::server::audit::{Checked, require};

/// The entries of a real state that have this prefix.
pub(crate) fn keys_under(state: &StateMachine, prefix: &'static str) -> Keys {
    let page = Page { entries: usize::MAX, bytes: usize::MAX };
    match state.range(&Range::of(KeyRange::prefix(prefix)), page) {
        Ok(Success::Range { entries, .. }) => {
            entries.into_iter().map(|entry| (entry.key.clone(), entry)).collect()
        }
        other => unreachable!("a range of the present keys gives {other:?}"),
    }
}

/// The items in a real state.
pub(crate) fn items_of(state: &StateMachine) -> Vec<Item> {
    items(&keys_under(state, PREFIX))
}

impl Cluster {
    /// The items at a node, if it is the first to apply this entry in a run with queues.
    pub(crate) fn items_before(&self, node: NodeId, entry: &Entry) -> Option<Vec<Item>> {
        let is_new = entry.index.0 > self.executed;
        let is_checked = is_new && self.plan.workload.queue_percent > 0;
        Some(items_of(&self.machine(node).process.as_ref().filter(|_| is_checked)?.state))
    }

    /// Checks what an entry has done to the items.
    pub(crate) fn check_items(
        &mut self,
        node: NodeId,
        entry: &Entry,
        result: Option<&OpResult>,
        mut expected: Vec<Item>,
    ) {
        let Some(process) = &self.machine(node).process else { return };
        let found = items_of(&process.state);
        let command = command_of(entry);
        // A retry has the result, and so the index, of the first attempt.
        let steps = match (&command, result) {
            (Some(Command::Write { op, .. }), Some(Ok(success)))
                if success.place().is_some_and(|(_, index)| index == entry.index.0) =>
            {
                steps_of(op, success)
            }
            _ => vec![],
        };
        let due_ms = if let Some(Command::Due { unix_ms }) = command { unix_ms } else { 0 };
        let checked = steps.iter().try_for_each(|step| step.follow(&mut expected));
        if let Err((claim, what)) = checked.and_then(|()| compare(&expected, &found, due_ms)) {
            self.observer.violated(claim, format!("entry {} {what}", entry.index));
        }
        self.cover_items(&steps, due_ms);
    }

    fn cover_items(&mut self, steps: &[QueueStep<'_>], due_ms: u64) {
        let any = |is_it: fn(&QueueStep<'_>) -> bool| steps.iter().any(is_it);
        let acknowledges = any(|it| matches!(it.op.action, QueueAction::Acknowledge { .. }));
        let is_retried = any(|it| it.item.value.is_some() && it.item.attempts > 1);
        let seen = [
            (due_ms > 0, Sometimes::ItemBecameDue),
            (is_retried, Sometimes::ItemTakenAgain),
            (any(|it| it.item.state == ItemState::Dead), Sometimes::ItemDied),
            (acknowledges && self.is_full, Sometimes::FullStoreDrained),
            (acknowledges && self.is_restored, Sometimes::RestoredItemAcknowledged),
        ];
        seen.into_iter()
            .filter(|(is_so, _)| *is_so)
            .for_each(|(_, it)| self.observer.sometimes(it));
    }

    /// Checks that a leader lets no time of day into the log that its own clock has not reached.
    pub(crate) fn check_due(&mut self, node: NodeId, command: &Bytes) {
        if self.plan.workload.queue_percent > 0
            && let Ok(Command::Due { unix_ms }) = Command::decode(command)
            && unix_ms * 1_000 > self.unix_us(node)
        {
            self.observer.violated("I60", format!("node {node} proposes {unix_ms} ms early"));
        }
    }

    /// Checks that a restore keeps each item with its claim, its due time and its attempts.
    pub(crate) fn check_restored_items(&mut self, backup: &StateMachine, restored: &StateMachine) {
        let parts = |item: Item| (item.queue, item.value, item.reported);
        if !items_of(backup).into_iter().map(parts).eq(items_of(restored).into_iter().map(parts)) {
            self.observer.violated("I58", "a restore changes the items of queues");
        }
    }
}

/// A write to a queue, and the item in its result.
struct QueueStep<'a> {
    op: &'a QueueOp,
    unix_ms: u64,
    item: &'a QueueItem,
}

fn command_of(entry: &Entry) -> Option<Command> {
    let Payload::Command(bytes) = &entry.payload else { return None };
    let command = Command::decode(bytes).ok()?;
    Some(if let Command::By { command, .. } = command { *command } else { command })
}

fn steps_of<'a>(op: &'a WriteOp, success: &'a Success) -> Vec<QueueStep<'a>> {
    match (op, success) {
        (WriteOp::Queue { op, unix_ms }, Success::Queue { item: Some(item), .. }) => {
            vec![QueueStep { op, unix_ms: *unix_ms, item }]
        }
        (WriteOp::Transaction(all), Success::Transaction { succeeded, results, .. }) => {
            let steps = if *succeeded { &all.success } else { &all.failure };
            let within = |(step, result): (&'a Step, _)| match step {
                Step::Write(op) => steps_of(op, result),
                _ => vec![],
            };
            steps.iter().zip(results).flat_map(within).collect()
        }
        _ => vec![],
    }
}

impl QueueStep<'_> {
    /// Changes the items as this step's result says, if they allow that.
    fn follow(&self, all: &mut Vec<Item>) -> Checked {
        let Self { op: QueueOp { queue, action }, unix_ms, item: reported } = *self;
        let has_number = |it: &Item, number| it.queue == *queue && it.reported.number == number;
        let (number, fence) = match *action {
            QueueAction::Put { ref value, delay_ms } => {
                let is_free = !all.iter().any(|it| has_number(it, reported.number));
                require(is_free, "I59", || {
                    format!("puts {reported:?} in the place of another item")
                })?;
                let is_late = delay_ms == 0 || reported.due_ms >= unix_ms + delay_ms;
                require(is_late, "I60", || format!("shortens the delay of {reported:?}"))?;
                all.push(Item::new(queue, value, reported));
                return Ok(());
            }
            QueueAction::Take { .. } => {
                let is_it = |it: &&mut Item| Some(&it.value) == reported.value.as_ref();
                let item =
                    all.iter_mut().find(is_it).filter(|it| it.reported.state == ItemState::Ready);
                let item = item.ok_or_else(|| ("I60", format!("takes {reported:?}, not ready")))?;
                item.reported = reported.clone();
                return Ok(());
            }
            QueueAction::Acknowledge { number, fence }
            | QueueAction::GiveBack { number, fence, .. } => (number, Some(fence)),
            QueueAction::Retry { number, .. } | QueueAction::Remove { number, .. } => {
                (number, None)
            }
        };
        let is_it =
            |it: &Item| has_number(it, number) && fence.is_none_or(|f| f == it.reported.fence);
        let Some(mut item) = all.extract_if(.., |it| is_it(it)).next() else {
            return Err(("I58", format!("executes {action:?} without that item or claim")));
        };
        item.reported = reported.clone();
        all.extend((reported.state != ItemState::Removed).then_some(item));
        Ok(())
    }
}

/// Compares the items after an entry with those that its results imply. A take may also have moved
/// ready ones out of its way, and claims may have expired.
fn compare(expected: &[Item], found: &[Item], due_ms: u64) -> Checked {
    for Item { value, reported, .. } in expected {
        let copies: Vec<&Item> = found.iter().filter(|it| it.value == *value).collect();
        let [copy] = copies[..] else {
            return Err(("I58", format!("leaves {} copies of {reported:?}", copies.len())));
        };
        let must_wait = reported.state == ItemState::Delayed && reported.due_ms > due_ms;
        let is_early = must_wait && copy.reported.due_ms != reported.due_ms;
        require(!is_early, "I60", || {
            format!("changes the time of {reported:?} to {:?}", copy.reported)
        })?;
    }
    require(found.len() == expected.len(), "I58", || "keeps an item that should be gone".to_owned())
}
