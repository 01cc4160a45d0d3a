//! Whether the nodes can be downgraded to an older version.
//!
//! They can while a member still runs it, because no leader writes an entry that a member cannot
//! read. Once the last member is upgraded, such an entry may come at any time.

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{CANNOT_RESTART, Status};
use serde::Serialize;

use super::feature_level::{Level, level_of};
use super::{NodeSurvey, nodes};

/// The `way_back` object of `status --json`.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum Downgrade {
    /// Every member can run the version `to`.
    Open {
        to: String,
    },
    Closed,
    /// The data of these members, or an entry that waits for a leader, may need a newer version.
    Unknown {
        silent: Vec<NodeId>,
    },
    /// These members may not start again.
    #[serde(rename = "unknown")]
    Endangered {
        cannot_restart: Vec<NodeId>,
    },
}

/// What is known of one member.
#[derive(Clone, Copy)]
struct Member<'a> {
    id: NodeId,
    level: Option<u64>,
    report: Option<&'a Status>,
}

impl Downgrade {
    /// `None` if the members are unknown, or are not one cluster.
    pub(super) fn of(survey: &NodeSurvey) -> Option<Self> {
        let member = |id| Member { id, level: level_of(id, survey), report: survey.report_of(id) };
        let members: Vec<_> = survey.health.members.iter().map(|it| member(it.member.id)).collect();
        Self::for_members(&members, Level::of(survey).newest, survey.leader().is_some())
            .filter(|_| survey.health.split.is_none())
    }

    fn for_members(members: &[Member<'_>], newest: u64, has_leader: bool) -> Option<Self> {
        let (level, oldest) = members
            .iter()
            .filter_map(|it| Some((it.level?, it)))
            .min_by_key(|(level, _)| *level)?;
        let reports = || members.iter().filter_map(|it| it.report);
        // An old member may have been added, or downgraded, after the store used a newer level.
        if level >= newest || reports().any(|it| it.data_level > Some(level)) {
            return Some(Self::Closed);
        }
        let silent: Vec<_> =
            members.iter().filter(|it| it.report.is_none()).map(|it| it.id).collect();
        // A downgrade needs a restart of each member.
        let alarmed = reports().filter(|report| report.has_alarm(CANNOT_RESTART));
        let cannot_restart: Vec<_> = alarmed.map(|report| NodeId(report.node)).collect();
        Some(match oldest.report.filter(|_| silent.is_empty() && has_leader) {
            None => Self::Unknown { silent },
            Some(_) if !cannot_restart.is_empty() => Self::Endangered { cannot_restart },
            Some(report) => Self::Open { to: report.version.clone() },
        })
    }

    pub(super) fn line(&self) -> String {
        let state = match self {
            Self::Open { to } => format!("open to {to}, while a member runs that version"),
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
    use serde_json::{Value, json};

    use super::*;

    fn report(version: &str, data_level: u64) -> Status {
        Status { version: version.to_owned(), data_level: Some(data_level), ..Status::default() }
    }

    /// Whether members with these levels and reports can be downgraded.
    fn downgrade(members: [(u64, Option<&Status>); 2], has_leader: bool) -> Value {
        let member = |(id, (level, report))| Member { id: NodeId(id), level: Some(level), report };
        let members: Vec<_> = (1..).zip(members).map(member).collect();
        json!(Downgrade::for_members(&members, 7, has_leader))
    }

    #[test]
    fn a_downgrade_is_open_to_a_version_only_while_a_member_runs_it() {
        let old = (6, Some(&report("0.9.0", 6)));
        let new = (7, Some(&report("0.10.0", 6)));
        let has_newer_data = (7, Some(&report("0.10.0", 7)));
        let open = json!({"state": "open", "to": "0.9.0"});
        let closed = json!({"state": "closed"});
        let unknown = json!({"state": "unknown", "silent": [2]});
        for (members, expected) in [
            ([old, old], &open),
            ([new, old], &open),
            ([new, new], &closed),
            ([new, (7, None)], &closed),
            ([has_newer_data, old], &closed),
            ([new, (6, None)], &unknown),
            ([old, (7, None)], &unknown),
        ] {
            assert_eq!(&downgrade(members, true), expected);
        }
        assert_eq!(downgrade([new, old], false), json!({"state": "unknown", "silent": []}));
    }

    #[test]
    fn a_downgrade_is_not_open_while_a_member_has_a_hole_in_its_log() {
        let damaged =
            Status { node: 2, alarms: vec![CANNOT_RESTART.into()], ..report("0.10.0", 6) };
        let beside = |level, version| {
            downgrade([(level, Some(&report(version, 6))), (7, Some(&damaged))], true)
        };
        assert_eq!(beside(6, "0.9.0"), json!({"state": "unknown", "cannot_restart": [2]}));
        assert_eq!(beside(7, "0.10.0"), json!({"state": "closed"}));
        let line = Downgrade::Endangered { cannot_restart: vec![NodeId(2)] }.line();
        assert!(line.starts_with("way back  unknown: node 2 may not come back"));
    }
}
