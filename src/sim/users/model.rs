//! A model of users and roles as flat lists. It judges a range by trying each key in it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_protocol::wire::client::KeyRange;
use quorate_state::kv::users::{Keys, Permission, RoleChange, UserChange, UserOp};
use quorate_state::kv::{Step, WriteOp};

use super::workload::KEYS;

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommandOutcome {
    /// It was executed.
    Done,
    /// The caller was anonymous, or its login had ended.
    Stranger,
    /// The caller lacked a right.
    Denied,
    /// It did not fit the users and roles that existed.
    Refused,
}

#[derive(Default)]
pub(super) struct Model {
    is_enabled: bool,
    /// The number of each user's valid login.
    pub(super) logins: BTreeMap<String, u64>,
    roles: BTreeSet<String>,
    /// Pairs of a user and one of its roles.
    members: BTreeSet<(String, String)>,
    permissions: BTreeMap<(String, Keys), Permission>,
    /// The keys of the only lease.
    leased: BTreeSet<Bytes>,
}

impl Model {
    pub(super) fn apply(&mut self, index: u64, login: u64, op: &WriteOp) -> CommandOutcome {
        match self.logins.iter().find(|(_, number)| **number == login) {
            None if login != 0 || self.is_enabled => return CommandOutcome::Stranger,
            Some((user, _)) if self.is_enabled && !self.allows(user, op) => {
                return CommandOutcome::Denied;
            }
            _ => {}
        }
        match op {
            WriteOp::Users(op) if !self.change(index, op) => return CommandOutcome::Refused,
            WriteOp::Put { key, lease: 0, .. } => _ = self.leased.remove(key),
            WriteOp::Put { key, .. } => _ = self.leased.insert(key.clone()),
            WriteOp::DeleteRange { keys, .. } => self.leased.retain(|key| !contains(keys, key)),
            _ => {}
        }
        CommandOutcome::Done
    }

    fn has(&self, user: &str, role: &str) -> bool {
        self.members.contains(&(user.to_owned(), role.to_owned()))
    }

    fn may(&self, user: &str, wanted: Permission, key: &Bytes) -> bool {
        self.permissions.iter().any(|((role, keys), permission)| {
            let is_before_end = keys.range_end == "\0" || *key < keys.range_end;
            (*key == keys.key || *key > keys.key && is_before_end)
                && (*permission == wanted || *permission == Permission::ReadWrite)
                && self.has(user, role)
        })
    }

    fn allows(&self, user: &str, op: &WriteOp) -> bool {
        let reads = |key: &Bytes| self.may(user, Permission::Read, key);
        let writes = |key: &Bytes, and_reads: bool| {
            self.may(user, Permission::Write, key) && (!and_reads || reads(key))
        };
        match op {
            _ if self.has(user, "root") => true,
            WriteOp::Put { key, return_previous, lease, .. } => {
                writes(key, *return_previous)
                    && (*lease == 0 || self.leased.iter().all(|key| writes(key, false)))
            }
            WriteOp::DeleteRange { keys, return_previous } => {
                // Add `key+` after each key, to represent all keys between it and the workload's
                // next key.
                let all = KEYS.iter().flat_map(|key| [Bytes::from(*key), format!("{key}+").into()]);
                all.filter(|key| contains(keys, key)).all(|key| writes(&key, *return_previous))
            }
            WriteOp::Transaction(all) => {
                all.success.iter().chain(&all.failure).all(|step| match step {
                    Step::Write(op) => self.allows(user, op),
                    Step::Get(key) => reads(key),
                    _ => unreachable!("the workload has no {step:?}"),
                })
            }
            WriteOp::GrantLease { .. } => true,
            _ => false,
        }
    }

    /// Returns whether the change was accepted.
    fn change(&mut self, index: u64, op: &UserOp) -> bool {
        let is_accepted = match op {
            UserOp::Enable => {
                self.is_enabled = self.has("root", "root");
                self.is_enabled
            }
            UserOp::Disable => {
                self.is_enabled = false;
                true
            }
            UserOp::User(name, change) => self.change_user(index, name.clone(), change),
            UserOp::Role(name, change) => self.change_role(name.clone(), change),
        };
        self.members.retain(|(user, _)| self.logins.contains_key(user));
        self.permissions.retain(|(role, _), _| self.roles.contains(role));
        is_accepted
    }

    fn change_user(&mut self, index: u64, name: String, change: &UserChange) -> bool {
        if self.logins.contains_key(&name) == matches!(change, UserChange::Add(_)) {
            return false;
        }
        let is_needed = self.is_enabled && name == "root";
        match change {
            UserChange::Add(_) | UserChange::SetPassword(_) => _ = self.logins.insert(name, index),
            UserChange::Rehash(_) => {}
            UserChange::Delete if is_needed => return false,
            UserChange::Delete => _ = self.logins.remove(&name),
            UserChange::Grant(role) if role != "root" && !self.roles.contains(role) => {
                return false;
            }
            UserChange::Grant(role) => _ = self.members.insert((name, role.clone())),
            UserChange::Revoke(role) if is_needed && role == "root" => return false,
            UserChange::Revoke(role) => return self.members.remove(&(name, role.clone())),
        }
        true
    }

    fn change_role(&mut self, name: String, change: &RoleChange) -> bool {
        match change {
            RoleChange::Add => self.roles.insert(name),
            _ if !self.roles.contains(&name) => false,
            RoleChange::Delete if self.is_enabled && name == "root" => false,
            RoleChange::Delete => {
                self.members.retain(|(_, role)| *role != name);
                self.roles.remove(&name)
            }
            RoleChange::Grant(keys, permission) => {
                self.permissions.insert((name, keys.clone()), *permission);
                true
            }
            RoleChange::Revoke(keys) => self.permissions.remove(&(name, keys.clone())).is_some(),
        }
    }
}

fn contains(keys: &KeyRange, key: &Bytes) -> bool {
    key >= keys.start() && keys.end().is_none_or(|end| *key < end)
}
