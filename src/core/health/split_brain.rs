//! Detects nodes that should form one cluster but belong to two.
//!
//! Clusters bootstrapped with different member lists have different ids. One that was bootstrapped
//! or restored a second time has the same id, but another store id. The disks that the nodes
//! remember show which came first. They are also the only evidence among nodes that know no store
//! id.
//!
//! A blank node belongs to no store. Neither its report nor a failed handshake with it is evidence.

use std::collections::BTreeSet;

use super::{Health, Sides, Verdict, assess, known_leader, leads, names};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Conflict, OtherStore, Status};

const KEEP_ALL: &str = "The two do not share their writes. Keep every data directory, and check \
    the addresses. If a node has lost its directory, leave it running until quorate backup save \
    --stale has saved its data. Then stop only the nodes that do not belong; quorate recover reads \
    their data. To bring one in, run quorate member remove if it is listed, then quorate member \
    add, and start it with an empty directory. After a restore, give all nodes the same file and \
    options";

/// If there are two clusters, describes the evidence and the remedy.
pub(super) fn find(all: &[&Status]) -> Option<String> {
    let evidence = without_blank_nodes(all);
    let reports: &[&Status] = &evidence.iter().collect::<Vec<_>>();
    let sides = groups(reports).or_else(|| other_stores(reports)).or_else(|| refused(reports));
    let found: Vec<String> = [sides, earlier_life(reports)].into_iter().flatten().collect();
    (!found.is_empty()).then(|| format!("TWO CLUSTERS: {}. {KEEP_ALL}", found.join(". ")))
}

/// Leaves out the reports of blank nodes, and what the others report about those nodes.
fn without_blank_nodes(reports: &[&Status]) -> Vec<Status> {
    let is_blank = |id: NodeId| reports.iter().any(|it| it.node == id.0 && it.is_blank());
    let mut kept: Vec<Status> =
        reports.iter().copied().filter(|it| !it.is_blank()).cloned().collect();
    for report in &mut kept {
        report.conflicts.retain(|it| !is_blank(it.id));
        report.other_stores.retain(|it| !is_blank(it.id));
    }
    kept
}

/// The verdict on the part that a leader serves, for probes. Nodes of another store count only if
/// they outnumber its healthy voters. Otherwise one stray node would take a working majority out of
/// its load balancer.
#[must_use]
pub fn serving_verdict(leader: &Status) -> Verdict {
    let alone = Status { conflicts: Vec::new(), other_stores: Vec::new(), ..leader.clone() };
    let Health { verdict, voters_up, .. } = assess(&[&alone]);
    // A peer that only has another disk is usually blank.
    let others = leader.conflicts.iter().filter(|it| it.kind != Conflict::OTHER_DISK);
    let others: BTreeSet<NodeId> = others.map(|it| it.id).collect();
    if others.len() > voters_up { Verdict::Split } else { verdict }
}

/// Whether two reports could come from the same store.
pub(super) fn same_cluster(a: &Status, b: &Status) -> bool {
    let same_store = a.store == b.store || a.store == 0 || b.store == 0;
    a.cluster == b.cluster && a.cluster_id == b.cluster_id && same_store
}

fn groups(reports: &[&Status]) -> Option<String> {
    let mut groups: Vec<Vec<&Status>> = Vec::new();
    for report in reports {
        match groups.iter_mut().find(|group| group.iter().all(|it| same_cluster(it, report))) {
            Some(group) => group.push(report),
            None => groups.push(vec![report]),
        }
    }
    let described: Vec<String> = groups.iter().filter_map(|group| describe(group)).collect();
    (groups.len() > 1).then(|| described.join(", but "))
}

fn describe(group: &[&Status]) -> Option<String> {
    let longest = group.iter().max_by_key(|it| it.last_index)?;
    let Status { cluster, cluster_id, store, last_index, .. } = longest;
    let nodes = names(group.iter().map(|it| NodeId(it.node)));
    let store = if *store == 0 { String::new() } else { format!(", store {store:x}") };
    Some(format!(
        "{nodes} in \"{cluster}\" (cluster id {cluster_id:016x}{store}, {last_index} entries)"
    ))
}

/// Finds nodes that sent no report, but have named another store in a handshake.
fn other_stores(reports: &[&Status]) -> Option<String> {
    let report = reports.iter().find(|it| !it.other_stores.is_empty())?;
    let describe = |OtherStore { id, peer, store }: &OtherStore| {
        let at = if peer.is_empty() { String::new() } else { format!(" at {peer}") };
        format!("n{id}{at} has store {store:x}")
    };
    let others: Vec<String> = report.other_stores.iter().map(describe).collect();
    let own = match report.store {
        0 => "has applied no store id yet".to_owned(),
        store => format!("has store {store:x}"),
    };
    Some(format!(
        "n{} {own}, but {}: they have different cluster ids, or were bootstrapped or restored \
         separately",
        report.node,
        others.join(", and ")
    ))
}

/// Finds a node that sent no report, but whose handshake shows that it is in another cluster.
fn refused(reports: &[&Status]) -> Option<String> {
    reports.iter().find_map(|report| {
        let others = names(in_conflict(report, Conflict::OTHER_CLUSTER));
        let own = report.node;
        (!others.is_empty()).then(|| {
            format!(
                "the cluster id of {others} differs from that of n{own}, or they were restored from \
                 different states"
            )
        })
    })
}

/// Finds nodes that remember different disks for the leader or for a quorum. A single lost disk
/// does not cause this, because its node is refused and never leads. A new disk counts only if its
/// node has reported, because it may be blank.
fn earlier_life(reports: &[&Status]) -> Option<String> {
    let mut earlier = BTreeSet::new();
    for report in reports {
        if leads(report) {
            earlier.extend(in_conflict(report, Conflict::REFUSES_DISK));
        }
        let mut new_disks = in_conflict(report, Conflict::OTHER_DISK);
        new_disks.retain(|id| reports.iter().any(|it| it.node == id.0));
        let are_quorum = Sides::of(report).spare(|id| new_disks.contains(&id)).is_some();
        if are_quorum && known_leader(report).is_none() {
            earlier.insert(NodeId(report.node));
        }
    }
    let describe = |id: &NodeId| {
        let report = reports.iter().find(|it| it.node == id.0);
        let has = report.map(|it| format!(" and has {} entries", it.last_index));
        format!("n{id} has data from before this cluster was recreated{}", has.unwrap_or_default())
    };
    let described: Vec<String> = earlier.iter().map(describe).collect();
    (!earlier.is_empty()).then(|| {
        format!(
            "{}. The others were restored, or restarted with empty disks, so that may be the only \
             copy of its data: do not replace it",
            described.join(", ")
        )
    })
}

fn in_conflict(report: &Status, kind: &str) -> Vec<NodeId> {
    report.conflicts.iter().filter(|it| it.kind == kind).map(|it| it.id).collect()
}
