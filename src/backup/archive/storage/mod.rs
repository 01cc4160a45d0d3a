//! Where an archive's files are: in a directory, or in a bucket of S3.

mod aws_settings;
mod bucket;
mod credentials;
mod directory;
mod endpoint;
mod http_connection;
mod missing_credentials;
mod proxy;
mod s3;
mod s3_response;
mod server_encryption;
mod signature;
mod sts;
#[cfg(test)]
mod tests;
mod upload;

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use quorate_protocol::types::Index;

use super::catalog::Catalog;
use super::file_names::{File, TimelineId};
use crate::error::Error;

/// A file in a listing.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) name: String,
    pub(super) bytes: u64,
    /// A number that changes when the file is rewritten.
    pub(super) stamp: u64,
}

/// Named files that are written once. A name has one `/` at most.
pub(super) trait Storage: Send + Sync {
    /// The destination, for messages.
    fn place(&self) -> &str;

    /// Each file whose name begins with `prefix`.
    fn list(&self, prefix: &str) -> io::Result<Vec<Listed>> {
        self.list_after(prefix, "")
    }

    /// Like `list`, but only the files whose whole name sorts after `after`.
    fn list_after(&self, prefix: &str, after: &str) -> io::Result<Vec<Listed>>;

    /// Opens a file of this size.
    fn read(&self, name: &str, bytes: u64) -> io::Result<Box<dyn Read + '_>>;

    /// Begins a file. Nobody sees it before it is finished.
    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload + '_>>;

    /// Removing a missing file succeeds.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Frees the space of the files that a killed archiver has begun.
    fn tidy(&self) -> io::Result<()>;
}

/// A file that is being written. It is given up if it is dropped.
pub(super) trait Upload: Write {
    /// Makes the file durable. If one of that name exists, that one stays.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

pub(super) fn is_url(path: &Path) -> bool {
    let scheme = path.to_str().and_then(|text| text.split_once("://")).map(|(scheme, _)| scheme);
    scheme.is_some_and(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

/// Checks the destination's name and the credentials, and contacts nobody.
pub(super) fn open(path: &Path) -> Result<Arc<dyn Storage>, Error> {
    if !is_url(path) {
        return Ok(Arc::new(directory::Directory::at(path)?));
    }
    match path.to_str().and_then(|url| url.strip_prefix("s3://")) {
        Some(rest) => {
            Ok(Arc::new(bucket::Bucket::at(rest, aws_settings::Environment::of_process())?))
        }
        None => Err(Error::usage(
            "an archive is a directory or s3://BUCKET/PATH. For another server than Amazon's, set \
             AWS_ENDPOINT_URL",
        )),
    }
}

pub(super) fn catalog(storage: &dyn Storage) -> io::Result<Catalog> {
    Ok(storage.list("line-")?.iter().filter_map(parse).collect())
}

/// The files of a timeline that end at `from` or later, and those of higher timelines.
pub(super) fn catalog_from(
    storage: &dyn Storage,
    timeline: TimelineId,
    from: Index,
) -> io::Result<Catalog> {
    let listed = storage.list_after("line-", &format!("{timeline}/{:012}", from.0))?;
    Ok(listed.iter().filter_map(parse).collect())
}

fn parse(listed: &Listed) -> Option<File> {
    Some(File { stamp: listed.stamp, ..File::parse(&listed.name, listed.bytes)? })
}

pub(super) fn read_whole(storage: &dyn Storage, name: &str, bytes: u64) -> io::Result<Vec<u8>> {
    let mut all = Vec::new();
    storage.read(name, bytes)?.read_to_end(&mut all).map(|_| all)
}

pub(super) fn write_whole(storage: &dyn Storage, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut upload = storage.begin(name)?;
    upload.write_all(bytes)?;
    upload.finish()
}
