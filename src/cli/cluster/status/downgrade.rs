//! Whether the nodes can go back to an older version.

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{CANNOT_RESTART, Status};
use quorate_state::feature_levels::{LEVEL, V0_2};
use serde::Serialize;

use super::feature_level::level_of;
use super::{NodeSurvey, nodes};

/// The first version of each level that a release before this program has.
const OLDER_VERSIONS: [&str; 5] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"];
const _: () = assert!(OLDER_VERSIONS.len() as u64 >= LEVEL);

/// The `way_back` object of `status --json`.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum Downgrade {
    /// Every member can run the version `to`, and later ones.
    Open {
        to: &'static str,
        /// Whether an old member keeps the store from using a newer level.
        is_held: bool,
    },
    Closed,
    /// The data of these members, or an entry that waits for a leader, may need a newer version.
    Unknown {
        silent: Vec<NodeId>,
    },
    /// These members may not start again. An older version cannot pass over damage in the log.
    #[serde(rename = "unknown")]
    Endangered {
        cannot_restart: Vec<NodeId>,
    },
}

/// What is known of one member.
#[derive(Clone, Copy)]
enum Member {
    Silent(NodeId),
    /// It runs an older version, which has this level and does not report what its data needs.
    Old(u64),
    /// Its data needs this level.
    Needs(u64),
}

impl Downgrade {
    /// `None` while no member is known to be upgraded.
    pub(super) fn of(survey: &NodeSurvey) -> Option<Self> {
        let member = |id| match survey.report_of(id).map(|report| report.data_level) {
            None => Member::Silent(id),
            Some(None) => Member::Old(level_of(id, survey).unwrap_or(LEVEL)),
            Some(Some(level)) => Member::Needs(level),
        };
        let members: Vec<_> = survey.health.members.iter().map(|it| member(it.member.id)).collect();
        Self::for_members(&members, survey.leader().is_some())
            .filter(|_| survey.health.split.is_none())
            .map(|found| found.with_alarms(survey.reports()))
    }

    /// A downgrade needs a restart of each member.
    fn with_alarms<'a>(self, reports: impl Iterator<Item = &'a Status>) -> Self {
        let alarmed = reports.filter(|report| report.has_alarm(CANNOT_RESTART));
        let cannot_restart: Vec<_> = alarmed.map(|report| NodeId(report.node)).collect();
        match self {
            Self::Open { .. } if !cannot_restart.is_empty() => Self::Endangered { cannot_restart },
            other => other,
        }
    }

    fn for_members(members: &[Member], has_leader: bool) -> Option<Self> {
        let mut needed = None;
        let mut old = Vec::new();
        let mut silent = Vec::new();
        for member in members {
            match *member {
                Member::Silent(id) => silent.push(id),
                Member::Old(level) => old.push(level),
                Member::Needs(level) => needed = needed.max(Some(level)),
            }
        }
        // A node cannot tell whether 0.1.0 would read its data. That is known only while a member
        // still runs 0.1.0.
        let needed = Some(needed?).filter(|level| *level > V0_2 || old.is_empty());
        let level = old.iter().copied().chain(needed).max()?;
        let version = usize::try_from(level).ok().and_then(|level| OLDER_VERSIONS.get(level));
        Some(match version {
            None => Self::Closed,
            Some(_) if !silent.is_empty() || !has_leader => Self::Unknown { silent },
            Some(to) => Self::Open { to, is_held: old.contains(&level) },
        })
    }

    pub(super) fn line(&self) -> String {
        let state = match self {
            Self::Open { to, is_held: true } => {
                format!("open to {to}, while a member runs that version")
            }
            Self::Open { to, is_held: false } => {
                format!("open to {to}, until the store uses a newer feature")
            }
            Self::Closed => "closed: older versions cannot read the data".to_owned(),
            Self::Unknown { silent } if silent.is_empty() => "unknown: no node leads".to_owned(),
            Self::Unknown { silent } => format!("unknown: no answer from {}", nodes(silent)),
            Self::Endangered { cannot_restart } => {
                format!("unknown: {} may not come back after a restart", nodes(cannot_restart))
            }
        };
        // Scripts match the start of the line, so the explanation goes last.
        format!("way back  {state} (for a downgrade of Quorate)")
    }
}

#[cfg(test)]
mod tests {
    use super::Member::{Needs, Old, Silent};
    use super::*;

    #[test]
    fn the_way_back_is_open_only_to_a_version_that_every_member_can_run() {
        let open = |to, is_held| Some(Downgrade::Open { to, is_held });
        let silent = Silent(NodeId(3));
        for (members, expected) in [
            ([Old(3), Old(3), silent], None),
            ([Needs(1), Needs(1), Needs(1)], open("0.2.0", false)),
            ([Needs(1), Needs(1), Old(0)], open("0.1.0", true)),
            ([Needs(1), Needs(3), Needs(1)], open("0.4.0", false)),
            // The old node may have applied an entry of level 3 that the others still lack.
            ([Needs(1), Needs(1), Old(3)], open("0.4.0", true)),
            ([Needs(3), Needs(3), silent], Some(Downgrade::Unknown { silent: vec![NodeId(3)] })),
            ([Needs(3), Needs(4), Needs(4)], open("0.5.0", false)),
            ([Needs(3), Needs(4), Old(3)], open("0.5.0", false)),
            ([Needs(4), Needs(5), silent], Some(Downgrade::Closed)),
            ([Needs(4), Needs(5), Old(3)], Some(Downgrade::Closed)),
        ] {
            assert_eq!(Downgrade::for_members(&members, true), expected);
        }
        let leaderless = Downgrade::for_members(&[Needs(3); 3], false);
        assert_eq!(leaderless, Some(Downgrade::Unknown { silent: vec![] }));
    }

    #[test]
    fn the_way_back_is_not_open_while_a_member_has_a_hole_in_its_log() {
        let open = || Downgrade::Open { to: "0.5.0", is_held: false };
        let well = Status { node: 1, ..Status::default() };
        let damaged = Status { node: 2, alarms: vec![CANNOT_RESTART.into()], ..well.clone() };
        assert_eq!(open().with_alarms([&well].into_iter()), open());
        let found = open().with_alarms([&well, &damaged].into_iter());
        assert!(found.line().starts_with("way back  unknown: node 2 may not come back"));
        let expected = serde_json::json!({"state": "unknown", "cannot_restart": [2]});
        assert_eq!(serde_json::json!(found), expected);
        assert_eq!(Downgrade::Closed.with_alarms([&damaged].into_iter()), Downgrade::Closed);
    }
}
