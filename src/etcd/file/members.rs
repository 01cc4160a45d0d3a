//! Reads the members of the cluster that one of etcd's files comes from.

use quorate_protocol::types::{Member, MemberRole, Membership, NodeId};
use serde::{Deserialize, Serialize};

use super::{EtcdFile, ReadAt};

/// A member as etcd stores it (`etcd:server/etcdserver/api/membership/member.go`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredMember {
    /// etcd's id.
    pub id: u64,
    /// It is empty until an added member has started.
    pub name: String,
    /// Where the other members reach it.
    #[serde(rename = "peerURLs")]
    pub peer_urls: Option<Vec<String>>,
    /// It is empty until the member has started.
    #[serde(rename = "clientURLs")]
    pub client_urls: Vec<String>,
    /// Whether it has no vote.
    #[serde(rename = "isLearner")]
    pub is_learner: bool,
}

impl StoredMember {
    /// The peer URLs. Go writes an empty list as `null`.
    #[must_use]
    pub fn peers(&self) -> &[String] {
        self.peer_urls.as_deref().unwrap_or_default()
    }
}

impl<R: ReadAt> EtcdFile<R> {
    /// The members, as far as they can be read: no key depends on them. Those of an etcd count as
    /// bootstrap members, and are numbered in the order of their names. Its learners are standbys
    /// here.
    pub fn membership(&self) -> Membership {
        if let Some(members) = self.own.as_ref().and_then(|own| own.members.clone()) {
            return members;
        }
        let mut all = self.stored_members();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        let member = |(it, id): (&StoredMember, u64)| {
            let role = if it.is_learner { MemberRole::Standby } else { MemberRole::Voter };
            Member {
                role,
                ..Member::voter(NodeId(id), address(it.peers()), address(&it.client_urls))
            }
        };
        Membership::of(all.iter().zip(1..).map(member).collect())
    }

    /// The rows of `members`. A restore by etcd 3.4 leaves those of the old cluster there.
    pub(super) fn stored_members(&self) -> Vec<StoredMember> {
        let rows = self.bolt.rows("members").map_while(Result::ok);
        rows.filter_map(|row| serde_json::from_slice(&row.value).ok()).collect()
    }
}

fn address(urls: &[String]) -> String {
    let (_, address) = urls.first().and_then(|url| url.split_once("://")).unwrap_or_default();
    address.escape_default().to_string()
}
