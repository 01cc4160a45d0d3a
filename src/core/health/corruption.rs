//! The causes of the alarms about a wrong or damaged state.

use std::time::Duration;

use quorate_raft::Trust;

use super::{AlarmInputs, names};
use crate::corruption_check::{FILE, QuarantineState, Stage};

/// A difference is reported after this time. Usually the wrong node has stopped by then.
const SETTLING: Duration = Duration::from_secs(5);

pub(super) fn wrong(inputs: &AlarmInputs<'_>) -> Option<String> {
    let QuarantineState { stage, cause } = inputs.comparison.quarantine_state();
    let id = inputs.raft.id;
    match stage {
        Stage::Found | Stage::Healing => Some(format!(
            "has a wrong state ({cause}), and serves nobody until it has a snapshot from its leader"
        )),
        Stage::Repeated => Some(format!(
            "has a wrong state for the second time ({cause}), and serves nobody. Test its memory and \
             its binary. Then delete {FILE} in its data directory to let it heal again, or run \
             quorate member replace {id}"
        )),
        Stage::Trusted | Stage::Healed | Stage::Contested => None,
    }
}

pub(super) fn replaced(inputs: &AlarmInputs<'_>) -> Option<String> {
    let QuarantineState { stage, cause } = inputs.comparison.quarantine_state();
    (stage == Stage::Healed).then(|| {
        format!(
            "had a wrong state ({cause}), and has replaced it. Its clients may have got wrong \
             answers. Test its memory and report this, then delete {FILE} in its data \
             directory"
        )
    })
}

pub(super) fn differ(inputs: &AlarmInputs<'_>) -> Option<String> {
    let QuarantineState { stage, cause } = inputs.comparison.quarantine_state();
    if stage == Stage::Contested {
        return Some(format!(
            "may have a wrong state ({cause}), but serves, because all voters found theirs wrong. \
             Report this, then delete {FILE} in its data directory"
        ));
    }
    let mut all = inputs.comparison.differences(SETTLING);
    let serves = inputs.comparison.trust() == Trust::Full;
    all.retain(|(id, _)| inputs.raft.membership.member(*id).is_some() && serves);
    let index = all.iter().map(|(_, index)| index).min()?;
    Some(format!(
        "has had another state than {} since index {index}. A node heals by itself only if a majority \
         of one version agrees: see \"A wrong state\" in docs/troubleshooting.md",
        names(all.iter().map(|(id, _)| *id))
    ))
}

pub(super) fn damaged(inputs: &AlarmInputs<'_>) -> Option<String> {
    let comparison = inputs.comparison;
    if let Some(cause) = comparison.damage().filter(|_| comparison.wants_rebuild()) {
        return Some(match comparison.trust() {
            Trust::AfterSnapshot => format!(
                "has damaged memory ({cause}), and cannot read its own files either. It serves \
                 nobody until it has a snapshot from its leader. If no other node has the state, \
                 stop it and run quorate recover --from DATA_DIR --out FILE"
            ),
            Trust::Full | Trust::Withdrawn => format!(
                "has damaged memory ({cause}), and serves nobody until it has rebuilt its state \
                 from its disk. That needs no action, but test its memory"
            ),
        });
    }
    let cause = inputs.findings.checkpoint.as_ref()?;
    Some(format!(
        "has found damage in its checkpoint ({cause}), and writes a new one from memory. Check its \
         disk, and keep it running until this alarm ends. If the alarm lasts, the disk may be full: \
         run quorate backup save FILE"
    ))
}
