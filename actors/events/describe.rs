//! Puts events into words.

use super::{Event, EventKind};

/// Describes an event in one sentence.
#[must_use]
pub fn sentence(nodes: &[u64], event: &Event) -> String {
    let Event { term, other, why, .. } = event;
    let who = names(nodes);
    let has = if nodes.len() == 1 { "has" } else { "have" };
    let s = if nodes.len() == 1 { "s" } else { "" };
    match &event.what {
        EventKind::Lost => format!("{who} {has} lost the connection from n{other}."),
        EventKind::AsksPreVotes => {
            format!("{who} hears no leader, and asks who would vote for it.")
        }
        EventKind::WouldVote => format!("{who} would vote for n{other}."),
        EventKind::WouldNotVote => format!("{who} would not vote for n{other}: {why}."),
        EventKind::NoVote => format!("{who} refuse{s} to vote for n{other}: {why}."),
        EventKind::Campaigns => format!("{who} campaigns in term {term}, and votes for itself."),
        EventKind::Votes => format!("{who} vote{s} for n{other} in term {term}."),
        EventKind::Leads => format!("{who} has a majority, and leads in term {term}."),
        EventKind::Serves => {
            format!("A majority has stored the first entry from {who}: writes go on.")
        }
        EventKind::Follows if *other == 0 => {
            format!("{who} wait{s} for a leader.")
        }
        EventKind::Follows => format!("{who} follow{s} n{other} in term {term}."),
        EventKind::StepsDown => format!("{who} steps down: {why}."),
        EventKind::HandsOver if why.is_empty() => {
            format!("{who} hands leadership over to n{other}.")
        }
        EventKind::HandsOver => format!("{who} hands leadership over to n{other}: {why}."),
        EventKind::KeepsLeading => {
            format!("{who} remains the leader: n{other} did not take over in time.")
        }
        EventKind::Truncates => {
            format!("{who} remove{s} entries that were never committed: {why}.")
        }
        EventKind::SendsSnapshot => {
            format!("n{other} is too far behind, so {who} sends it a snapshot.")
        }
        EventKind::SentSnapshot => format!("n{other} has the snapshot of {who}, {why}."),
        EventKind::InstalledSnapshot => format!("{who} {has} installed a snapshot, {why}."),
        EventKind::Dropped => format!("{who} ignore{s} a message from n{other}: {why}."),
        EventKind::Members => format!("{who} now list{s} these members: {why}."),
        EventKind::Starts => format!("{who} {has} started."),
        EventKind::StoodStill => {
            let length = duration(event.at.saturating_sub(event.since.unwrap_or(event.at)));
            format!("The process of {who} stood still for {length}.")
        }
        EventKind::Misses => format!("n{other} does not answer {who}."),
        EventKind::Hears => format!("n{other} is back in contact with {who}."),
        EventKind::TakesOver => format!("{who} is asked by n{other} to take over."),
        EventKind::LastHeard => format!("The last message from the leader, n{other}."),
        EventKind::Unknown(what) => format!("{who}: {what} {why}"),
    }
}

/// `n1`, `n1 and n2`, `n1, n2 and n3`.
#[must_use]
pub fn names(nodes: &[u64]) -> String {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    match names.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, first)) => format!("{} and {last}", first.join(", ")),
        None => String::new(),
    }
}

/// `412 ms`, `2.1 s`, `3 min 20 s`.
#[must_use]
pub fn duration(micros: u64) -> String {
    let ms = micros.div_ceil(1_000);
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        _ => format!("{} min {} s", ms / 60_000, ms / 1_000 % 60),
    }
}
