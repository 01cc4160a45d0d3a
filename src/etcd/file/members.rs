//! Reads the members of the cluster that one of etcd's files comes from.

use quorate_protocol::types::{Member, Membership, NodeId};
use serde_json::Value;

use super::{EtcdFile, ReadAt};

impl<R: ReadAt> EtcdFile<R> {
    /// The members, as far as they can be read: no key depends on them. Those of an etcd count as
    /// founding voters, and are numbered in the order of their names.
    pub fn membership(&self) -> Membership {
        if let Some(members) = self.own.as_ref().and_then(|own| own.members.clone()) {
            return members;
        }
        let rows = self.bolt.rows("members").map_while(Result::ok);
        let mut all: Vec<Value> =
            rows.filter_map(|row| serde_json::from_slice(&row.value).ok()).collect();
        all.sort_by_key(|member| text(member, "/name").to_owned());
        let member = |(it, id)| {
            Member::voter(NodeId(id), address(it, "/peerURLs/0"), address(it, "/clientURLs/0"))
        };
        Membership::of(all.iter().zip(1..).map(member).collect())
    }
}

fn text<'a>(member: &'a Value, pointer: &str) -> &'a str {
    member.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn address(member: &Value, pointer: &str) -> String {
    let (_, address) = text(member, pointer).split_once("://").unwrap_or_default();
    address.escape_default().to_string()
}
