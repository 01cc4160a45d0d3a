//! A model of `quorate migrate`. It waits for the answer to each step, and starts anew after a refusal.

use std::collections::VecDeque;

use quorate_state::kv::StateMachine;
use quorate_state::kv::copy::{
    Begin, CopyOp, CopyState, CopyStep, Removal, Stage, Version, keys_digest, leases_digest,
};

use super::source::SourceModel;
use crate::chance::Chance;

/// The steps that a command has yet to send.
pub(super) fn plan(
    source: &SourceModel,
    target: &StateMachine,
    is_frozen: bool,
    chance: &mut Chance,
) -> VecDeque<CopyOp> {
    let revision = target.revision();
    let can_follow =
        |copy: &CopyState| copy.stage != Stage::Keys && source.compacted <= revision + 1;
    let Some(copy) = target.copy().filter(can_follow) else { return begin(source, target, chance) };
    // A sender that asked a lagging member repeats changes that are already here. A sender that
    // skips a revision must be refused.
    let after =
        chance.between(revision.saturating_sub(2).max(1), revision + 1).min(source.revision);
    let step = match chance.below(10) {
        0 | 1 => {
            let is_missing = |lease: &(u64, u64)| target.lease_times().all(|it| it != *lease);
            let granted = times(source).filter(is_missing).collect();
            let known = target.lease_times().map(|(lease, _)| lease);
            let ended = known.filter(|lease| !source.leases.contains_key(lease)).collect();
            CopyStep::Leases { granted, ended }
        }
        2 => CopyStep::Seen { revision: source.revision, at: chance.draw() },
        3 | 4 if is_frozen => {
            let leases = leases_digest(times(source));
            CopyStep::Finish { revision: source.revision, leases, users: super::passwords::users() }
        }
        _ => changes(source, after, chance),
    };
    [CopyOp::Step(copy.attempt, step)].into()
}

fn times(source: &SourceModel) -> impl Iterator<Item = (u64, u64)> {
    source.leases.iter().map(|(lease, ttl_ms)| (*lease, *ttl_ms))
}

fn begin(source: &SourceModel, target: &StateMachine, chance: &mut Chance) -> VecDeque<CopyOp> {
    let SourceModel { compacted, .. } = *source;
    let revision = compacted.saturating_sub(1).max(target.revision());
    let attempt = chance.draw();
    let replaces = target.copy().map_or(0, |copy| copy.attempt);
    let mut keys = source.keys_at(revision);
    // The source no longer has the values that were replaced at the compacted revision.
    let at_edge = source.between(revision, compacted);
    at_edge.iter().for_each(|change| drop(keys.remove(&change.key)));
    let keys: Vec<Version> = keys.into_values().collect();
    let until = compacted.max(revision);
    let first = CopyStep::Changes { after: revision, until, changes: at_edge.to_vec() };
    let steps = keys.chunks(4).map(|keys| CopyStep::Keys(keys.to_vec())).chain([first]);
    let begin = CopyOp::Begin(Begin { source: 7, attempt, replaces, revision, compacted });
    std::iter::once(begin).chain(steps.map(|step| CopyOp::Step(attempt, step))).collect()
}

fn changes(source: &SourceModel, after: u64, chance: &mut Chance) -> CopyStep {
    let next = source.between(after, after + 1);
    if let [first, .., last] = next
        && first.is_removal()
        && chance.percent(70)
    {
        let digest = keys_digest(next.iter().map(|change| &change.key[..]));
        let (first, last) = (first.key.clone(), last.key.clone());
        return CopyStep::Removal(Removal { revision: after + 1, first, last, digest });
    }
    let until = source.revision.min(after + chance.between(1, 8));
    CopyStep::Changes { after, until, changes: source.between(after, until).to_vec() }
}
