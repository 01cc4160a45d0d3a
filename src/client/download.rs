//! Downloads a backup from one node and verifies it. The `quorate` command shares this.
//!
//! Backups travel over HTTP, not the session, and their decoder blocks. So all of this blocks, and
//! must run outside any runtime. It speaks just enough HTTP/1.1 for one `GET`.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::time::Duration;

use quorate_net::Stream;
use quorate_net::tls::{self, Security};
use quorate_protocol::wire::client::Consistency;
use quorate_state::kv::Outline;
use quorate_state::kv::backup::{Head, Reader};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::runtime;

/// The most bytes to read of an answer's headers, of a chunk's header, or of a refusal.
const TEXT_BYTES: u64 = 16 << 10;
const BUFFER_BYTES: usize = 128 << 10;

/// The bytes of a backup, as they arrive.
pub type Download = Box<dyn Read + Send>;

/// How to ask nodes for a backup.
pub struct Request {
    /// The TLS settings.
    pub security: Security,
    /// The access token.
    pub token: Option<String>,
    /// The time limit of each step, since a whole download can take arbitrarily long.
    pub patience: Duration,
    /// With `Stale` the node sends its own state, which needs no quorum.
    pub consistency: Consistency,
}

/// Why a node did not begin to send a backup.
#[derive(Debug)]
pub enum NotSent {
    /// It answered with this HTTP status, and perhaps a reason.
    Refused(u16, Option<String>),
    /// It did not answer.
    Unreachable(io::Error),
}

impl From<io::Error> for NotSent {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error)
    }
}

/// Why a backup was not copied.
#[derive(Debug)]
pub enum NotCopied {
    /// The input is damaged or incomplete.
    Damaged(String),
    /// An operation on a local file failed.
    File(io::Error),
}

impl From<io::Error> for NotCopied {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

impl Request {
    /// Asks the node at `address`, and returns the bytes of its backup.
    ///
    /// # Errors
    /// If the node refuses, or does not answer.
    pub fn send(&self, address: &str) -> Result<Download, NotSent> {
        let is_stale = self.consistency == Consistency::Stale;
        self.send_query(address, if is_stale { "?consistency=stale" } else { "" })
    }

    /// Like [`send`](Self::send), with this query in place of the consistency.
    ///
    /// # Errors
    /// If the node refuses, or does not answer.
    pub fn send_query(&self, address: &str, query: &str) -> Result<Download, NotSent> {
        let patience = self.patience;
        let text = self.text(address, query)?;
        let mut stream = within(patience, tls::dial(address, 0, &self.security))?;
        within(patience, async {
            stream.write_all(text.as_bytes()).await?;
            stream.flush().await
        })?;
        let from = BufReader::with_capacity(BUFFER_BYTES, Blocking { stream, patience });
        match Body::of_answer(from)? {
            (200, body) => Ok(Box::new(body)),
            (status, body) => Err(NotSent::Refused(status, reason_in(body))),
        }
    }

    fn text(&self, address: &str, query: &str) -> io::Result<String> {
        let (host, path) = address.split_at(quorate_net::without_path(address).len());
        let first = format!("GET {path}/v1/backup{query} HTTP/1.1");
        let mut lines = vec![first, format!("Host: {host}")];
        lines.extend(self.token.iter().map(|token| format!("Authorization: Bearer {token}")));
        if lines.iter().any(|line| line.contains(char::is_control)) {
            return Err(io::Error::other("the address or the token has a control character"));
        }
        Ok(lines.join("\r\n") + "\r\nConnection: close\r\n\r\n")
    }
}

/// Verifies a backup while it copies it, one chunk at a time. Calls `progress` with the number of
/// records so far, and of all records.
///
/// # Errors
/// If the backup is damaged, or cannot be written.
pub fn copy_verified(
    from: impl Read,
    mut to: impl Write,
    mut progress: impl FnMut(u64, u64),
) -> Result<(Head, Outline), NotCopied> {
    let mut read = exact_reader(from);
    let mut written = Ok(());
    let copy = |buffer: &mut [u8]| {
        read(buffer)?;
        written = to.write_all(buffer);
        written.as_ref().copied().map_err(ToString::to_string)
    };
    let verified = Reader::new(copy).and_then(|reader| {
        let head = reader.head.clone();
        let outline = reader.outline(|done| progress(done, head.records))?;
        Ok((head, outline))
    });
    written?;
    verified.map_err(NotCopied::Damaged)
}

/// Whether a backup comes from a node that has never received a store. Up to version 0.7.0, such a
/// node sends an empty backup instead of refusing.
#[must_use]
pub fn lacks_store(head: &Head) -> bool {
    head.position.index.0 <= 1 && head.revision <= 1 && head.keys == 0
}

/// Adapts a reader to the callback that the backup decoder reads from.
pub fn exact_reader(mut from: impl Read) -> impl FnMut(&mut [u8]) -> Result<(), String> {
    move |buffer| {
        from.read_exact(buffer).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => "it is cut short".to_owned(),
            _ => error.to_string(),
        })
    }
}

fn within<T>(patience: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| Err(io::Error::new(ErrorKind::TimedOut, "timeout: no answer"));
    runtime::block_on(async { tokio::time::timeout(patience, step).await.unwrap_or_else(late) })
}

struct Blocking {
    stream: Stream,
    patience: Duration,
}

impl Read for Blocking {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        within(self.patience, self.stream.read(buffer))
    }
}

/// The body of an answer (RFC 9112 §6.3, §7.1).
struct Body<R> {
    /// Limited to the rest of the body, or of the current chunk.
    from: io::Take<R>,
    has_more_chunks: bool,
}

impl<R: BufRead> Body<R> {
    /// Reads the headers, and returns the status.
    fn of_answer(mut from: R) -> io::Result<(u16, Self)> {
        let mut head = from.by_ref().take(TEXT_BYTES);
        let first = line(&mut head)?;
        let status = first.strip_prefix("http/1.").and_then(|rest| rest.split(' ').nth(1));
        let status = status.and_then(|status| status.parse().ok()).ok_or_else(not_http)?;
        let mut length = u64::MAX;
        let mut is_chunked = false;
        while let Some((name, value)) = line(&mut head)?.split_once(':') {
            match name {
                "content-length" => length = value.trim().parse().map_err(|_| not_http())?,
                "transfer-encoding" => is_chunked = value.contains("chunked"),
                _ => {}
            }
        }
        let from = from.take(if is_chunked { 0 } else { length });
        Ok((status, Self { from, has_more_chunks: is_chunked }))
    }

    fn begin_chunk(&mut self) -> io::Result<()> {
        let mut head = self.from.get_mut().take(TEXT_BYTES);
        let mut size = line(&mut head)?;
        // The previous chunk ends with a line break.
        if size.is_empty() {
            size = line(&mut head)?;
        }
        let digits = size.split(';').next().unwrap_or_default().trim();
        let bytes = u64::from_str_radix(digits, 16).map_err(|_| not_http())?;
        self.from.set_limit(bytes);
        self.has_more_chunks = bytes > 0;
        Ok(())
    }
}

impl<R: BufRead> Read for Body<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.has_more_chunks && self.from.limit() == 0 {
            self.begin_chunk()?;
        }
        self.from.read(buffer)
    }
}

/// Reads a line, in lower case and without its end.
fn line(from: &mut impl BufRead) -> io::Result<String> {
    let mut bytes = Vec::new();
    from.read_until(b'\n', &mut bytes)?;
    if !bytes.ends_with(b"\n") {
        return Err(io::Error::new(ErrorKind::UnexpectedEof, "the answer is cut short"));
    }
    Ok(String::from_utf8_lossy(&bytes).trim_end().to_ascii_lowercase())
}

fn not_http() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the answer is not valid HTTP")
}

fn reason_in(body: impl Read) -> Option<String> {
    let mut bytes = Vec::new();
    body.take(TEXT_BYTES).read_to_end(&mut bytes).ok()?;
    crate::socket::message_of(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(answer: &str) -> Result<(u16, String), ErrorKind> {
        let (status, body) = Body::of_answer(answer.as_bytes()).map_err(|error| error.kind())?;
        Ok((status, io::read_to_string(body).map_err(|error| error.kind())?))
    }

    #[test]
    fn a_body_ends_by_its_length_its_last_chunk_or_its_connection() {
        let sized = "HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nnot this";
        assert_eq!(read(sized), Ok((403, "no".to_owned())));
        assert_eq!(read("HTTP/1.0 200 OK\r\n\r\nall"), Ok((200, "all".to_owned())));
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
        let whole = format!("{chunked}2\r\n\r\n\r\nA;x=y\r\n0123456789\r\n0\r\n\r\nnot this");
        assert_eq!(read(&whole), Ok((200, "\r\n0123456789".to_owned())));
        assert_eq!(read(&format!("{chunked}1\r\na\r\n")), Err(ErrorKind::UnexpectedEof));
        assert_eq!(read(&format!("{chunked}z\r\n")), Err(ErrorKind::InvalidData));
        assert_eq!(read("SSH-2.0\r\n"), Err(ErrorKind::InvalidData));
    }
}
