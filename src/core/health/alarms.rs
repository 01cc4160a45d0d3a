//! Explains a node's alarms, for both the commands and the web UI.

use std::time::Duration;

use super::{election_timeout, too_far};
use crate::capacity::in_words;
use crate::wire::client::{CERTIFICATE_ENDS, DISK_HANGS, LACKS_STATE, LOW_SPACE, Status};

/// `quorate migrate` reports every second, by its own clock.
const SILENT_SECONDS: u64 = 10;

/// Explains each of a node's alarms, with advice.
#[must_use]
pub fn alarms(status: &Status) -> Vec<String> {
    let has = |name| status.has_alarm(name);
    let node = status.node;
    let hangs = has(DISK_HANGS).then(|| {
        let or = if status.leader.as_ref().is_some_and(|leader| leader.id.0 != node) {
            format!("; if it does not come back: quorate member replace {node}")
        } else {
            String::new()
        };
        format!("n{node} has waited for its disk for more than a second: look at that disk{or}")
    });
    let lacks = has(LACKS_STATE).then(|| {
        format!(
            "n{node} has lost its state and waits for a snapshot from its leader; \
             it answers no reads until then. If no node has the state: quorate recover"
        )
    });
    let ends = has(CERTIFICATE_ENDS).then(|| {
        format!(
            "n{node} has a certificate that expires within 30 days: quorate certs node {node} \
             --renew"
        )
    });
    // The node gives the cause itself if it is short of inodes.
    let low = (has(LOW_SPACE) && !status.causes.contains_key(LOW_SPACE)).then(|| {
        let left = status.free_bytes >> 20;
        let means = if status.role == "leader" {
            "it refuses writes unless another voter takes over (quorate leader transfer): free some space there"
        } else {
            "it would refuse writes as a leader: free some space there"
        };
        format!("n{node} has {left} MiB of disk left, less than storage.min_free_bytes; {means}")
    });
    let all = [copy(status), quota(status), low, hangs, lacks, ends, slow_link(status)];
    let explained = status.causes.values().map(|cause| format!("n{node} {cause}"));
    explained.chain(all.into_iter().flatten()).collect()
}

/// How far the copy of an etcd has got. All nodes have the same, so the leader reports it.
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

/// A warning from four fifths of the quota on. All nodes have the same data, so the leader gives it.
fn quota(status: &Status) -> Option<String> {
    let Status { size_bytes, quota_bytes, .. } = *status;
    let is_for_this_node = status.role == "leader" || status.leader.is_none();
    if !is_for_this_node || quota_bytes == 0 || size_bytes < quota_bytes / 5 * 4 {
        return None;
    }
    let when = if size_bytes < quota_bytes { "will be" } else { "are" };
    Some(format!(
        "the store has {} of data and its quota is {}, so writes that add data {when} refused: delete \
         keys, or raise storage.quota_bytes or the memory of the smallest member",
        in_words(size_bytes),
        in_words(quota_bytes)
    ))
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
