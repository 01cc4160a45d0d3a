//! Uploads a file to S3, in parts if it is large.
//!
//! The writer must not wait long, because a node ends a base's download that nobody reads for 30 s.
//! So a thread sends one part while the writer fills the next. If that thread is too slow, the
//! remaining parts wait in a temporary file. At most two parts are in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use super::bucket::{Bucket, PART_BYTES};
use super::s3::{Call, Method, S3Server};
use super::s3_response::{Answer, text_of, xml};
use super::{Storage, Upload};

/// How long the writer waits for the previous part.
const LONGEST_WAIT: Duration = Duration::from_secs(5);
/// How long the server may take to join the parts.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// A part's number and entity tag.
type Sent = (usize, String);

pub(super) struct UploadParts<'a> {
    bucket: &'a Bucket,
    name: String,
    /// The size of the first parts. It grows by this much after every thousand parts, which allows
    /// 440 GiB. S3 accepts up to 10,000 parts of at least 5 MiB.
    pub(super) part_bytes: usize,
    pub(super) longest_wait: Duration,
    upload: Option<String>,
    /// How many parts have left the buffer.
    count: usize,
    buffer: Vec<u8>,
    sending: Option<Receiver<io::Result<Sent>>>,
    backlog: Backlog,
    tags: BTreeMap<usize, String>,
}

impl<'a> UploadParts<'a> {
    pub(super) fn new(bucket: &'a Bucket, name: &str) -> Self {
        Self {
            bucket,
            name: name.to_owned(),
            part_bytes: PART_BYTES,
            longest_wait: LONGEST_WAIT,
            upload: None,
            count: 0,
            buffer: Vec::new(),
            sending: None,
            backlog: Backlog::default(),
            tags: BTreeMap::new(),
        }
    }

    fn empty_buffer(&mut self) -> io::Result<()> {
        let part = std::mem::take(&mut self.buffer);
        self.count += 1;
        let is_slow = !self.backlog.parts.is_empty();
        self.await_part(if is_slow { Duration::ZERO } else { self.longest_wait })?;
        if is_slow || self.sending.is_some() {
            let dir = self.temporary_dir();
            let Err(error) = self.backlog.push(&dir, self.count, &part) else { return Ok(()) };
            if !std::mem::replace(&mut self.backlog.has_failed, true) {
                let dir = dir.display();
                // Commands show no lower level, and the node would get the blame for a failure.
                log::error!("S3 is slow, and the upload cannot wait in {dir}: {error}. Set TMPDIR");
            }
        }
        // S3 accepts parts in any order.
        self.send(self.count, part)
    }

    /// `/tmp` is the last choice, because it is often in memory.
    fn temporary_dir(&self) -> PathBuf {
        let usual = if Path::new("/var/tmp").is_dir() { "/var/tmp" } else { "/tmp" };
        self.bucket.server.environment.variable(&["TMPDIR"]).unwrap_or(usual).into()
    }

    /// Begins to send a part, after the previous one.
    fn send(&mut self, number: usize, part: Vec<u8>) -> io::Result<()> {
        self.await_part(Duration::MAX)?;
        let server = Arc::clone(&self.bucket.server);
        let key = self.bucket.key(&self.name);
        let upload = self.upload.clone().map_or_else(|| initiate(&server, &key), Ok)?;
        self.upload = Some(upload.clone());
        let (done, sending) = mpsc::sync_channel(1);
        std::thread::Builder::new().name("s3-upload".to_owned()).spawn(move || {
            let query = [("partNumber", &*number.to_string()), ("uploadId", &upload)];
            let tag = server
                .ask(Call { body: &part, ..Call::new(Method::Put, &key, &query) }, |it| {
                    tag_of(&it)
                });
            drop(part);
            let _ = done.send(tag.map(|tag| (number, tag)));
        })?;
        self.sending = Some(sending);
        Ok(())
    }

    fn await_part(&mut self, longest: Duration) -> io::Result<()> {
        let Some(sending) = self.sending.take() else { return Ok(()) };
        match sending.recv_timeout(longest) {
            Ok(sent) => self.tags.extend([sent?]),
            Err(RecvTimeoutError::Timeout) => self.sending = Some(sending),
            Err(error) => return Err(io::Error::other(error)),
        }
        Ok(())
    }

    fn send_rest(&mut self) -> io::Result<()> {
        for (number, range) in std::mem::take(&mut self.backlog.parts) {
            self.await_part(Duration::MAX)?;
            self.send(number, self.backlog.read(range)?)?;
        }
        let last = std::mem::take(&mut self.buffer);
        self.count += 1;
        self.send(self.count, last)?;
        self.await_part(Duration::MAX)?;
        // S3 would join the other parts without a complaint.
        if self.tags.len() != self.count {
            return Err(io::Error::other("a part of the upload has failed"));
        }
        Ok(())
    }

    fn complete(&self, key: &str) -> io::Result<()> {
        let part = |(number, tag)| {
            format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>")
        };
        let parts: String = self.tags.iter().map(part).collect();
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let query = [("uploadId", self.upload.as_deref().unwrap_or_default())];
        let post = Call::new(Method::Post, key, &query);
        let post = Call { body: body.as_bytes(), time_limit: JOIN_TIMEOUT, ..post };
        self.create(post, |it| xml(it.body(), "CompleteMultipartUpload", |_| ()))
    }

    /// Fails with `AlreadyExists` if the object exists. An earlier attempt may have stored it.
    fn create(&self, call: Call<'_>, check: fn(Answer) -> io::Result<()>) -> io::Result<()> {
        let server = &self.bucket.server;
        match server.ask(Call { headers: &[("if-none-match", "*")], ..call }, check) {
            // Some servers have no conditional writes.
            Err(error) if error.kind() == ErrorKind::Unsupported => server.ask(call, check),
            answer => answer,
        }
    }
}

impl Write for UploadParts<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part_bytes = self.part_bytes * (1 + self.count / 1_000);
        if self.buffer.len() >= part_bytes && !bytes.is_empty() {
            self.empty_buffer()?;
        }
        let taken = bytes.len().min(part_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for UploadParts<'_> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let key = self.bucket.key(&self.name);
        if self.count == 0 {
            let put = Call {
                body: &self.buffer,
                begins_object: true,
                ..Call::new(Method::Put, &key, &[])
            };
            return match self.create(put, |_| Ok(())) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
                done => done,
            };
        }
        self.send_rest()?;
        match self.complete(&key) {
            Ok(()) => self.upload = None,
            // Another archiver was first, or an attempt succeeded and its answer was lost.
            Err(_) if self.bucket.list(&self.name)?.iter().any(|it| it.name == self.name) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Drop for UploadParts<'_> {
    fn drop(&mut self) {
        // A part that arrives after the abort could stay in the bucket.
        let _ = self.await_part(Duration::MAX);
        // If this fails, `tidy` frees the parts later.
        let key = self.bucket.key(&self.name);
        let _ = self.upload.as_ref().map(|upload| self.bucket.abort(&key, upload));
    }
}

/// Parts that wait in a file. It has no name, so nothing remains of it after a crash.
#[derive(Default)]
struct Backlog {
    file: Option<File>,
    /// Each part's number and place.
    parts: Vec<(usize, Range<usize>)>,
    has_failed: bool,
}

impl Backlog {
    fn push(&mut self, dir: &Path, number: usize, part: &[u8]) -> io::Result<()> {
        let file = self.file.take().map_or_else(|| tempfile::tempfile_in(dir), Ok)?;
        let file = &*self.file.insert(file);
        let start = self.parts.last().map_or(0, |(_, range)| range.end);
        let end = start + part.len();
        // A node may need this disk too, so leave as much free as the file takes.
        let disk = rustix::fs::fstatvfs(file)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < (end + part.len()) as u64 {
            return Err(ErrorKind::StorageFull.into());
        }
        file.write_all_at(part, start as u64)?;
        self.parts.push((number, start..end));
        Ok(())
    }

    fn read(&self, range: Range<usize>) -> io::Result<Vec<u8>> {
        let file = self.file.as_ref().expect("a part has been written");
        let mut part = vec![0; range.len()];
        file.read_exact_at(&mut part, range.start as u64).map(|()| part)
    }
}

fn initiate(server: &S3Server, key: &str) -> io::Result<String> {
    let post = Call { begins_object: true, ..Call::new(Method::Post, key, &[("uploads", "")]) };
    server.ask(post, |answer| {
        let id = xml(answer.body(), "InitiateMultipartUpload", |it| text_of(it, "UploadId"))?;
        if id.is_empty() { Err(io::Error::other("S3 sent no UploadId")) } else { Ok(id) }
    })
}

/// A part's entity tag, escaped for XML.
fn tag_of(answer: &Answer) -> io::Result<String> {
    let tag = answer.headers().get("etag").and_then(|tag| tag.to_str().ok());
    let tag = tag.ok_or_else(|| io::Error::other("S3 sent no ETag for a part"))?;
    Ok(tag.replace('&', "&amp;").replace('<', "&lt;"))
}
