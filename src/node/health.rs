//! A cluster's health, as one node sees it.

use quorate_client::Status;
use quorate_core::health::{MemberHealth, Verdict, all_alarms, assess};

/// A cluster's health, by the rules of `quorate status`. It prints as one line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// A one-word summary. Alarms do not change it.
    pub verdict: Verdict,
    /// How many more voters may fail without stopping writes. `None` if no leader has answered.
    pub may_lose: Option<usize>,
    /// Every member, and its condition.
    pub members: Vec<MemberHealth>,
    /// What needs attention on the members that have answered, such as a disk that is short of
    /// space. Each is a sentence with advice; [`Status::alarms`] has names for programs.
    pub alarms: Vec<String>,
    line: String,
}

impl Health {
    pub(crate) fn of(statuses: &[Status]) -> Self {
        let reports: Vec<&Status> = statuses.iter().collect();
        let health = assess(&reports);
        let alarms = all_alarms(&reports);
        let summary = health.split.clone().unwrap_or_else(|| health.summary());
        let line = [vec![summary], health.faults(), alarms.clone()].concat().join("; ");
        let quorate_core::health::Health { verdict, may_lose, members, .. } = health;
        Self { verdict, may_lose, members, alarms, line }
    }
}

impl std::fmt::Display for Health {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.line)
    }
}
