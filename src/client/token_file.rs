//! A token that is read from a file, and may be replaced while the client runs.
//!
//! The core's session and watcher know one fixed token. This module puts the current token into
//! their `hello`, and makes them retry requests that were refused because of a replaced token.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use quorate_net::secrets;
use quorate_protocol::wire::client::{
    Decoded, ErrorCode, Failure, Hello, Limits, MAX_DEPTH, Op, RawReply, Replies, Request,
    Requests, encode_answer, encode_request,
};
use quorate_protocol::wire::scan::value_len;

use crate::Error;

/// The most bytes to read, far more than any token needs.
const LONGEST_BYTES: u64 = 64 << 10;

/// A token file, and the token from it that the client uses.
#[derive(Clone)]
pub(crate) struct TokenFile {
    path: PathBuf,
    /// The token for the next connection.
    token: String,
    /// The token of the current connection.
    presented: String,
    /// Whether the last read failed, so that a lasting failure is logged once.
    is_unusable: bool,
}

/// Leaves out the tokens.
impl std::fmt::Debug for TokenFile {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&secrets::redact(&self.path.display().to_string()))
    }
}

impl TokenFile {
    /// Names the file without reading it.
    pub(crate) fn at(path: PathBuf) -> Self {
        Self { path, token: String::new(), presented: String::new(), is_unusable: false }
    }

    /// Reads the first token.
    pub(crate) fn open(self) -> Result<Self, Error> {
        let token = read(&self.path).map_err(|why| Error::refused(ErrorCode::BadRequest, &why))?;
        Ok(Self { token, ..self })
    }

    /// The file's token, if it is usable and differs from the one in use.
    pub(crate) fn replacement(&mut self) -> Option<String> {
        let token = read(&self.path);
        if let (Err(why), false) = (&token, self.is_unusable) {
            log::warn!("keeping the current token: {why}");
        }
        self.is_unusable = token.is_err();
        token.ok().filter(|token| *token != self.token)
    }

    /// Uses the file's token from the next connection on.
    pub(crate) fn reload(&mut self) {
        if let Some(token) = self.replacement() {
            self.token = token;
        }
    }

    /// The file's token as it is now, or else the last usable one.
    pub(crate) fn newest(mut self) -> String {
        self.reload();
        self.token
    }

    /// Puts the token into a message if that is a `hello`.
    pub(crate) fn present(&mut self, message: Bytes) -> Bytes {
        let Some(hello) = hello_in(&message) else { return message };
        self.presented.clone_from(&self.token);
        let hello = Hello { token: Some(self.token.clone()), ..hello };
        let mut out = BytesMut::new();
        encode_request(&mut out, 0, &Op::Hello(hello), 0);
        out.freeze()
    }

    /// If the node refuses a token that has been replaced, turns those refusals into `no_leader`.
    /// That also means "not executed", but is retried. The node then closes the connection.
    pub(crate) fn make_retryable(&mut self, frame: Bytes) -> Bytes {
        if !Replies::new(&frame).flatten().any(|reply| is_unauthenticated(&reply)) {
            return frame;
        }
        self.reload();
        if self.token == self.presented {
            return frame;
        }
        let retry = Err(Failure::new(ErrorCode::NoLeader, "the token has been replaced"));
        let mut out = BytesMut::new();
        let mut rest = frame.clone();
        for reply in Replies::new(&frame).flatten() {
            let Ok(length) = value_len(&rest, MAX_DEPTH) else { break };
            let encoded = rest.split_to(length);
            if is_unauthenticated(&reply) {
                encode_answer(&mut out, reply.id, &retry);
            } else {
                out.extend_from_slice(&encoded);
            }
        }
        out.extend_from_slice(&rest);
        out.freeze()
    }
}

fn is_unauthenticated(reply: &RawReply) -> bool {
    reply.result.as_ref().is_err_and(|failure| failure.code == ErrorCode::Unauthenticated)
}

fn read(path: &Path) -> Result<String, String> {
    let name = secrets::redact(&path.display().to_string());
    let unusable = |why: &str| format!("cannot use the token file {name}: {why}");
    // A pipe could not be read a second time, and would block the client.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(unusable("it is not a regular file"));
    }
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(LONGEST_BYTES).read_to_string(&mut text))
        .map_err(|error| unusable(&error.to_string()))?;
    secrets::token_of_file(&text).map(str::to_owned).map_err(unusable)
}

/// The `hello` that a message begins with.
pub(crate) fn hello_in(message: &Bytes) -> Option<Hello> {
    let first = Requests::new(message, &Limits::default()).next()?.ok()?;
    let Decoded::Request(Request { op: Op::Hello(hello), .. }) = first else { return None };
    Some(hello)
}
