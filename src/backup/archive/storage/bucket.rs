//! An archive under a path of a bucket. Large files go up and come down in parts, so that a failure
//! costs one part and memory stays small.

use std::io::{self, Cursor, ErrorKind, Read};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use roxmltree::Node;
use xxhash_rust::xxh3::xxh3_64;

use super::super::file_names::File;
use super::aws_settings::Environment;
use super::s3::{Call, Method, S3Server};
use super::s3_response::{children, text_of, xml};
use super::upload::UploadParts;
use super::{Listed, Storage, Upload};
use crate::error::{Cause, Error};

pub(super) const PART_BYTES: usize = 8 << 20;
/// An upload of this age belongs to an archiver that was killed.
const ABANDONED: SignedDuration = SignedDuration::from_hours(24);

pub(super) struct Bucket {
    pub(super) server: Arc<S3Server>,
    /// Empty, or a path with a final `/`.
    path: String,
    place: String,
}

impl Bucket {
    /// `address` is `BUCKET/PATH`.
    pub(super) fn at(address: &str, environment: Environment) -> Result<Self, Error> {
        let mut words = address.split('/');
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let name = words.next().filter(|name| name.len() >= 3 && name.bytes().all(is_plain));
        let words = words.filter(|word| !word.is_empty());
        let name = name.filter(|_| !words.clone().any(|word| matches!(word, "." | "..")));
        let name = name.ok_or_else(|| {
            Error::usage("write s3://BUCKET/PATH, without credentials, a port, `.` or `..`")
        })?;
        let path: String = words.flat_map(|word| [word, "/"]).collect();
        let server = S3Server::of(name, environment)
            .map(Arc::new)
            .map_err(|it| Error::new(Cause::S3Settings, it.to_string()))?;
        let place = format!("s3://{name}/{path}").trim_end_matches('/').to_owned();
        Ok(Self { server, path, place })
    }

    pub(super) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.path)
    }

    pub(super) fn abort(&self, key: &str, upload: &str) -> io::Result<()> {
        self.server.call(Call::new(Method::Delete, key, &[("uploadId", upload)]))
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
            let mut read = |page: Node<'_, '_>| {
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
            };
            let get = Call::new(Method::Get, "", &query);
            let next = self.server.ask(get, |it| xml(it.body(), "ListBucket", &mut read))?;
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
        Ok(Box::new(UploadParts::new(self, name)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match self.server.call(Call::new(Method::Delete, &self.key(name), &[])) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn tidy(&self) -> io::Result<()> {
        let query = [("prefix", &*self.key("line-")), ("uploads", "")];
        let answer = self.server.ask(Call::new(Method::Get, "", &query), Ok)?;
        xml(answer.body(), "ListMultipartUploads", |page| {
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
        let get = Call { headers: &[("range", &range)], ..get };
        let answer = self.bucket.server.ask(get, |answer| {
            let whole = Some(answer).filter(|it| it.body().len() as u64 == answer_bytes);
            whole.ok_or_else(|| io::Error::other("S3 did not send the requested bytes"))
        })?;
        self.rest.start += answer_bytes;
        self.part = Cursor::new(answer.into_body());
        self.part.read(buffer)
    }
}
