//! Reads etcd's snapshots for `restore`, `backup` and `migrate`.

use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_etcd::file::{EtcdFile, Frozen, ReadAt, Scan};
use quorate_protocol::types::{ClusterId, StoreId};
use quorate_state::kv::Outline;
use quorate_state::kv::backup::Head;
use quorate_state::kv::copy::Version;

use crate::error::{Cause, Error};
use crate::input::damaged;
use crate::progress_callbacks::Observer;
use crate::spool::Spool;

/// A file, or the copy of a pipe.
pub enum Input {
    /// A file and its size.
    File(File, u64),
    /// The copy.
    Spool(Spool),
    /// The database of an etcd that may be running.
    Running(Arc<Frozen<Growing>>),
}

/// A file that another process may extend.
pub struct Growing(pub(crate) File);

impl ReadAt for Growing {
    fn size(&self) -> u64 {
        self.0.metadata().map_or(0, |file| file.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        self.0.read_exact_at(buffer, offset).map_err(|error| error.to_string())
    }
}

impl Input {
    /// Uses `file` if there is one. Otherwise the input cannot be read twice, so `all` is copied to
    /// the file system of `dir`.
    pub(crate) fn of(
        path: &Path,
        file: Option<File>,
        mut all: impl Read,
        dir: &Path,
    ) -> Result<Self, Error> {
        let failed = |error| Error::file(&path.to_string_lossy(), &error);
        let Some(file) = file else {
            let mut spool = Spool::new(dir);
            return io::copy(&mut all, &mut spool).map(|_| Self::Spool(spool)).map_err(failed);
        };
        let bytes = file.metadata().map_err(failed)?.len();
        // A running etcd holds this lock (`bbolt:bolt_unix.go`), and changes the file while it is read.
        if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            let text = format!(
                "{} belongs to a running etcd: stop it, or use `etcdctl snapshot save` or `quorate \
                 migrate`",
                path.display()
            );
            return Err(Error::new(Cause::InUse, text));
        }
        Ok(Self::File(file, bytes))
    }
}

impl ReadAt for Input {
    fn size(&self) -> u64 {
        match self {
            Self::File(_, size) => *size,
            Self::Spool(spool) => spool.size(),
            Self::Running(frozen) => frozen.size(),
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        let read = match self {
            Self::File(file, _) => file.read_exact_at(buffer, offset),
            Self::Spool(spool) => spool.read_at(buffer, offset),
            Self::Running(frozen) => return frozen.read_at(buffer, offset),
        };
        read.map_err(|error| error.to_string())
    }
}

/// A verified snapshot whose keys can be read again.
pub struct Snapshot {
    /// The file.
    pub file: EtcdFile<Input>,
    /// Where its keys and their history are.
    pub scan: Scan,
    /// The hash of its keys.
    pub keys_hash: u64,
    /// What a cluster's limits must allow.
    pub longest: Longest,
}

impl Snapshot {
    /// Verifies the file at `path`, and keeps up to `history_bytes` of its newest changes.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn read(
        observer: &dyn Observer,
        path: &Path,
        input: Input,
        history_bytes: u64,
    ) -> Result<(Self, Outline), Error> {
        let bar = observer.step("verifying", input.size());
        let file = EtcdFile::open(input, |done| bar.set(done));
        drop(bar);
        file.and_then(|file| Self::of(observer, file, history_bytes))
            .map_err(|what| damaged(path, &what))
    }

    /// Like [`Self::read`], for a file that is already open.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn of(
        observer: &dyn Observer,
        file: EtcdFile<Input>,
        history_bytes: u64,
    ) -> Result<(Self, Outline), String> {
        let bar = observer.step("reading", 2 * file.size());
        let scan = file.scan(u64::MAX, history_bytes, |done| bar.set(done))?;
        let mut longest = Longest::default();
        let outline = file.outline(&scan, |key| {
            bar.add(key.value.len() as u64);
            longest.add(key);
        })?;
        Ok((Self { file, scan, keys_hash: outline.keys_hash(), longest }, outline))
    }

    /// The hash of the keys and leases, the revision, and the last compaction.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let rest = format!("{} {} {:?}", self.scan.revision, self.file.compacted, self.file.leases);
        xxhash_rust::xxh3::xxh3_64_with_seed(rest.as_bytes(), self.keys_hash)
    }

    /// What it takes to hold this snapshot, whose state is `outline`.
    #[must_use]
    pub fn demands(&self, outline: &Outline) -> Demands {
        let summary = outline.summary();
        Demands {
            longest: self.longest.clone(),
            size_bytes: summary.size_bytes,
            state_bytes: summary.state_bytes,
            users_fit: self.file.access.users().fits(),
        }
    }

    /// Frees the list of keys.
    #[must_use]
    pub fn into_file(self) -> EtcdFile<Input> {
        self.file
    }

    /// Describes the snapshot like a backup.
    #[must_use]
    pub fn head(&self, outline: &Outline) -> Head {
        let summary = outline.summary();
        let version = self.file.cluster_version().map(|version| format!("etcd {version}"));
        let of_etcd = || Head {
            format: 1,
            cluster: "etcd".to_owned(),
            cluster_id: ClusterId(0),
            version: version.unwrap_or_else(|| "etcd".to_owned()),
            position: outline.position(),
            revision: summary.revision,
            keys: summary.keys,
            records: 1 + summary.keys + summary.leases,
            hash: self.keys_hash.wrapping_add(summary.revision),
            archives: self.file.archives.clone(),
            store: StoreId::UNKNOWN,
        };
        self.file.own.as_ref().map_or_else(of_etcd, |own| own.head.clone())
    }
}

/// What a snapshot asks of a cluster's limits.
pub struct Demands {
    /// Its longest key and value.
    pub longest: Longest,
    /// What counts towards the quota.
    pub size_bytes: u64,
    /// The size of its checkpoint.
    pub state_bytes: u64,
    /// Whether its users and roles are within their limit.
    pub users_fit: bool,
}

/// The longest key and value among some keys.
#[derive(Clone, Default)]
pub struct Longest {
    /// The longest key.
    pub key: Bytes,
    /// The key of the longest value, and that value's length.
    pub value: (Bytes, usize),
}

impl Longest {
    /// Of a single key.
    #[must_use]
    pub fn of(version: &Version) -> Self {
        Self { key: version.key.clone(), value: (version.key.clone(), version.value.len()) }
    }

    fn add(&mut self, version: &Version) {
        if version.key.len() > self.key.len() {
            self.key = version.key.clone();
        }
        if version.value.len() > self.value.1 {
            self.value = (version.key.clone(), version.value.len());
        }
    }
}
