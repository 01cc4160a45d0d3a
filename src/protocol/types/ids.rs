//! The ids of sessions, tokens and leases inside a node.
//!
//! Requests, the log's commands and stored records hold plain numbers, in which 0 means "none". A
//! node converts them with `new` where it acts on them, and back with `get` or `or_zero`. No id is
//! 0, so an optional id takes eight bytes too, and `None` sorts first, as 0 does.

use std::fmt;
use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(NonZeroU64);

        const _: () = assert!(size_of::<Option<$name>>() == size_of::<u64>());

        impl $name {
            /// The id with this number; `None` for 0.
            #[must_use]
            pub const fn new(number: u64) -> Option<Self> {
                match NonZeroU64::new(number) {
                    Some(number) => Some(Self(number)),
                    None => None,
                }
            }

            /// The number that is sent, stored and hashed.
            #[must_use]
            pub const fn get(self) -> u64 {
                self.0.get()
            }

            /// Like [`Self::get`], with 0 for `None`.
            #[must_use]
            pub fn or_zero(id: Option<Self>) -> u64 {
                id.map_or(0, Self::get)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id! {
    /// A client's session (dissertation §6.3): a random number, or the index of the entry that
    /// opened it.
    SessionId
}
id! {
    /// A token, or one of etcd's users. It is the index of the entry that created it, unless it was
    /// restored or copied from another store.
    TokenId
}
id! {
    /// A lease on keys: the number that its client chose, or a random one.
    LeaseId
}
