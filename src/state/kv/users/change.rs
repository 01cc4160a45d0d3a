//! Executes the changes to users and roles.

use std::collections::BTreeSet;

use super::{Password, Permissions, ROOT, Refusal, RoleChange, User, UserChange, UserOp, Users};

/// The size limit of the stored table, which every checkpoint writes whole. Replicas must agree on
/// the limit, so it must never change.
const MAX_BYTES: usize = 1 << 20;

impl Users {
    /// The table as it is after `op`, which is the log entry at `index`.
    pub(in crate::kv) fn after(&self, index: u64, op: UserOp) -> Result<Self, Refusal> {
        let adds = op.adds();
        let is_rehash = op.is_rehash();
        let mut next = self.clone();
        match op {
            UserOp::Enable => next.enable()?,
            UserOp::Disable => next.is_enabled = false,
            UserOp::User(name, change) => next.change_user(index, name, change)?,
            UserOp::Role(name, change) => next.change_role(name, change)?,
        }
        // As in etcd, enabling does not count as a change.
        let enables = next.is_enabled && !self.is_enabled;
        next.changes += u64::from(next != *self && !enables && !is_rehash);
        require(!adds || next.fits(), Refusal::Full)?;
        Ok(next)
    }

    /// Whether the table is within its size limit of 1 MiB.
    #[must_use]
    pub fn fits(&self) -> bool {
        rmp_serde::to_vec(self).is_ok_and(|stored| stored.len() <= MAX_BYTES)
    }

    fn enable(&mut self) -> Result<(), Refusal> {
        let root = self.users.get(ROOT).ok_or(Refusal::NoRootUser)?;
        require(root.roles.contains(ROOT), Refusal::NoRootRole)?;
        self.is_enabled = true;
        Ok(())
    }

    fn change_user(&mut self, index: u64, name: String, change: UserChange) -> Result<(), Refusal> {
        let is_protected = self.is_enabled && name == ROOT;
        let user = self.users.get_mut(&name).ok_or(Refusal::NoUser);
        match change {
            UserChange::Add(password) => {
                require(user.is_err(), Refusal::UserExists)?;
                self.users.insert(name, User { number: index, password, roles: BTreeSet::new() });
            }
            UserChange::Delete => {
                require(!is_protected, Refusal::LocksOutRoot)?;
                self.users.remove(&name).ok_or(Refusal::NoUser)?;
            }
            UserChange::SetPassword(password) => {
                let user = user?;
                require(user.password.is_some(), Refusal::NoPassword)?;
                user.password = Some(password);
                // Commands that were sent with the old login token carry the old number.
                user.number = index;
            }
            UserChange::Rehash(password) => {
                let is_same =
                    |old: &&mut Password| old.bcrypt.is_some() && old.salt == password.salt;
                if let Some(old) = user?.password.as_mut().filter(is_same) {
                    *old = password;
                }
            }
            UserChange::Grant(role) => {
                let user = user?;
                require(role == ROOT || self.roles.contains_key(&role), Refusal::NoRole)?;
                user.roles.insert(role);
            }
            UserChange::Revoke(role) => {
                require(!(is_protected && role == ROOT), Refusal::LocksOutRoot)?;
                require(user?.roles.remove(&role), Refusal::RoleNotGranted)?;
            }
        }
        Ok(())
    }

    fn change_role(&mut self, name: String, change: RoleChange) -> Result<(), Refusal> {
        let role = self.roles.get_mut(&name).ok_or(Refusal::NoRole);
        match change {
            RoleChange::Add => {
                require(role.is_err(), Refusal::RoleExists)?;
                self.roles.insert(name, Permissions::new());
            }
            RoleChange::Delete => {
                require(!(self.is_enabled && name == ROOT), Refusal::LocksOutRoot)?;
                self.roles.remove(&name).ok_or(Refusal::NoRole)?;
                for user in self.users.values_mut() {
                    user.roles.remove(&name);
                }
            }
            RoleChange::Grant(keys, permission) => {
                role?.insert(keys, permission);
            }
            RoleChange::Revoke(keys) => {
                role?.remove(&keys).ok_or(Refusal::PermissionNotGranted)?;
            }
        }
        Ok(())
    }
}

fn require(condition: bool, refusal: Refusal) -> Result<(), Refusal> {
    if condition { Ok(()) } else { Err(refusal) }
}
