//! The rights that a caller holds, as a token or as a user.

use std::sync::Arc;

use bytes::Bytes;

use super::ranges::{RoleKeys, cover};
use super::{Listing, Need, refusal};
use crate::wire::client::{Failure, Grant, KeyRange, Lease, QueueKey, Role};

/// What a caller may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rights {
    /// The rights of a token, of an anonymous client, or of a user with the role `root`.
    Grant(Grant),
    /// The keys that the roles of a non-root user allow. Such a user may hold leases, but manages
    /// nothing.
    Roles(Arc<[Arc<RoleKeys>]>),
}

impl Rights {
    /// Whether these rights satisfy `need`.
    #[must_use]
    pub fn meets(&self, need: &Need) -> bool {
        let roles = match self {
            Self::Grant(grant) => return grant.meets(need),
            Self::Roles(roles) => roles,
        };
        let mut readable = roles.iter().map(|role| &role.readable);
        let mut writable = roles.iter().map(|role| &role.writable);
        match need {
            Need::ReadKey(key) => readable.any(|keys| keys.has(key)),
            Need::WriteKey(key) => writable.any(|keys| keys.has(key)),
            Need::Read(keys) => cover(&readable, keys),
            Need::Write(keys) => cover(&writable, keys),
            Need::Queue(Role::Reader, name) => {
                cover(&readable, &KeyRange::Prefix(QueueKey::folder(name)))
            }
            Need::Queue(_, name) => {
                let keys = KeyRange::Prefix(QueueKey::folder(name));
                cover(&readable, &keys) && cover(&writable, &keys)
            }
            Need::Role(role) => Role::Writer.includes(*role),
        }
    }

    /// Whether these rights allow reading a key.
    #[must_use]
    pub fn may_read(&self, key: &[u8]) -> bool {
        match self {
            Self::Grant(grant) => grant.has_key(key),
            Self::Roles(roles) => roles.iter().any(|role| role.readable.has(key)),
        }
    }

    /// See [`Grant::listing`].
    #[must_use]
    pub fn listing(&self, keys: &KeyRange) -> Option<Listing> {
        match self {
            Self::Grant(grant) => grant.listing(keys),
            Self::Roles(_) => None,
        }
    }

    /// Checks all needs of an operation. `name` is the caller's name, for the error message.
    ///
    /// # Errors
    /// `permission_denied`, naming the missing right.
    pub fn check(&self, name: &str, needs: impl FnOnce() -> Vec<Need>) -> Result<(), Failure> {
        if let Self::Grant(grant) = self {
            return grant.check(name, needs);
        }
        match needs().into_iter().find(|need| !self.meets(need)) {
            None => Ok(()),
            Some(need) => Err(refusal::of_user(name, &need)),
        }
    }

    /// Whether these rights cover every key that a lease can have.
    #[must_use]
    pub fn is_for_all_keys(&self) -> bool {
        match self {
            Self::Grant(grant) => grant.is_for_all_keys(),
            Self::Roles(_) => self.meets(&Need::Write(KeyRange::all())),
        }
    }

    /// Removes the keys that the caller may not read from a lease reply. Returns whether the
    /// lease's keys allow the caller to renew it.
    pub fn restrict(&self, lease: &mut Lease) -> bool {
        if let Self::Grant(grant) = self {
            return grant.restrict(lease);
        }
        let Some(keys) = &mut lease.keys else { return true };
        let may_renew = self.may_write_all(keys.iter().cloned());
        keys.retain(|key| self.meets(&Need::ReadKey(key.clone())));
        may_renew
    }

    /// Whether the caller may write all of these keys, which must be sorted.
    pub fn may_write_all(&self, mut keys: impl DoubleEndedIterator<Item = Bytes>) -> bool {
        let may_write = |key: Bytes| self.meets(&Need::WriteKey(key));
        let Some(last) = keys.next_back() else { return true };
        let Some(first) = keys.next() else { return may_write(last) };
        // One permitted range usually covers all keys, which saves checking thousands one by one.
        let span = Need::Write(KeyRange::between(first.clone(), last.clone()));
        may_write(last) && (self.meets(&span) || may_write(first) && keys.all(may_write))
    }
}
