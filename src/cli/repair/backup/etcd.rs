//! Reads etcd's snapshots for `restore`, `backup` and `migrate`, and says whether they fit here.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate_etcd::file::{EtcdFile, ReadAt, Scan};
use quorate_protocol::types::ClusterId;
use quorate_state::kv::backup::Head;
use quorate_state::kv::copy::Version;
use quorate_state::kv::{Outline, in_words};
use rustix::fs::{FlockOperation, flock};

use super::spool::Spool;
use super::{bar, damaged};
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, escape, exit};

/// A file, or the copy of a pipe.
pub(crate) enum Input {
    File(File, u64),
    Spool(Spool),
}

impl Input {
    /// Uses `file` if there is one. Otherwise the input cannot be read twice, so `all` is copied to
    /// the file system of `dir`.
    pub(super) fn of(
        path: &Path,
        file: Option<File>,
        mut all: impl Read,
        dir: &Path,
    ) -> Result<Self, Failed> {
        let failed = |error| Failed::file(&path.to_string_lossy(), &error);
        let Some(file) = file else {
            let mut spool = Spool::new(dir);
            return io::copy(&mut all, &mut spool).map(|_| Self::Spool(spool)).map_err(failed);
        };
        let bytes = file.metadata().map_err(failed)?.len();
        // A running etcd holds this lock (`bbolt:bolt_unix.go`), and changes the file while it is read.
        if flock(&file, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK)
        {
            let text = format!(
                "{} belongs to a running etcd: stop it, or use `etcdctl snapshot save` or `quorate \
                 migrate`",
                path.display()
            );
            return Err(Failed::new(exit::IN_USE, "in_use", text));
        }
        Ok(Self::File(file, bytes))
    }
}

impl ReadAt for Input {
    fn size(&self) -> u64 {
        match self {
            Self::File(_, size) => *size,
            Self::Spool(spool) => spool.size(),
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        let read = match self {
            Self::File(file, _) => file.read_exact_at(buffer, offset),
            Self::Spool(spool) => spool.read_at(buffer, offset),
        };
        read.map_err(|error| error.to_string())
    }
}

/// A verified snapshot whose keys can be read again.
pub(crate) struct Snapshot {
    pub(crate) file: EtcdFile<Input>,
    pub(crate) scan: Scan,
    pub(crate) keys_hash: u64,
    longest: Longest,
}

impl Snapshot {
    /// Verifies the file at `path`, and keeps up to `history_bytes` of its newest changes.
    pub(super) fn read(
        common: &Common,
        path: &Path,
        input: Input,
        history_bytes: u64,
    ) -> Result<(Self, Outline), Failed> {
        let bar = bytes_bar(common, "verifying", input.size());
        let file = EtcdFile::open(input, |done| bar.set_position(done));
        drop(bar);
        file.and_then(|file| Self::of(common, file, history_bytes))
            .map_err(|what| damaged(path, &what))
    }

    pub(crate) fn of(
        common: &Common,
        file: EtcdFile<Input>,
        history_bytes: u64,
    ) -> Result<(Self, Outline), String> {
        let bar = bytes_bar(common, "reading", 2 * file.size());
        let scan = file.scan(u64::MAX, history_bytes, |done| bar.set_position(done))?;
        let mut longest = Longest::default();
        let outline = file.outline(&scan, |key| {
            bar.inc(key.value.len() as u64);
            longest.add(key);
        })?;
        Ok((Self { file, scan, keys_hash: outline.keys_hash(), longest }, outline))
    }

    /// Frees the list of keys.
    pub(crate) fn into_file(self) -> EtcdFile<Input> {
        self.file
    }

    /// Describes the snapshot like a backup.
    pub(super) fn head(&self, outline: &Outline) -> Head {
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
        };
        self.file.own.as_ref().map_or_else(of_etcd, |own| own.head.clone())
    }

    /// Checks the snapshot against the limits for keys and values, and the quota.
    pub(crate) fn check_fits(
        &self,
        outline: &Outline,
        [key_bytes, value_bytes, quota_bytes]: [u64; 3],
    ) -> Result<(), Failed> {
        self.longest.check(key_bytes, value_bytes)?;
        let size = outline.summary().size_bytes;
        if size >= quota_bytes {
            return Err(does_not_fit(&format!(
                "it takes {} here, and the quota is {}: give the nodes more memory, or raise storage.quota_bytes",
                in_words(size),
                in_words(quota_bytes)
            )));
        }
        self.check_users()
    }

    pub(crate) fn check_users(&self) -> Result<(), Failed> {
        let fits = self.file.access.users().fits();
        fits.then_some(())
            .ok_or_else(|| does_not_fit("its users and roles exceed 1 MiB: delete some"))
    }
}

/// The longest key, and the key of the longest value with that value's length.
#[derive(Default)]
pub(crate) struct Longest {
    key: Bytes,
    value: (Bytes, usize),
}

impl Longest {
    pub(crate) fn of(version: &Version) -> Self {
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

    pub(crate) fn check(&self, key_bytes: u64, value_bytes: u64) -> Result<(), Failed> {
        let all = [
            ("the key", &self.key, self.key.len(), key_bytes, "limits.key_bytes"),
            ("the value of", &self.value.0, self.value.1, value_bytes, "limits.value_bytes"),
        ];
        let exceeded = all.into_iter().find(|(_, _, bytes, limit, _)| *bytes as u64 > *limit);
        let Some((what, key, bytes, limit, setting)) = exceeded else { return Ok(()) };
        let key = escape(key.get(..100).unwrap_or(key));
        Err(does_not_fit(&format!(
            "{what} \"{key}\" has {bytes} bytes, and the limit is {limit}: raise {setting}"
        )))
    }
}

fn does_not_fit(why: &str) -> Failed {
    Failed::new(exit::CONFIG, "too_large", format!("etcd's data does not fit: {why}"))
}

/// A progress bar that disappears when it is dropped.
pub(crate) fn bytes_bar(common: &Common, doing: &'static str, bytes: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg:>12} {bar:30} {percent:>3} %");
    let bar = bar(common, bytes).with_message(doing).with_finish(ProgressFinish::AndClear);
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
