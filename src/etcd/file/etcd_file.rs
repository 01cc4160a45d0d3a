//! Opens one of etcd's files, and reads everything but its keys.

use std::collections::BTreeMap;

use prost::Message;
use quorate_protocol::wire::deserialize;
use quorate_state::kv::Access;
use quorate_state::kv::backup::KnownArchive;
use quorate_state::kv::users::Users;
use ring::digest::{Context, SHA256};

use super::bolt::{Bolt, ReadAt};
use super::schema::{COMPACTIONS, Lease, OWN_TRANSACTION, Own, parse_revision};
use super::users;
use crate::lease::{MAX_TTL_SECONDS, MIN_TTL_SECONDS};

const DIGEST_BYTES: u64 = 32;
/// etcd assumes that a file has a checksum if extra bytes follow its last whole block of this size.
const BLOCK_BYTES: u64 = 512;
const READ_BYTES: usize = 1 << 20;

/// A snapshot, or the `member/snap/db` of a stopped etcd.
#[derive(Debug)]
pub struct EtcdFile<R> {
    pub(super) bolt: Bolt<R>,
    /// Whether the file ends with its SHA-256. Without it, damage within a value goes unnoticed.
    pub has_checksum: bool,
    /// The revision of the last compaction; 0 for none.
    pub compacted: u64,
    /// Each lease's time to live, in milliseconds.
    pub leases: BTreeMap<u64, u64>,
    /// The users and roles, and a node's tokens.
    pub access: Access,
    /// Whether an etcd with this file refuses anonymous clients.
    pub asks_for_login: bool,
    /// What a node has added, if the file is its snapshot and etcd has not changed it.
    pub own: Option<Own>,
    /// The archives that such a node has listed, even if etcd has changed the file since.
    pub archives: Vec<KnownArchive>,
}

impl<R: ReadAt> EtcdFile<R> {
    /// Verifies the checksum and opens the file. Calls `progress` with the bytes read so far.
    ///
    /// # Errors
    /// If the file is damaged, cut short or cannot be read.
    pub fn open(from: R, progress: impl FnMut(u64)) -> Result<Self, String> {
        let bolt = Bolt::open(from)?;
        let has_checksum = verify(&bolt.from, progress)?;
        if !bolt.has("key") || !bolt.has("meta") {
            return Err("it is a bbolt file, but not from etcd 3".to_owned());
        }
        let own = bolt.get("quorate", "own")?;
        let own = own.map(|bytes| deserialize::from_slice::<Own>(&bytes)).transpose();
        let own = own.map_err(|error| format!("Quorate's part of it is damaged: {error}"))?;
        let archives = own.as_ref().map(|own| own.head.archives.clone()).unwrap_or_default();
        let found = users::read(&bolt)?;
        let asks_for_login = found.is_enabled;
        let (access, own) = match own {
            Some(own) if bolt.transaction() == OWN_TRANSACTION => (own.access.clone(), Some(own)),
            Some(own) => (users::after_etcd(&own, found), None),
            None => (Access::default().with_users(found), None),
        };
        let access = access.renumbered();
        let leases = match &own {
            Some(own) => own.leases.iter().copied().collect(),
            None => leases(&bolt)?,
        };
        let compacted = compacted(&bolt)?;
        Ok(Self { bolt, has_checksum, compacted, leases, access, asks_for_login, own, archives })
    }

    /// The users, enabled or not as in the running store that has sent this file.
    pub fn served_users(&self) -> Users {
        let users = self.access.users().clone();
        if self.own.is_some() { users } else { Users { is_enabled: self.asks_for_login, ..users } }
    }

    /// The file itself.
    pub fn source(&self) -> &R {
        &self.bolt.from
    }

    /// The file's length.
    pub fn size(&self) -> u64 {
        self.bolt.from.size()
    }

    /// The version of the cluster, such as `3.6.0`, if the file has it.
    pub fn cluster_version(&self) -> Option<String> {
        let version = self.bolt.get("cluster", "clusterVersion").ok()??;
        Some(version.get(..32).unwrap_or(&version).escape_ascii().to_string())
    }
}

/// Returns whether the file has a checksum.
fn verify(from: &impl ReadAt, mut progress: impl FnMut(u64)) -> Result<bool, String> {
    let end = match from.size() % BLOCK_BYTES {
        0 => return Ok(false),
        DIGEST_BYTES => from.size() - DIGEST_BYTES,
        _ => return Err("it is cut short, or bytes were added to it".to_owned()),
    };
    let mut digest = Context::new(&SHA256);
    let mut buffer = Vec::new();
    for offset in (0..end).step_by(READ_BYTES) {
        buffer.resize(usize::try_from(end - offset).unwrap_or(READ_BYTES).min(READ_BYTES), 0);
        from.read_at(&mut buffer, offset)?;
        digest.update(&buffer);
        progress(offset);
    }
    let mut stored = [0; 32];
    from.read_at(&mut stored, end)?;
    if digest.finish().as_ref() == stored {
        Ok(true)
    } else {
        Err("its checksum is wrong".to_owned())
    }
}

/// A compaction that was only scheduled has begun to drop revisions, so it counts too.
fn compacted(bolt: &Bolt<impl ReadAt>) -> Result<u64, String> {
    COMPACTIONS.into_iter().try_fold(0, |newest, name| {
        let Some(stored) = bolt.get("meta", name)? else { return Ok(newest) };
        let (revision, _) = parse_revision(&stored).ok_or("its compacted revision is damaged")?;
        Ok(revision.max(newest))
    })
}

fn leases(bolt: &Bolt<impl ReadAt>) -> Result<BTreeMap<u64, u64>, String> {
    let all = bolt.rows("lease").map(|row| {
        let row = row?;
        let is_whole = |lease: &Lease| lease.id != 0 && row.key[..] == lease.id.to_be_bytes();
        let lease = Lease::decode(&row.value[..]).ok().filter(is_whole);
        let Lease { id, ttl } = lease.ok_or("a lease is damaged")?;
        Ok((id.cast_unsigned(), ttl_ms(ttl)))
    });
    all.collect()
}

/// The time to live that a lease of etcd gets here.
#[must_use]
pub fn ttl_ms(seconds: i64) -> u64 {
    seconds.clamp(MIN_TTL_SECONDS, MAX_TTL_SECONDS).cast_unsigned() * 1_000
}
