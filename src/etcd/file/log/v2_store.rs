//! The store of version 2 of etcd's API. Before 3.6, etcd reads its members from there, and those in
//! its database may be wrong (`etcd:server/etcdserver/api/membership/storev2.go`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use serde_json::Value;

use super::entries::{MemberChange, OldRequest};
use crate::file::StoredMember;

const REMOVE: i32 = 1;
const UPDATE: i32 = 2;

/// The folder of the clients' keys.
const KEYS: &str = "/1/";

/// The store after one entry of the log.
#[derive(Debug, Default)]
pub struct OldStore {
    pub(super) index: u64,
    pub(super) members: BTreeMap<u64, StoredMember>,
    /// The ids that can never be added again.
    pub(super) removed: BTreeSet<u64>,
    pub(super) keys: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    json: Bytes,
    #[prost(message, optional, tag = "2")]
    end: Option<End>,
}

#[derive(Clone, PartialEq, Message)]
struct End {
    #[prost(uint64, tag = "2")]
    index: u64,
}

impl OldStore {
    /// Reads a `.snap` file. Returns `None` if it is damaged: etcd then uses an earlier one.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let file = SnapFile::decode(bytes).ok()?;
        let file = Some(file).filter(|it| crc32c::crc32c(&it.snapshot) == it.checksum)?;
        let snapshot = Snapshot::decode(file.snapshot).ok()?;
        let tree: Value = serde_json::from_slice(&snapshot.json).ok()?;
        let mut store = Self { index: snapshot.end?.index, ..Self::default() };
        let root = &tree["Root"]["Children"];
        for (id, node) in root["0"]["Children"]["members"]["Children"].as_object()? {
            let id = u64::from_str_radix(id, 16).ok()?;
            let member =
                serde_json::from_str(node["Children"]["raftAttributes"]["Value"].as_str()?);
            store.members.insert(id, StoredMember { id, ..member.ok()? });
        }
        let removed = root["0"]["Children"]["removed_members"]["Children"].as_object();
        let removed = removed.into_iter().flat_map(|all| all.keys());
        store.removed.extend(removed.filter_map(|id| u64::from_str_radix(id, 16).ok()));
        store.add_keys(&root["1"]);
        Some(store)
    }

    fn add_keys(&mut self, node: &Value) {
        match node["Children"].as_object() {
            Some(children) => children.values().for_each(|child| self.add_keys(child)),
            None => self.keys.extend(node["Path"].as_str().and_then(key_in).map(Into::into)),
        }
    }

    /// Notes which keys may exist. Conditions and times to live are not evaluated.
    pub(super) fn write(&mut self, request: &OldRequest) {
        let Some(key) = key_in(&request.path) else { return };
        match request.method.as_str() {
            "PUT" | "POST" if !request.is_folder => drop(self.keys.insert(key.to_owned())),
            "DELETE" => {
                self.keys.remove(key);
                let below: Vec<_> =
                    self.keys.range(format!("{key}/")..format!("{key}0")).cloned().collect();
                for key in below {
                    self.keys.remove(&key);
                }
            }
            _ => {}
        }
    }

    /// Applies a change unless etcd has rejected it (`ValidateConfigurationChange`). The limit on
    /// learners is a flag, so a learner was accepted only if its id is among the `accepted`.
    pub(super) fn change(&mut self, change: &MemberChange, accepted: &BTreeSet<u64>) {
        let new: StoredMember = serde_json::from_slice(&change.json).unwrap_or_default();
        let is_promotion = change.is_promotion();
        let mut others = self.members.values().filter(|it| it.id != change.member);
        let is_taken = others.any(|it| it.peers().iter().any(|url| new.peers().contains(url)));
        match self.members.get_mut(&change.member) {
            Some(_) if change.kind == REMOVE => {
                self.members.remove(&change.member);
                self.removed.insert(change.member);
            }
            Some(known) if is_promotion => known.is_learner = false,
            Some(known) if change.kind == UPDATE && !is_taken => known.peer_urls = new.peer_urls,
            Some(_) => {}
            None if is_taken || change.needs_member() || self.removed.contains(&change.member) => {}
            None if new.is_learner && !accepted.contains(&change.member) => {}
            None => drop(self.members.insert(change.member, new)),
        }
    }
}

impl MemberChange {
    /// Whether it promotes, updates or removes a member, instead of adding one.
    pub(super) fn needs_member(&self) -> bool {
        [REMOVE, UPDATE].contains(&self.kind) || self.is_promotion()
    }

    fn is_promotion(&self) -> bool {
        serde_json::from_slice::<Value>(&self.json).is_ok_and(|it| it["isPromote"] == true)
    }
}

fn key_in(path: &str) -> Option<&str> {
    path.strip_prefix(KEYS)
}
