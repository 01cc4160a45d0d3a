//! The causes of the alarms about a wrong or damaged state.

use std::time::Duration;

use super::{Signs, names};
use crate::compare::{FILE, Stage, Standing};

/// A difference is reported after this time. Usually the wrong node has stopped by then.
const SETTLING: Duration = Duration::from_secs(5);

pub(super) fn wrong(signs: &Signs<'_>) -> Option<String> {
    let Standing { stage, cause } = signs.comparison.standing();
    let id = signs.raft.id;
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

pub(super) fn replaced(signs: &Signs<'_>) -> Option<String> {
    let Standing { stage, cause } = signs.comparison.standing();
    (stage == Stage::Healed).then(|| {
        format!(
            "had a wrong state ({cause}), and has replaced it with a snapshot. Its clients may have \
             got wrong answers. Test its memory and report this, then delete {FILE} in its data \
             directory"
        )
    })
}

pub(super) fn differ(signs: &Signs<'_>) -> Option<String> {
    let Standing { stage, cause } = signs.comparison.standing();
    if stage == Stage::Contested {
        return Some(format!(
            "may have a wrong state ({cause}), but serves, because all voters found theirs wrong. \
             Report this, then delete {FILE} in its data directory"
        ));
    }
    let mut all = signs.comparison.differences(SETTLING);
    all.retain(|(id, _)| signs.raft.membership.member(*id).is_some() && !stage.is_quarantine());
    let index = all.iter().map(|(_, index)| index).min()?;
    Some(format!(
        "has had another state than {} since index {index}. A node heals by itself only if a majority \
         of one version agrees: see \"A wrong state\" in docs/troubleshooting.md",
        names(all.iter().map(|(id, _)| *id))
    ))
}

pub(super) fn damaged(signs: &Signs<'_>) -> Option<String> {
    let in_memory = signs.comparison.damage().filter(|_| !signs.comparison.stage().is_quarantine());
    if let Some(cause) = in_memory {
        return Some(format!("has damaged memory ({cause}), and writes no checkpoint: restart it"));
    }
    let cause = signs.findings.checkpoint.as_ref()?;
    Some(format!(
        "has a damaged checkpoint ({cause}), and may need a leader's state after a restart. Its \
         memory still has the data: run quorate backup save FILE, check its disk, then restart it"
    ))
}
