//! Compares what an author has written with the keys as they are now, and writes the plan.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use quorate_client::{Client, Limits};

use super::moves::Group;
use super::saved_values::SavedValues;
use super::{AuthorWrites, KeyUndo, Undo, Verdict};
use crate::Error;
use crate::rollback::plan::{Action, Change, Planner, READS_IN_FLIGHT, current, is_same};
use crate::rollback::write::fit;

/// Makes the plan. Returns the author's revisions that it undoes only in part.
pub(in crate::rollback) async fn make(
    writes: AuthorWrites,
    client: &Client,
    mut planner: Planner<'_>,
    limits: &Limits,
) -> Result<Vec<u64>, Error> {
    let (all, values) = writes.finish();
    let compare = async |group: Group| {
        let mut changes = Vec::new();
        for undo in &group.undos {
            let keys = undo.keys.iter().map(|it| compared(client, &values, it, group.tie));
            changes.push(try_join_all(keys).await?);
        }
        Ok::<_, Error>((group, changes))
    };
    let mut all = stream::iter(all).map(&compare).buffered(READS_IN_FLIGHT);
    let mut undone = BTreeSet::new();
    let mut kept = BTreeSet::new();
    while let Some(next) = all.next().await {
        let (group, changes) = next?;
        let is_needed = !changes.iter().flatten().all(is_as_earlier);
        let is_held_back = group.tie.is_some() && !can_undo_moves(&group, &changes, limits);
        for (undo, changes) in group.undos.into_iter().zip(changes) {
            match reason_to_leave(&undo, &changes).or(is_held_back.then_some(Action::KeepTied)) {
                Some(action) => leave(&mut planner, action, changes).await?,
                None if is_needed => {
                    set_back(&mut planner, undo.verdict, changes).await?;
                    undone.extend(undo.undone.iter().copied());
                }
                None => {}
            }
            kept.extend(undo.kept);
            kept.extend(undo.undone.into_iter().filter(|_| is_held_back));
        }
    }
    planner.plan.finish()?;
    Ok(undone.intersection(&kept).copied().collect())
}

async fn compared(
    client: &Client,
    values: &SavedValues,
    undo: &KeyUndo,
    tie: Option<u64>,
) -> Result<Change, Error> {
    let (now, seen) = current(client, &undo.key).await?;
    let earlier = undo.earlier.map(|saved| values.read(saved)).transpose()?;
    Ok(Change { key: undo.key.clone(), action: Action::Guard, earlier, now, seen, tie })
}

fn is_as_earlier(change: &Change) -> bool {
    is_same(change.earlier.as_ref(), change.now.as_ref())
}

/// Whether all items of a group can go back, in one transaction.
fn can_undo_moves(group: &Group, changes: &[Vec<Change>], limits: &Limits) -> bool {
    let mut items = group.undos.iter().zip(changes);
    group.is_whole
        && items.all(|(undo, changes)| reason_to_leave(undo, changes).is_none())
        && fit(changes.iter().flatten(), limits)
}

fn reason_to_leave(undo: &Undo, changes: &[Change]) -> Option<Action> {
    let has_moved = changes.iter().zip(&undo.keys).any(|(it, listed)| it.seen != listed.last);
    match undo.verdict {
        Verdict::Worked => Some(Action::KeepWorked),
        _ if changes.iter().any(Change::is_of_lock) => Some(Action::KeepLock),
        Verdict::Overtaken => Some(Action::KeepOvertaken),
        Verdict::Own | Verdict::Shared => has_moved.then_some(Action::KeepChanged),
    }
}

async fn leave(planner: &mut Planner<'_>, why: Action, changes: Vec<Change>) -> Result<(), Error> {
    for change in changes {
        match why {
            // A finished item is named although it is gone.
            Action::KeepWorked => planner.add_unwritten(why, change)?,
            action => planner.add(Change { action, ..change }).await?,
        }
    }
    Ok(())
}

async fn set_back(
    planner: &mut Planner<'_>,
    verdict: Verdict,
    changes: Vec<Change>,
) -> Result<(), Error> {
    for change in changes {
        if is_as_earlier(&change) {
            planner.add_unwritten(Action::Guard, change)?;
        } else {
            let change = written(planner, verdict, change).await?;
            planner.add(change).await?;
        }
    }
    Ok(())
}

async fn written(
    planner: &mut Planner<'_>,
    verdict: Verdict,
    change: Change,
) -> Result<Change, Error> {
    // The earlier value cannot come back without its lease, and the author's must not stay.
    if let Some((earlier, now)) = change.earlier.as_ref().zip(change.now.as_ref())
        && planner.leases.has_ended(change.lease()).await?
    {
        if earlier.value == now.value {
            return Ok(Change { action: Action::KeepLifetime, ..change });
        }
        return Ok(Change { action: Action::RemoveExpired, earlier: None, ..change });
    }
    let action = if verdict == Verdict::Shared { Action::Revert } else { change.write() };
    Ok(Change { action, ..change })
}
