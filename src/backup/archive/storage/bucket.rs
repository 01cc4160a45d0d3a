//! An archive under a path of a bucket. Large files go up and come down in parts, so that a failure
//! costs one part and memory stays small.

use std::io::{self, Cursor, ErrorKind, Read, Write};

use jiff::{SignedDuration, Timestamp};
use rusty_s3::Method;
use xxhash_rust::xxh3::xxh3_64;

use super::super::names::File;
use super::s3::{Call, Server, children, text_of, xml};
use super::{Listed, Storage, Upload};
use crate::error::{Cause, Error};

/// The size of the first parts. It grows by this much after every thousand parts, which allows 440
/// GiB. S3 accepts up to 10,000 parts of at least 5 MiB.
const PART_BYTES: usize = 8 << 20;
/// An upload of this age belongs to a follower that was killed.
const ABANDONED: SignedDuration = SignedDuration::from_hours(24);

pub(super) struct Bucket {
    server: Server,
    /// Empty, or a path with a final `/`.
    path: String,
    place: String,
}

impl Bucket {
    /// `address` is `BUCKET/PATH`.
    pub(super) fn at(address: &str) -> Result<Self, Error> {
        let mut words = address.split('/');
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let name = words.next().filter(|name| name.len() >= 3 && name.bytes().all(is_plain));
        let words = words.filter(|word| !word.is_empty());
        let name = name.filter(|_| !words.clone().any(|word| matches!(word, "." | "..")));
        let name = name.ok_or_else(|| {
            Error::usage("write s3://BUCKET/PATH, without credentials, a port, `.` or `..`")
        })?;
        let path: String = words.flat_map(|word| [word, "/"]).collect();
        let server =
            Server::of(name).map_err(|it| Error::new(Cause::S3Settings, it.to_string()))?;
        let place = format!("s3://{name}/{path}").trim_end_matches('/').to_owned();
        Ok(Self { server, path, place })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.path)
    }

    fn abort(&self, key: &str, upload: &str) -> io::Result<()> {
        self.server.call(Call::new(Method::Delete, key, &[("uploadId", upload)])).map(drop)
    }

    /// Stores an object unless it exists. An earlier attempt may have stored it.
    fn create(&self, key: &str, body: &[u8]) -> io::Result<()> {
        let put = Call { body, ..Call::new(Method::Put, key, &[]) };
        match self.server.call(Call { headers: &[("if-none-match", "*")], ..put }) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            // Some servers have no conditional writes.
            Err(error) if error.kind() == ErrorKind::Unsupported => self.server.call(put).map(drop),
            answer => answer.map(drop),
        }
    }
}

impl Storage for Bucket {
    fn place(&self) -> &str {
        &self.place
    }

    fn list_after(&self, prefix: &str, after: &str) -> io::Result<Vec<Listed>> {
        let prefix = self.key(prefix);
        let start = if after.is_empty() { String::new() } else { self.key(after) };
        let mut files = Vec::new();
        let mut token = String::new();
        loop {
            let mut query = vec![
                ("continuation-token", &*token),
                ("list-type", "2"),
                ("prefix", &prefix),
                ("start-after", if token.is_empty() { &start } else { "" }),
            ];
            query.retain(|(_, value)| !value.is_empty());
            let answer = self.server.call(Call::new(Method::Get, "", &query))?;
            let next = xml(answer.body(), "ListBucketResult", |page| {
                files.extend(children(page, "Contents").filter_map(|object| {
                    let name = text_of(object, "Key").strip_prefix(&self.path)?.to_owned();
                    let version =
                        ["ETag", "LastModified", "StorageClass"].map(|it| text_of(object, it));
                    let stamp = xxh3_64(version.concat().as_bytes());
                    Some(Listed { name, bytes: text_of(object, "Size").parse().ok()?, stamp })
                        .filter(|it| *it.name > *after)
                }));
                (text_of(page, "IsTruncated") == "true")
                    .then(|| text_of(page, "NextContinuationToken"))
            })?;
            token = match next {
                None => return Ok(files),
                Some(next) if !next.is_empty() && next != token => next,
                Some(_) => return Err(io::Error::other("S3 sent an incomplete list of files")),
            };
        }
    }

    fn read(&self, name: &str, bytes: u64) -> io::Result<Box<dyn Read + '_>> {
        let part = Cursor::default();
        Ok(Box::new(Download { bucket: self, key: self.key(name), rest: 0..bytes, part }))
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload + '_>> {
        let key = self.key(name);
        Ok(Box::new(Parts { bucket: self, key, upload: None, tags: vec![], buffer: vec![] }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match self.server.call(Call::new(Method::Delete, &self.key(name), &[])) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn tidy(&self) -> io::Result<()> {
        let query = [("prefix", &*self.key("line-")), ("uploads", "")];
        let answer = self.server.call(Call::new(Method::Get, "", &query))?;
        xml(answer.body(), "ListMultipartUploadsResult", |page| {
            children(page, "Upload").try_for_each(|upload| {
                let key = text_of(upload, "Key");
                let is_ours =
                    key.strip_prefix(&self.path).and_then(|it| File::parse(it, 0)).is_some();
                let began = text_of(upload, "Initiated").parse::<Timestamp>();
                match began.is_ok_and(|began| Timestamp::now().duration_since(began) > ABANDONED) {
                    true if is_ours => self.abort(&key, &text_of(upload, "UploadId")),
                    _ => Ok(()),
                }
            })
        })?
    }
}

struct Download<'a> {
    bucket: &'a Bucket,
    key: String,
    rest: std::ops::Range<u64>,
    part: Cursor<Vec<u8>>,
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.part.read(buffer)?;
        if read > 0 || buffer.is_empty() || self.rest.is_empty() {
            return Ok(read);
        }
        let answer_bytes = (self.rest.end - self.rest.start).min(PART_BYTES as u64);
        let range = format!("bytes={}-{}", self.rest.start, self.rest.start + answer_bytes - 1);
        let get = Call::new(Method::Get, &self.key, &[]);
        let answer =
            self.bucket.server.call(Call { headers: &[("range", &range)], answer_bytes, ..get })?;
        if answer.body().len() as u64 != answer_bytes {
            return Err(io::Error::other("S3 did not send the requested bytes"));
        }
        self.rest.start += answer_bytes;
        self.part = Cursor::new(answer.into_body());
        self.part.read(buffer)
    }
}

/// An upload, which becomes a multipart upload once it exceeds one part.
struct Parts<'a> {
    bucket: &'a Bucket,
    key: String,
    upload: Option<String>,
    /// The entity tag of each part so far.
    tags: Vec<String>,
    buffer: Vec<u8>,
}

impl Parts<'_> {
    fn send_part(&mut self) -> io::Result<()> {
        let server = &self.bucket.server;
        if self.upload.is_none() {
            let answer = server.call(Call::new(Method::Post, &self.key, &[("uploads", "")]))?;
            let root = "InitiateMultipartUploadResult";
            self.upload = Some(xml(answer.body(), root, |it| text_of(it, "UploadId"))?);
        }
        let number = (self.tags.len() + 1).to_string();
        let query =
            [("partNumber", &*number), ("uploadId", self.upload.as_deref().unwrap_or_default())];
        let answer = server
            .call(Call { body: &self.buffer, ..Call::new(Method::Put, &self.key, &query) })?;
        let tag =
            answer.headers().get("etag").and_then(|tag| tag.to_str().ok()).unwrap_or_default();
        self.tags.push(tag.replace('&', "&amp;").replace('<', "&lt;"));
        self.buffer.clear();
        Ok(())
    }
}

impl Write for Parts<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part_bytes = PART_BYTES * (1 + self.tags.len() / 1_000);
        if self.buffer.len() >= part_bytes {
            self.send_part()?;
        }
        let taken = bytes.len().min(part_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Parts<'_> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let Some(upload) = self.upload.clone() else {
            return self.bucket.create(&self.key, &self.buffer);
        };
        self.send_part()?;
        let part = |(tag, number)| {
            format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>")
        };
        let parts: String = self.tags.iter().zip(1..).map(part).collect();
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let query = [("uploadId", &*upload)];
        let complete = Call { body: body.as_bytes(), ..Call::new(Method::Post, &self.key, &query) };
        // The server may take long to join the parts.
        let answer = self.bucket.server.call(Call { answer_bytes: 60 << 20, ..complete });
        let done = answer.and_then(|it| xml(it.body(), "CompleteMultipartUploadResult", |_| ()));
        // A retry after a lost answer finds no such upload, so check whether the object exists.
        let name = self.key.strip_prefix(&self.bucket.path).unwrap_or_default();
        if done.is_ok() || !self.bucket.list(name)?.is_empty() {
            self.upload = None;
            return Ok(());
        }
        done
    }
}

impl Drop for Parts<'_> {
    fn drop(&mut self) {
        // If this fails, `tidy` frees the parts later.
        let _ = self.upload.as_ref().map(|upload| self.bucket.abort(&self.key, upload));
    }
}
