//! Saves a cluster's state to a file that `quorate restore` reads.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use futures_util::future::join_all;
use quorate_protocol::backup::{Chunks, Head};
use quorate_protocol::client::Learning;
use quorate_protocol::wire::client::Hello;
use tokio::sync::oneshot;

use crate::cluster_check::ClusterQuestion;
use crate::download::{NotCopied, Request, copy_while, exact_reader};
use crate::error::stopped;
use crate::http::refusal::plain;
use crate::http::{ask_in_turn, because};
use crate::last_copy::{Label, set_aside};
use crate::link::Credentials;
use crate::token_file::TokenFile;
use crate::{Client, Consistency, Error, ErrorCode};

/// What a saved backup holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backup {
    /// The cluster's name.
    pub cluster: String,
    /// The store's revision.
    pub revision: u64,
    /// How many keys there are.
    pub keys: u64,
}

/// Why no backup was saved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// No node provided one, or the token lacks the rights.
    #[error(transparent)]
    Client(#[from] Error),
    /// The file cannot be written.
    #[error("cannot write {}: {error}", path.display())]
    File {
        /// The backup's file.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
}

/// Backups.
impl Client {
    /// Saves all keys, leases and tokens, with every write that was acknowledged before the call.
    /// If the connected node fails to send them, the other members are asked in turn. While a node
    /// asks for a retry, they are asked again until the client's deadline.
    ///
    /// The backup's checksum is verified, and it is synced, before it replaces `file`. Only its owner
    /// may read it.
    /// The old file is kept as `FILE.earlier-N` if it is of another store or a later revision, or
    /// if only it has keys. The client's deadline applies to each step, not to the whole download.
    /// Dropping the future does not cancel it.
    ///
    /// # Errors
    /// If `file` holds anything but an unencrypted backup or cannot be written, or if no node
    /// provides a backup. With tokens, it needs the role `backup`, or an operator of all keys.
    pub async fn save_backup(&self, file: impl AsRef<Path>) -> Result<Backup, BackupError> {
        let others = self.members_with_this_store().await?;
        self.save(file.as_ref(), Consistency::Linearizable, others).await
    }

    /// Like [`save_backup`](Self::save_backup), but saves the connected node's state as it is. That
    /// needs no quorum, and may lack acknowledged writes. Choose the node with
    /// [`Builder::pinned`](crate::Builder::pinned).
    ///
    /// # Errors
    /// See [`save_backup`](Self::save_backup).
    pub async fn save_stale_backup(&self, file: impl AsRef<Path>) -> Result<Backup, BackupError> {
        self.status().await?;
        self.save(file.as_ref(), Consistency::Stale, Vec::new()).await
    }

    /// The addresses of the members that may send a backup. Each is asked for its store, because an
    /// address may lead to another cluster from here.
    async fn members_with_this_store(&self) -> Result<Vec<String>, Error> {
        let began = Instant::now();
        let members = self.members().await?;
        let (config, credentials) = self.settings();
        if !config.learns(Learning::WhenAsked) {
            return Ok(Vec::new());
        }
        let hello = Hello { token: self.newest_token(), ..Hello::default() };
        let credentials = credentials.clone();
        // Short enough that a dead member delays the backup little, but long enough for a slow link.
        let limit = (config.silence / 2).max(6 * began.elapsed());
        let (report, found) = oneshot::channel();
        self.runtime().spawn(async move {
            let Credentials { cluster_check, security, .. } = &credentials;
            let asking = members.into_iter().map(|member| {
                let question = ClusterQuestion::like(hello.clone(), security.clone());
                async move {
                    cluster_check
                        .is_at(&member.client, question, limit)
                        .await
                        .then_some(member.client)
                }
            });
            drop(report.send(join_all(asking).await));
        });
        Ok(found.await.map_err(|_| stopped(false))?.into_iter().flatten().collect())
    }

    fn newest_token(&self) -> Option<String> {
        let (config, credentials) = self.settings();
        credentials.token_file.as_ref().map(TokenFile::working).or_else(|| config.token.clone())
    }

    async fn save(
        &self,
        file: &Path,
        consistency: Consistency,
        mut addresses: Vec<String>,
    ) -> Result<Backup, BackupError> {
        let connection = self.connection().await?;
        addresses.retain(|address| Some(address) != connection.address.as_ref());
        addresses.splice(..0, connection.address);
        let request = Request {
            security: self.settings().1.security.clone(),
            token: self.newest_token(),
            patience: self.deadline(),
            consistency,
        };
        let saving = Saving { request, addresses, cluster: connection.cluster, path: file.into() };
        let (report, saved) = oneshot::channel();
        let thread = std::thread::Builder::new().name("quorate-backup".to_owned());
        let spawned = thread.spawn(move || drop(report.send(saving.run())));
        spawned.map_err(|error| BackupError::File { path: file.into(), error })?;
        let Head { cluster, revision, keys, .. } = saved.await.map_err(|_| stopped(false))??;
        Ok(Backup { cluster, revision, keys })
    }
}

/// Applies [the rule](crate::last_copy) to the file that `new` is about to replace.
fn keep_last_copy(path: &Path, new: &Head) -> io::Result<()> {
    if !path.metadata().is_ok_and(|file| file.len() > 0) {
        return Ok(());
    }
    let (old, _) = Chunks::open(exact_reader(File::open(path)?)).map_err(|what| {
        let text =
            format!("the file may be the last copy of something ({what}): choose another name");
        io::Error::new(io::ErrorKind::AlreadyExists, text)
    })?;
    if let Err(why) = Label::of(new).succeeds(Label::of(&old)) {
        let kept = set_aside(path)?;
        log::warn!("the earlier {} {why}, so it is kept as {}", path.display(), kept.display());
    }
    Ok(())
}

/// The work of a thread that saves one backup.
struct Saving {
    request: Request,
    addresses: Vec<String>,
    cluster: String,
    path: PathBuf,
}

impl Saving {
    fn run(&self) -> Result<Head, BackupError> {
        let written = self.write();
        Ok(written.map_err(|error| BackupError::File { path: self.path.clone(), error })??)
    }

    /// The outer error is the file's, and the inner one the cluster's.
    fn write(&self) -> io::Result<Result<Head, Error>> {
        // A symbolic link stays, and its target is replaced.
        let target = self.path.canonicalize().or_else(|_| std::path::absolute(&self.path))?;
        let dir = target.parent().filter(|_| target.is_file() || !target.exists());
        let dir = dir.ok_or_else(|| io::Error::other("it is not a regular file"))?;
        let mut names = tempfile::Builder::new();
        let mut partial = names.prefix(".quorate-").suffix(".partial").tempfile_in(dir)?;
        let ask = |address: &str| self.ask(address, partial.as_file_mut());
        let head = ask_in_turn(&self.addresses, self.request.patience, ask)?;
        if let Ok(head) = &head {
            partial.as_file().sync_all()?;
            keep_last_copy(&target, head)?;
            partial.persist(&target)?;
            #[cfg(unix)]
            File::open(dir)?.sync_all()?;
        }
        Ok(head.map_err(|misses| match misses.refusal() {
            Some((code @ ErrorCode::Unauthenticated, _)) => {
                Error::refused(code, "a backup needs a valid token")
            }
            Some((code, error)) => Error::refused(code, &plain(error)),
            None => Error::Unreachable {
                reason: format!("no node provided a backup ({})", misses.reasons()),
            },
        }))
    }

    fn ask(&self, address: &str, file: &mut File) -> io::Result<Result<Head, ureq::Error>> {
        file.set_len(0)?;
        file.rewind()?;
        let copy = |body| copy_whole(body, &mut *file);
        let why = match self.request.send(address).map(copy) {
            Ok(Ok(head)) if head.cluster == self.cluster => return Ok(Ok(head)),
            Ok(Ok(head)) => format!("it belongs to cluster \"{}\"", head.cluster),
            Ok(Err(NotCopied::File(error))) => return Err(error),
            Ok(Err(NotCopied::Damaged(what))) => format!("the backup did not arrive whole: {what}"),
            Err(error) => return Ok(Err(error)),
        };
        Ok(Err(because(why)))
    }
}

/// Copies a backup and verifies its checksum. The node has checked the state against its hash.
fn copy_whole(from: impl Read, to: impl Write) -> Result<Head, NotCopied> {
    copy_while(from, to, |read| {
        let (head, chunks) = Chunks::open(read)?;
        chunks.verify().map(|()| head)
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_protocol::backup::{FORMAT, Framer};
    use quorate_protocol::types::{ClusterId, Position, StoreId};

    use super::*;

    #[test]
    fn a_download_that_is_cut_or_changed_anywhere_is_refused() {
        let head = Head {
            format: FORMAT,
            cluster: "test".to_owned(),
            cluster_id: ClusterId(1),
            version: "0".to_owned(),
            position: Position::default(),
            revision: 3,
            keys: 2,
            records: 2,
            hash: 7,
            archives: Vec::new(),
            store: StoreId(5),
        };
        let mut framer = Framer::default();
        let file =
            [framer.head(&head), framer.chunk(b"one"), framer.chunk(b"two"), framer.end()].concat();
        let mut copy = Vec::new();
        assert_eq!(copy_whole(&file[..], &mut copy).expect("it is whole"), head);
        assert_eq!(copy, file);
        for at in 0..file.len() {
            assert_matches!(copy_whole(&file[..at], io::sink()), Err(NotCopied::Damaged(_)));
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert_matches!(copy_whole(&changed[..], io::sink()), Err(NotCopied::Damaged(_)));
        }
    }
}
