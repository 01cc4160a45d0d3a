//! The table of alarms: when a node raises each, and what its operator reads. The status, the
//! metrics, the commands, the web UI and the manual all follow it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::self_checks::{Findings, SLOW_ALARM};
use super::stuck_threads::{Loss, Stuck};
use super::{all_alarms, corruption, differing_clocks, election_timeout, names, too_far};
use crate::corruption_check::CorruptionCheck;
use crate::full_store::way_out;
use quorate_protocol::types::{Moment, NodeId};
use quorate_protocol::wire::client::{
    ARCHIVE_LAGS, CANNOT_RECONNECT, CANNOT_RESTART, CERTIFICATE_ENDS, CLOCKS_DIFFER, DAMAGE_FOUND,
    DIRECTORY_LOST, DISK_HANGS, DUPLICATE_MEMBER, GREEDY_CLIENT, LACKS_STATE, LOW_MEMORY,
    LOW_SPACE, NOT_MEMBERS, QUOTA_REACHED, SLOW_DISK, STATE_REPLACED, STATE_WRONG, STATES_DIFFER,
    Status, THREAD_STUCK, UPKEEP_STUCK, VALUES_DAMAGED,
};
use quorate_raft as raft;
use quorate_state::kv::in_words;

/// After this many seconds without a report, `quorate migrate` counts as silent. It reports every
/// second, by its own clock.
const SILENT_SECONDS: u64 = 10;

/// What a node knows of itself when it decides on its alarms.
#[derive(Debug)]
pub struct AlarmInputs<'a> {
    /// The node's clock.
    pub now: Moment,
    /// Its time of day, in milliseconds since 1970.
    pub unix_ms: u64,
    /// Its part in Raft.
    pub raft: &'a raft::Status,
    /// What its checks have found.
    pub findings: &'a Findings,
    /// How its state compares with its peers'.
    pub comparison: &'a CorruptionCheck,
    /// Whether its disk has too few free bytes.
    pub lacks_bytes: bool,
    /// If it has too few inodes, a description of the shortage, to print after the word "has".
    pub inode_shortage: Option<String>,
    /// Whether the store has reached its quota.
    pub is_full: bool,
    /// Whether one of its certificates expires soon.
    pub certificate_ends: bool,
    /// Its stuck threads.
    pub stuck: Option<Stuck>,
    /// A member that is connected twice, and from where.
    pub duplicate: Option<(NodeId, [String; 2])>,
}

/// One alarm. It is raised if `is_raised` holds or `cause` has a text.
struct Alarm {
    name: &'static str,
    /// What the alarm means, for the manual.
    meaning: &'static str,
    /// What a leader with this alarm does, for the manual. [`Findings::trouble`] and Raft decide it.
    leader: &'static str,
    /// Whether the node serves nobody meanwhile.
    disables: bool,
    /// Raises the alarm without a text. The reader of the status gets the text from `explain`.
    is_raised: fn(&AlarmInputs<'_>) -> bool,
    explain: fn(&Status) -> Option<String>,
    /// Raises the alarm with a cause that only the node knows. It is printed after the node's name.
    cause: fn(&AlarmInputs<'_>) -> Option<String>,
}

impl Alarm {
    const fn named(name: &'static str) -> Self {
        Self {
            name,
            meaning: "",
            leader: "stays",
            disables: false,
            is_raised: |_| false,
            explain: |_| None,
            cause: |_| None,
        }
    }
}

const TABLE: [Alarm; 22] = [
    Alarm {
        meaning: "Less than `storage.min_free_bytes` is free, or few inodes are",
        leader: "steps aside",
        is_raised: |it| it.lacks_bytes,
        explain: low_space,
        cause: |it| {
            it.inode_shortage.as_ref().map(|shortage| format!(
                "has {shortage}, so it refuses writes while it leads: delete other files on that \
                 file system (see df -i)"
            ))
        },
        ..Alarm::named(LOW_SPACE)
    },
    // The function `quota` explains this alarm, and warns before it is raised.
    Alarm {
        meaning: "The data has reached its quota",
        is_raised: |it| it.is_full,
        ..Alarm::named(QUOTA_REACHED)
    },
    Alarm {
        meaning: "The node has nearly used up its memory, so the store is full",
        cause: |it| {
            it.findings.low_memory_of.map(|limit| format!(
                "has nearly used up its {} of memory, so writes that add data are refused: give it \
                 more memory, delete data, or look for a greedy client with quorate top",
                in_words(limit)
            ))
        },
        ..Alarm::named(LOW_MEMORY)
    },
    Alarm {
        meaning: "The disk has not responded for a second",
        leader: "steps down",
        disables: true,
        // A node that has lost its data directory holds writes back on purpose: its disk does not
        // hang.
        is_raised: |it| it.raft.disk_hangs(it.now) && it.findings.directory.is_none(),
        explain: disk_hangs,
        ..Alarm::named(DISK_HANGS)
    },
    Alarm {
        meaning: "The node has lost its checkpoint, and waits for a snapshot",
        leader: "cannot lead",
        disables: true,
        is_raised: |it| it.raft.lacks_state && it.findings.directory.is_none(),
        explain: |status| {
            if status.has_alarm(STATE_WRONG) || status.has_alarm(DAMAGE_FOUND) {
                return Some(format!("n{} only votes and stores the log", status.node));
            }
            Some(format!(
                "n{} has lost its state and waits for a snapshot from its leader; it answers no \
                 reads until then. If no node has the state: quorate recover",
                status.node
            ))
        },
        ..Alarm::named(LACKS_STATE)
    },
    Alarm {
        meaning: "A file of large values is damaged, or the history lacks old values",
        leader: "steps aside",
        cause: |it| it.findings.values.clone(),
        ..Alarm::named(VALUES_DAMAGED)
    },
    Alarm {
        meaning: "A certificate of the node's chain expires soon",
        is_raised: |it| it.certificate_ends,
        explain: |Status { node, .. }| {
            Some(format!(
                "n{node} has a certificate that expires within 30 days: quorate certs node {node} \
                 --renew"
            ))
        },
        ..Alarm::named(CERTIFICATE_ENDS)
    },
    Alarm {
        meaning: "The node's wall clock and a peer's differ by over a second",
        cause: |it| differing_clocks(&it.findings.clocks),
        ..Alarm::named(CLOCKS_DIFFER)
    },
    Alarm {
        meaning: "Five syncs in a row each took over `log.slow_sync_ms`, and two seconds in \
                  total",
        leader: "steps aside",
        cause: |it| {
            let text = "has a slow disk, whose syncs take over log.slow_sync_ms: check what else \
                        uses that disk";
            it.findings.was_slow_within(SLOW_ALARM, it.now).then(|| text.to_owned())
        },
        ..Alarm::named(SLOW_DISK)
    },
    Alarm {
        meaning: "The data directory, or a file of its log or checkpoint, is deleted, replaced, \
                  unmounted or read-only",
        leader: "steps down",
        disables: true,
        cause: |it| {
            it.findings.directory.as_ref().map(|why| format!(
                "cannot use its data directory ({why}), and counts in no quorum until the files are \
                 back. Its memory still has the data: do not stop it before a backup is saved, if \
                 need be with quorate backup save --stale FILE"
            ))
        },
        ..Alarm::named(DIRECTORY_LOST)
    },
    Alarm {
        meaning: "A restart would fail: the configuration or certificates are unusable, the log \
                  is damaged, a start would move the data aside, the host name resolves to \
                  loopback, or peers would refuse the certificates",
        leader: "steps aside",
        cause: |it| {
            if let Some(why) = it.findings.restart.as_ref().or(it.findings.loopback.as_ref()) {
                return Some(format!("would not come back after a restart: {why}"));
            }
            it.findings.damaged_segments.first().map(|path| format!(
                "may not come back after a restart: {path} is damaged. Keep the node running until \
                 it has replaced that file by a checkpoint. If this alarm lasts, free some space \
                 on its disk, or run quorate backup save FILE and replace the node"
            ))
        },
        ..Alarm::named(CANNOT_RESTART)
    },
    Alarm {
        meaning: "Three new connections to a connected peer have failed. The fault may be at \
                  either end",
        cause: |it| {
            let (peer, why) = it.findings.unreachable.first_key_value()?;
            Some(format!("is connected to n{peer}, but could not connect again: {why}"))
        },
        ..Alarm::named(CANNOT_RECONNECT)
    },
    Alarm {
        meaning: "The configuration lists nodes that are not members",
        cause: not_members,
        ..Alarm::named(NOT_MEMBERS)
    },
    Alarm {
        meaning: "Two processes have been connected as one member for some seconds",
        cause: |it| {
            it.duplicate.as_ref().map(|(peer, [first, second])| {
                format!(
                    "has connections from two processes that claim to be n{peer}, at {first} and \
                 {second}: stop the one that runs on a copy of the data directory, and never start \
                 it again"
                )
            })
        },
        ..Alarm::named(DUPLICATE_MEMBER)
    },
    Alarm {
        meaning: "An archive lacks the writes of the last minute, or of six times `--within`",
        cause: |it| it.findings.archives.cause(it.unix_ms),
        ..Alarm::named(ARCHIVE_LAGS)
    },
    Alarm {
        meaning: "A thread that serves requests is stuck",
        leader: "steps aside",
        disables: true,
        cause: |it| it.stuck.as_ref().filter(|it| it.loss > Loss::Upkeep).map(Stuck::cause),
        ..Alarm::named(THREAD_STUCK)
    },
    Alarm {
        meaning: "Only background threads are stuck, so the node still serves",
        leader: "steps aside",
        cause: |it| it.stuck.as_ref().filter(|it| it.loss == Loss::Upkeep).map(Stuck::cause),
        ..Alarm::named(UPKEEP_STUCK)
    },
    Alarm {
        meaning: "The node has found its state wrong, and serves nobody",
        leader: "steps down",
        disables: true,
        cause: corruption::wrong,
        ..Alarm::named(STATE_WRONG)
    },
    Alarm {
        meaning: "The node has replaced a wrong or damaged state. The alarm lasts until you \
                  delete `quarantine.toml`",
        cause: corruption::replaced,
        ..Alarm::named(STATE_REPLACED)
    },
    Alarm {
        meaning: "The node's state differs from a peer's, and no majority shows which is wrong",
        cause: corruption::differ,
        ..Alarm::named(STATES_DIFFER)
    },
    Alarm {
        meaning: "The node has found damage in its checkpoint or its memory, and is repairing \
                  it",
        leader: "steps aside",
        cause: corruption::damaged,
        ..Alarm::named(DAMAGE_FOUND)
    },
    Alarm {
        meaning: "One token or user holds most of a resource or shortens the history, or the \
                  node has just closed connections to free memory",
        cause: |it| it.findings.greed.clone(),
        ..Alarm::named(GREEDY_CLIENT)
    },
];

impl AlarmInputs<'_> {
    /// The raised alarms that the node explains itself, each with its cause.
    #[must_use]
    pub fn causes(&self) -> BTreeMap<String, String> {
        let cause = |it: &Alarm| Some((it.cause)(self)?.replace(char::is_control, " "));
        TABLE.iter().filter_map(|it| Some((it.name.to_owned(), cause(it)?))).collect()
    }

    /// The names of all raised alarms, given their [`causes`](Self::causes).
    #[must_use]
    pub fn alarms(&self, causes: &BTreeMap<String, String>) -> Vec<String> {
        let plain = TABLE.iter().filter(|it| (it.is_raised)(self) && !causes.contains_key(it.name));
        plain.map(|it| it.name.to_owned()).chain(causes.keys().cloned()).collect()
    }
}

/// The manual's row for each alarm: its name, its meaning, and what a leader with it does.
pub fn documented_alarms() -> impl Iterator<Item = [&'static str; 3]> {
    TABLE.into_iter().map(|it| [it.name, it.meaning, it.leader])
}

/// Whether a node with this alarm serves nobody.
#[must_use]
pub fn disables_node(alarm: &str) -> bool {
    TABLE.iter().any(|it| it.disables && it.name == alarm)
}

/// Explains each of a node's alarms, with advice and the time when it began. Also warns of
/// conditions that may become alarms.
#[must_use]
pub fn alarms(status: &Status) -> Vec<String> {
    all_alarms(&[status])
}

/// Like [`alarms`], for those whose names are wanted. The warnings have no name.
pub(super) fn alarms_where(status: &Status, wants: impl Fn(Option<&str>) -> bool) -> Vec<String> {
    let caused = status.causes.iter();
    let caused = caused
        .map(|(name, cause)| (Some(name.as_str()), Some(format!("n{} {cause}", status.node))));
    let is_plain = |it: &&Alarm| status.has_alarm(it.name) && !status.causes.contains_key(it.name);
    let plain = TABLE.iter().filter(is_plain).map(|it| (Some(it.name), (it.explain)(status)));
    let of_store =
        [(None, copy(status)), (Some(QUOTA_REACHED), quota(status)), (None, prefixes(status))];
    let waiting = status.waiting.as_ref().map(|why| format!("n{}: {why}", status.node));
    let all =
        caused.chain(of_store).chain(plain).chain([(None, slow_link(status)), (None, waiting)]);
    let dated = |(name, text): (Option<&str>, Option<String>)| match name
        .and_then(|name| status.alarms_since.get(name))
    {
        Some(time) => Some(format!("{} (since {time})", text?)),
        None => text,
    };
    all.filter(|(name, _)| wants(*name)).filter_map(dated).collect()
}

/// The name of each of a node's alarms, with its explanation.
#[must_use]
pub fn explained(status: &Status) -> Vec<(String, String)> {
    let text = |it: &Alarm| match status.causes.get(it.name) {
        Some(cause) => format!("n{} {cause}", status.node),
        None => {
            (it.explain)(status).or_else(|| quota(status)).unwrap_or("the store is full".into())
        }
    };
    let raised = TABLE.iter().filter(|it| status.has_alarm(it.name));
    raised.map(|it| (it.name.to_owned(), text(it))).collect()
}

#[expect(clippy::unnecessary_wraps, reason = "it is a column of the table")]
fn low_space(status: &Status) -> Option<String> {
    let left = status.free_bytes >> 20;
    let means = if status.role == "leader" {
        "it refuses writes unless another voter takes over (quorate leader transfer): free some space there"
    } else {
        "it would refuse writes as a leader: free some space there"
    };
    let node = status.node;
    Some(format!("n{node} has {left} MiB of disk left, less than storage.min_free_bytes; {means}"))
}

#[expect(clippy::unnecessary_wraps, reason = "it is a column of the table")]
fn disk_hangs(status: &Status) -> Option<String> {
    let node = status.node;
    let or = if status.leader.as_ref().is_some_and(|leader| leader.id.0 != node) {
        format!("; if it does not come back: quorate member replace {node}")
    } else {
        String::new()
    };
    Some(format!("n{node} has waited for its disk for more than a second: look at that disk{or}"))
}

/// The alarm's cause if the configuration lists nodes that are not members. Only a member that
/// knows a leader checks this, because other nodes may not know the current members.
fn not_members(inputs: &AlarmInputs<'_>) -> Option<String> {
    let raft::Status { id, leader, membership, .. } = inputs.raft;
    membership.member(*id).and(membership.member((*leader)?))?;
    let listed = inputs.findings.listed.iter().copied();
    let names = names(listed.filter(|id| membership.member(*id).is_none()));
    (!names.is_empty()).then(|| {
        format!(
            "has {names} in its configuration, but the cluster has no such member: run quorate \
             member add, or remove the [[node]] entry"
        )
    })
}

/// The progress of a copy from etcd. It is the same on all nodes, so the leader reports it.
fn copy(status: &Status) -> Option<String> {
    let copy = status.copy.filter(|_| status.role == "leader" || status.leader.is_none())?;
    let progress = match copy.has_keys {
        true => format!("{} revisions behind its revision {}", copy.lag, copy.source_revision),
        false => format!("{} keys so far", status.keys),
    };
    let silent = copy.silent_seconds.filter(|seconds| copy.has_keys && *seconds >= SILENT_SECONDS);
    let silent = silent.map_or(String::new(), |seconds| {
        format!(", but that was {seconds} s ago: does quorate migrate still run and reach etcd?")
    });
    Some(format!(
        "writes are refused until quorate migrate --finish. Copying etcd: {progress}{silent}"
    ))
}

/// A warning once four fifths of the quota are used. All nodes have the same data, so the leader
/// gives the warning.
fn quota(status: &Status) -> Option<String> {
    let Status { size_bytes, quota_bytes, .. } = *status;
    let is_for_this_node = status.role == "leader" || status.leader.is_none();
    if !is_for_this_node || quota_bytes == 0 || size_bytes < quota_bytes / 5 * 4 {
        return None;
    }
    let when = if size_bytes < quota_bytes { "will be" } else { "are" };
    Some(format!(
        "the store has {} of data and its quota is {}, so writes that add data {when} refused: {}, \
         or raise storage.quota_bytes or the memory of the smallest member",
        in_words(size_bytes),
        in_words(quota_bytes),
        way_out(status.size_parts.iter().map(|(part, bytes)| (part.as_str(), *bytes)))
    ))
}

/// The same warning for the quotas of prefixes. It names no prefix, because the reader may have no
/// right to those keys.
fn prefixes(status: &Status) -> Option<String> {
    let is_for_this_node = status.role == "leader" || status.leader.is_none();
    let subject = match status.prefixes_near_quota {
        1 => "a prefix has reached 80 % of its quota".to_owned(),
        count => format!("{count} prefixes have reached 80 % of their quotas"),
    };
    (is_for_this_node && status.prefixes_near_quota > 0)
        .then(|| format!("{subject}: see quorate quota list"))
}

/// A warning if a voter's election timeout is too short for its slowest link to another voter.
fn slow_link(report: &Status) -> Option<String> {
    let votes = |id: u64| report.members.iter().any(|it| it.id.0 == id && it.role == "voter");
    let trips = report.round_trips.iter().filter(|it| votes(report.node) && votes(it.id.0));
    let slowest = trips.max_by_key(|it| it.micros)?;
    let time = Duration::from_micros(slowest.micros);
    let warning = too_far(slowest.id, time, election_timeout(report))?;
    Some(format!("n{}: {warning}", report.node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::wire::client::ALARMS;

    #[test]
    fn the_table_has_the_alarms_of_the_protocol() {
        assert_eq!(TABLE.map(|alarm| alarm.name), ALARMS);
    }
}
