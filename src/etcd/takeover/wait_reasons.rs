//! Says what a member waits for, and what the operator can do about it.

use std::fmt;

use super::Stage;
use crate::file::log::Account;

/// Why a member does not switch yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// It needs the members at these peer addresses. Each comes with what it is doing.
    Members(Vec<(String, String)>),
    /// It could not read the chosen database, for this reason.
    Database(String),
    /// It was restored as a cluster of one, and gives other such hosts the time to call.
    Callers,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Members(members) => {
                let each = members.iter().map(|(address, why)| format!("{address}, which {why}"));
                write!(f, "waiting for {}", each.collect::<Vec<_>>().join("; and for "))
            }
            Self::Database(why) => f.write_str(why),
            Self::Callers => f.write_str("checking that no other host was restored alone too"),
        }
    }
}

/// What a member with this answer is doing, seen from the member that has `own`.
pub(super) fn describe(own: &Account, stage: Option<&Stage>) -> String {
    match stage {
        None => "is asked next",
        Some(Stage::Silent(why)) => return format!(
            "does not answer ({why}): start Quorate there, or remove that member in etcd first"
        ),
        Some(Stage::Etcd) => "still runs etcd: all members must switch to Quorate",
        Some(Stage::Empty) => "has no data: replace that member in etcd first",
        Some(Stage::Leaving(_)) => "was started with --force-new-cluster",
        Some(Stage::Running { .. }) => {
            "runs Quorate with another store: restore there too, or undo its takeover. Only if it \
             serves all your data, replace this member instead"
        }
        Some(Stage::Waiting { report, .. }) if report.account.cluster != own.cluster => {
            "belongs to another cluster: restore with the same --initial-cluster and token on all"
        }
        Some(Stage::Waiting { prepared: None, .. }) => "is converting the database",
        Some(Stage::Waiting { .. }) => {
            "has prepared another store: use the same snapshot, version and storage.history_bytes on all"
        }
    }
    .to_owned()
}
