//! Compares what an author has written with the keys as they are now, and writes the plan.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use quorate_client::Client;

use super::saved_values::SavedValues;
use super::{AuthorWrites, KeyUndo, Undo, Verdict};
use crate::Error;
use crate::rollback::plan::{Action, Change, Planner, READS_IN_FLIGHT, Version, current, is_same};

/// Makes the plan. Returns the author's revisions that it undoes only in part.
pub(in crate::rollback) async fn make(
    writes: AuthorWrites,
    client: &Client,
    mut planner: Planner<'_>,
) -> Result<Vec<u64>, Error> {
    let (all, values) = writes.finish();
    let compare = async |undo: Undo| {
        let changes = try_join_all(undo.keys.iter().map(|it| compared(client, &values, it))).await;
        changes.map(|changes| (undo, changes))
    };
    let mut all = stream::iter(all).map(&compare).buffered(READS_IN_FLIGHT);
    let mut undone = BTreeSet::new();
    let mut kept = BTreeSet::new();
    while let Some(next) = all.next().await {
        let (undo, changes) = next?;
        if add(&mut planner, &undo, changes).await? {
            undone.extend(undo.undone);
        }
        kept.extend(undo.kept);
    }
    planner.plan.finish()?;
    Ok(undone.intersection(&kept).copied().collect())
}

async fn compared(client: &Client, values: &SavedValues, undo: &KeyUndo) -> Result<Change, Error> {
    let (now, seen) = current(client, &undo.key).await?;
    let earlier = undo.earlier.map(|saved| values.read(saved)).transpose()?;
    Ok(Change { key: undo.key.clone(), action: Action::Guard, earlier, now, seen })
}

/// Adds keys to the plan, and returns whether they are to be written.
async fn add(planner: &mut Planner<'_>, undo: &Undo, changes: Vec<Change>) -> Result<bool, Error> {
    let is_as_earlier = |it: &Change| is_same(it.earlier.as_ref(), it.now.as_ref());
    let has_moved = changes.iter().zip(&undo.keys).any(|(it, listed)| it.seen != listed.last);
    let left = match undo.verdict {
        Verdict::Worked => Some(Action::KeepWorked),
        _ if changes.iter().all(is_as_earlier) => return Ok(false),
        _ if changes.iter().any(Change::is_of_lock) => Some(Action::KeepLock),
        Verdict::Overtaken => Some(Action::KeepOvertaken),
        Verdict::Own | Verdict::Shared => has_moved.then_some(Action::KeepChanged),
    };
    for change in changes {
        match left {
            Some(Action::KeepWorked) => planner.add_unwritten(Action::KeepWorked, change)?,
            Some(action) => planner.add(Change { action, ..change }).await?,
            None if is_as_earlier(&change) => planner.add_unwritten(Action::Guard, change)?,
            None => {
                let change = written(planner, undo.verdict, change).await?;
                planner.add(change).await?;
            }
        }
    }
    Ok(left.is_none())
}

async fn written(
    planner: &mut Planner<'_>,
    verdict: Verdict,
    change: Change,
) -> Result<Change, Error> {
    // The earlier value cannot come back without its lease, and the author's must not stay.
    let differs = |(earlier, now): (&Version, &Version)| earlier.value != now.value;
    if change.earlier.as_ref().zip(change.now.as_ref()).is_some_and(differs)
        && planner.leases.has_ended(change.lease()).await?
    {
        return Ok(Change { action: Action::RemoveExpired, earlier: None, ..change });
    }
    let action = if verdict == Verdict::Shared { Action::Revert } else { change.write() };
    Ok(Change { action, ..change })
}
