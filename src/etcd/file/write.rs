//! Writes a state as a snapshot that both etcd and `quorate restore` read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use prost::Message;
use quorate_state::kv::backup::Head;
use quorate_state::kv::copy::Version;
use quorate_state::kv::{Access, Lost, StateMachine, Value, Versions};
use ring::digest::{Context, SHA256};

use super::bolt::{self, Rows};
use super::schema::{COMPACTIONS, Lease, OWN_TRANSACTION, Own, entry_of, revision_key};
use super::users;

/// The most history that a snapshot holds. Listing that history takes at most the same amount of
/// memory.
const HISTORY_BYTES: usize = 64 << 20;

/// The size and the pieces of a snapshot of `state`, which `head` describes. This sorts all keys, so it
/// takes long. The pieces end early if a value is lost meanwhile.
///
/// # Panics
/// If the state [lacks keys](StateMachine::require_keys).
pub fn snapshot(state: StateMachine, head: Head) -> (u64, impl Iterator<Item = Bytes> + Send) {
    let access = Access::clone(state.access());
    let keys_hash = state.keys_hash(0).expect("the state has all its keys");
    let members = state.membership().cloned();
    let asked_for_login = Some(users::is_closed(&access));
    let leases = state.lease_times().collect();
    let own = Own { head, access, leases, keys_hash, members, asked_for_login };
    let versions = Versions::of(state, HISTORY_BYTES);
    let meta = meta(versions.compacted());
    let encoded = rmp_serde::to_vec_named(&own).expect("writes into memory cannot fail");
    let is_lost = Arc::new(AtomicBool::new(false));
    let small = |rows: Vec<(Bytes, Bytes)>| -> Box<dyn Rows> { Box::new(rows) };
    let buckets = vec![
        ("alarm", small(Vec::new())),
        ("auth", small(users::settings(&own.access))),
        ("authRoles", small(users::role_rows(own.access.users()))),
        ("authUsers", small(users::user_rows(own.access.users()))),
        ("cluster", small(Vec::new())),
        ("key", Box::new(Keys { versions, is_lost: Arc::clone(&is_lost) })),
        ("lease", small(own.leases.iter().map(lease).collect())),
        ("members", small(Vec::new())),
        ("members_removed", small(Vec::new())),
        ("meta", small(meta)),
        ("quorate", small(vec![("own".into(), encoded.into())])),
    ];
    let (bytes, pieces) = bolt::write(buckets, OWN_TRANSACTION);
    let pieces = with_digest(pieces).take_while(move |_| !is_lost.load(Ordering::Relaxed));
    (bytes + SHA256.output_len() as u64, pieces)
}

/// The rows of the bucket `meta`. etcd 3.6 and later treat a file with `confState` and `term` as
/// written by 3.5, and upgrade it (`etcd:server/storage/schema/schema.go`). A restore replaces the
/// values of both rows.
fn meta(compacted: u64) -> Vec<(Bytes, Bytes)> {
    let one = || Bytes::copy_from_slice(&1_u64.to_be_bytes());
    let mut rows = vec![
        ("confState".into(), r#"{"voters":[1],"auto_leave":false}"#.into()),
        ("consistent_index".into(), one()),
    ];
    if compacted > 1 {
        rows.extend(COMPACTIONS.map(|name| (name.into(), revision_key(compacted, 0, false))));
    }
    rows.push(("term".into(), one()));
    rows
}

fn lease((lease, ttl_ms): &(u64, u64)) -> (Bytes, Bytes) {
    let stored = Lease { id: lease.cast_signed(), ttl: ttl_ms.div_ceil(1_000).cast_signed() };
    (lease.to_be_bytes().to_vec().into(), stored.encode_to_vec().into())
}

struct Keys {
    versions: Versions,
    /// Set once a lost value was replaced by zeros, so that its row is never sent.
    is_lost: Arc<AtomicBool>,
}

/// If no key has the newest revision, an empty row is added for that revision. etcd's tools write
/// the same row, and read the revision from the last row (`etcd:etcdutl/snapshot/v3_snapshot.go`).
impl Rows for Keys {
    fn count(&self) -> usize {
        let count = self.versions.count();
        let last = count.checked_sub(1).map_or(1, |last| self.versions.revision(last).0);
        count + usize::from(last < self.versions.state().revision())
    }

    fn key(&self, row: usize) -> Bytes {
        if row == self.versions.count() {
            return revision_key(self.versions.state().revision(), 0, false);
        }
        let (revision, change) = self.versions.revision(row);
        revision_key(revision, change, self.versions.get(row).1.is_none())
    }

    fn value_bytes(&self, row: usize) -> usize {
        if row == self.versions.count() {
            return 0;
        }
        let (version, value) = self.versions.get(row);
        // Protobuf leaves an empty field out, and gives any other a tag and a length.
        let field = match value.map_or(0, Value::len) {
            0 => 0,
            bytes => 1 + prost::length_delimiter_len(bytes) + bytes,
        };
        entry_of(version).encoded_len() + field
    }

    fn value(&self, row: usize) -> Bytes {
        if row == self.versions.count() {
            return Bytes::new();
        }
        let (version, value) = self.versions.get(row);
        let value = value.map_or_else(Bytes::new, |value| {
            value.read().unwrap_or_else(|Lost| {
                self.is_lost.store(true, Ordering::Relaxed);
                vec![0; value.len()].into()
            })
        });
        entry_of(Version { value, ..version }).encode_to_vec().into()
    }
}

fn with_digest(mut pieces: impl Iterator<Item = Bytes>) -> impl Iterator<Item = Bytes> {
    let mut digest = Some(Context::new(&SHA256));
    std::iter::from_fn(move || {
        let Some(piece) = pieces.next() else {
            return Some(digest.take()?.finish().as_ref().to_vec().into());
        };
        digest.as_mut()?.update(&piece);
        Some(piece)
    })
}
