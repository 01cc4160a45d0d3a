//! Decides whether a configuration's members may bootstrap the restored cluster.
//!
//! Each machine restores by itself. If each has a configuration that lists only its own node, each
//! gets a cluster that takes writes. So the list is compared with the backup's, and a list of one
//! node is refused if it may be only one member's part of the old cluster.

use std::path::Path;

use quorate_config::{Config, Node, without_scheme};
use quorate_node::settings::membership;
use quorate_protocol::types::{ClusterId, Index, Member, MemberRole, Membership};
use quorate_state::kv::backup::Head;

use crate::etcd_launcher::saved_config::{Origin, describe, restorable};
use crate::{Cause, Error};

const LIST_IN_FILE: &str = "give every machine a configuration with a [[node]] for each member";

const LIST_IN_FLAGS: &str = "make a new configuration on every machine, and restore with that. \
    FLAGS are the machine's own, and MEMBERS is the same NAME=PEER_URL,.. on all:\n\
    \x20 quorate etcd FLAGS --initial-cluster MEMBERS --initial-cluster-state new --print-config > restore.toml";

/// What the configuration and the backup say about the members.
pub(super) struct MemberEvidence<'a> {
    config: &'a Config,
    origin: Origin,
    /// Whether the configuration is in the data directory of a node that has met other nodes.
    has_met_peers: bool,
    head: &'a Head,
    /// The backup's members. It is empty if the file does not record them.
    old: Membership,
}

impl<'a> MemberEvidence<'a> {
    pub(super) fn new(config: &'a Config, file: &Path, head: &'a Head, old: Membership) -> Self {
        let has_met_peers = file.with_file_name("peers.toml").exists();
        Self { config, origin: Origin::of(file), has_met_peers, head, old }
    }

    /// Refuses a list with which the machines may not form one cluster.
    pub(super) fn check(&self) -> Result<(), Error> {
        let Some(doubt) = self.doubt() else { return Ok(()) };
        let old = match describe(&restorable(&self.old)) {
            none if none.is_empty() => none,
            all => format!(" The backup's members are {all}."),
        };
        let remedy = if self.config.etcd.name.is_empty() { LIST_IN_FILE } else { LIST_IN_FLAGS };
        let text = format!(
            "{} {doubt}, so this restore could split the cluster. Nothing was written: do not start \
             this node yet.{old}\n\
             To restore only one node, add --single-node on that one machine. Other nodes can join \
             a restored cluster later, with empty directories.\n\
             To restore several nodes, {remedy}",
            self.config.name()
        );
        Err(Error::new(Cause::Config, text))
    }

    /// The warning if the new cluster keeps only some members, or is smaller than the old one.
    pub(super) fn warning(&self) -> Option<String> {
        let old = restorable(&self.old);
        let new = membership(self.config).members;
        let kept = old.iter().filter(|old| new.iter().any(|it| it.peer == old.peer)).count();
        (new.len() < old.len() || (1..old.len()).contains(&kept)).then(|| {
            format!(
                "the backup's members are {}. Do not restore those that the new cluster lacks: they \
                 would form another cluster",
                describe(&old)
            )
        })
    }

    /// The members of the new cluster: those of the configuration, of which the backup's standbys
    /// stay standbys. If only standbys are listed, they all vote, because a cluster needs voters.
    pub(super) fn new_members(&self) -> Membership {
        let was_standby = |new: &Member| {
            let old = &self.old.members;
            let by_id = old.iter().find(|old| self.has_old_name() && old.id == new.id);
            let by_address = old.iter().find(|old| old.peer.eq_ignore_ascii_case(&new.peer));
            by_address.or(by_id).is_some_and(|old| old.role == MemberRole::Standby)
        };
        let mut new = membership(self.config);
        if !new.members.iter().all(was_standby) {
            let standbys = new.members.iter_mut().filter(|it| was_standby(it));
            standbys.for_each(|it| it.role = MemberRole::Standby);
        }
        new
    }

    fn doubt(&self) -> Option<String> {
        let [node] = &self.config.nodes[..] else { return None };
        let listed = describe(&membership(self.config).members);
        let origin = match &self.origin {
            // The operator has changed the list, or this node is not in it.
            Origin::Followed { members, .. } if *members != listed => &Origin::Written,
            Origin::Followed { cluster, index, .. } if *cluster == self.head.cluster_id => {
                let old = restorable(&self.old);
                let is_older = *index < self.head.position.index && !old.is_empty();
                return (is_older && describe(&old) != listed)
                    .then(|| format!("was saved before the members changed (it lists {listed})"));
            }
            origin => origin,
        };
        if self.config.cluster.peers.is_empty() {
            let why = self.why_not_alone(node, origin)?;
            return Some(format!("lists only n{}, but {why}", node.id));
        }
        let was_removed = *origin == Origin::Unconfirmed
            && self.has_old_name()
            && self.old.removed.contains(&node.id)
            && self.old_member(node).is_none();
        was_removed.then(|| format!("belongs to n{}, which was removed", node.id))
    }

    fn why_not_alone(&self, node: &Node, origin: &Origin) -> Option<&'static str> {
        let is_other = |address: &String| {
            let address = without_scheme(address.trim()).1;
            address != node.client && address != node.client_advertise
        };
        if self.config.cluster.join.iter().any(is_other) {
            return Some("its cluster.join names other nodes");
        }
        // With etcd's flags, a node that has always been alone has the id 1.
        if *origin == Origin::Unconfirmed && (node.id.0 != 1 || self.has_met_peers) {
            return Some("that node had peers");
        }
        let own = self.old_member(node)?;
        let mut others = restorable(&self.old);
        others.retain(|other| other.id != own.id);
        let has_joined = |member: &Member| member.added > Index(0);
        match origin {
            _ if others.is_empty() => None,
            Origin::Followed { .. } | Origin::Unconfirmed => Some("that node had peers"),
            // etcd's files do not record which members have joined.
            Origin::Listed if self.head.cluster_id == ClusterId(0) => Some("that node had peers"),
            _ if !self.has_old_name() => None,
            _ if has_joined(own) => Some("that node only joined the old cluster"),
            // A node that had other bootstrap members once listed them, so they were taken out on
            // purpose.
            Origin::Written | Origin::Listed => {
                others.iter().all(has_joined).then_some("that node only began the old cluster")
            }
        }
    }

    fn has_old_name(&self) -> bool {
        self.config.cluster.name == self.head.cluster
    }

    fn old_member(&self, node: &Node) -> Option<&Member> {
        self.old.members.iter().find(|it| {
            it.peer.eq_ignore_ascii_case(&node.peer_advertise)
                || it.client.eq_ignore_ascii_case(&node.client_advertise)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_protocol::types::NodeId;
    use quorate_state::kv::StateMachine;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(7);
    const GROWN: &[u64] = &[0, 5, 9];
    const BOOTSTRAPPED: &[u64] = &[0, 0, 0];

    /// The doubt about node `id`, with these keys in `[cluster]`, or "none". The backup is from
    /// entry 20. Its members were `added` at these indexes, and n9 was removed.
    fn doubt(origin: &Origin, id: u64, keys: &str, added: &[u64]) -> String {
        let text = format!(
            "[etcd]\nname = 'a'\n[cluster]\nname = 'old'\n{keys}\n[[node]]\nid = {id}\n\
             client = '127.0.0.{id}:1'\npeer = '127.0.0.{id}:2'\ndata_dir = 'data'"
        );
        let parsed = Config::parse("file", &text, Path::new(""), &BTreeMap::new(), &[], None);
        let config = &parsed.unwrap().0;
        let member = |(added, id): (&u64, u64)| Member {
            added: Index(*added),
            ..Member::voter(NodeId(id), format!("127.0.0.{id}:2"), format!("127.0.0.{id}:1"))
        };
        let mut old = Membership::of(added.iter().zip(1..).map(member).collect());
        old.removed.push(NodeId(9));
        let mut head = StateMachine::default().backup_head("old", CLUSTER, "");
        head.position.index = Index(20);
        let evidence = MemberEvidence {
            config,
            origin: origin.clone(),
            has_met_peers: false,
            head: &head,
            old,
        };
        evidence.doubt().unwrap_or("none".to_owned())
    }

    #[test]
    fn a_standby_is_known_by_its_address_or_else_its_id_and_votes_only_if_no_other_could() {
        let address = |host: u64| format!("127.0.0.{host}:2");
        let mut old = [1, 2, 3].map(|id| Member::voter(NodeId(id), address(id), address(id)));
        old[2].role = MemberRole::Standby;
        let head = StateMachine::default().backup_head("old", CLUSTER, "");
        let standbys = |name: &str, nodes: &[(u64, u64)]| {
            let mut text = format!("cluster.name = '{name}'\n");
            for (id, host) in nodes {
                text += &format!(
                    "[[node]]\nid = {id}\nclient = '127.0.0.{host}:1'\npeer = '{}'\ndata_dir = 'n{id}'\n",
                    address(*host)
                );
            }
            let parsed = Config::parse("file", &text, Path::new(""), &BTreeMap::new(), &[], None);
            let (config, old) = (parsed.unwrap().0, Membership::of(old.to_vec()));
            let new = MemberEvidence::new(&config, Path::new("none"), &head, old).new_members();
            let standbys = new.members.iter().filter(|it| it.role == MemberRole::Standby);
            standbys.map(|it| it.id.0).collect::<Vec<_>>()
        };
        assert_eq!(standbys("old", &[(1, 11), (2, 12), (3, 13)]), [3]);
        assert_eq!(standbys("old", &[(1, 3), (2, 2), (3, 1)]), [1]);
        assert_eq!(standbys("new", &[(1, 1), (7, 3)]), [7]);
        assert_eq!(standbys("new", &[(1, 11), (2, 12), (3, 13)]), [0; 0]);
        assert_eq!(standbys("old", &[(3, 3)]), [0; 0]);
    }

    #[test]
    fn one_node_bootstraps_a_cluster_only_if_it_was_alone_or_was_chosen() {
        use Origin::{Listed, Unconfirmed, Written};
        for (origin, id, keys, added, expected) in [
            (Written, 1, "", GROWN, "only began"),
            (Listed, 1, "", GROWN, "only began"),
            (Written, 2, "", GROWN, "only joined"),
            (Written, 2, "join = ['127.0.0.1:1']", &[0], "cluster.join"),
            (Unconfirmed, 1, "", BOOTSTRAPPED, "had peers"),
            (Unconfirmed, 2, "", &[], "had peers"),
            (Unconfirmed, 9, "peers = ['1=127.0.0.1:2']", BOOTSTRAPPED, "was removed"),
            (Unconfirmed, 1, "peers = ['2=127.0.0.2:2', '3=127.0.0.3:2']", BOOTSTRAPPED, "none"),
            (Unconfirmed, 1, "", &[0], "none"),
            (Written, 1, "join = ['127.0.0.1:1']", &[0], "none"),
            (Written, 2, "", BOOTSTRAPPED, "none"),
            (Listed, 1, "", BOOTSTRAPPED, "none"),
            (Written, 4, "", GROWN, "none"),
        ] {
            let found = doubt(&origin, id, keys, added);
            assert!(found.contains(expected), "{origin:?} n{id} {keys} {added:?}: {found}");
        }
    }

    #[test]
    fn a_saved_list_may_differ_from_the_backups_only_if_it_is_newer_or_was_edited() {
        let saved = |cluster, index| Origin::Followed {
            cluster,
            index: Index(index),
            members: "n1 at 127.0.0.1:2".to_owned(),
        };
        assert!(doubt(&saved(CLUSTER, 2), 1, "", GROWN).contains("before the members changed"));
        assert!(doubt(&saved(ClusterId(8), 30), 1, "", GROWN).contains("had peers"));
        assert_eq!(doubt(&saved(CLUSTER, 2), 1, "", &[0]), "none");
        assert_eq!(doubt(&saved(CLUSTER, 30), 1, "", GROWN), "none");
        assert_eq!(doubt(&saved(CLUSTER, 2), 1, "peers = ['2=127.0.0.2:2']", GROWN), "none");
    }
}
