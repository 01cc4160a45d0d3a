//! Warns of settings that are not in effect yet, cannot be compared, or put the data at risk.

use quorate_core::health::{half_applied_settings, names};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;

const IN_MEMORY: &str = "the data directory is in memory (tmpfs or ramfs), so a reboot erases it";
const NOT_COMPARED: &str = "the settings were not compared, because that version does not report \
    them. Finish the upgrade";

pub(super) fn warnings(reports: &[&Status]) -> Vec<String> {
    let at = |has_fault: fn(&Status) -> bool, text: &str| {
        let nodes = names(reports.iter().filter(|it| has_fault(it)).map(|it| NodeId(it.node)));
        (!nodes.is_empty()).then(|| format!("{nodes}: {text}"))
    };
    let is_unknown =
        |it: &Status| it.settings.is_empty() && !it.lacks_store() && it.members.len() > 1;
    let changed = reports.iter().filter(|it| !it.awaits_restart.is_empty()).map(|it| {
        let keys = it.awaits_restart.join(", ");
        format!("n{} needs a restart, because its configuration has changed: {keys}", it.node)
    });
    let others = [at(is_unknown, NOT_COMPARED), at(|it| it.is_on_tmpfs, IN_MEMORY)];
    half_applied_settings(reports)
        .into_iter()
        .chain(changed)
        .chain(others.into_iter().flatten())
        .collect()
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::client::MemberInfo;

    use super::*;

    #[test]
    fn a_member_that_reports_no_settings_prevents_an_all_clear() {
        let member = |id| MemberInfo {
            id: NodeId(id),
            peer: String::new(),
            client: String::new(),
            role: "voter".into(),
        };
        let old = Status { node: 1, members: vec![member(1), member(2)], ..Status::default() };
        let new = Status { node: 2, settings: [("a".into(), "b".into())].into(), ..old.clone() };
        assert_eq!(warnings(&[&old, &new]), [format!("n1: {NOT_COMPARED}")]);
        let alone = Status { members: vec![member(1)], ..old };
        assert_eq!(warnings(&[&alone, &new]), [""; 0]);
    }
}
