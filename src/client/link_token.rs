//! The token that one connection presents, out of those that a token file has had.
//!
//! The core's session and watcher know one fixed token. This module puts the current token into
//! their `hello`, and makes them retry requests that were refused while another token may work.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use quorate_protocol::wire::client::{
    Decoded, ErrorCode, Failure, Hello, Limits, MAX_DEPTH, Op, RawReply, Replies, Request,
    Requests, encode_answer, encode_request,
};
use quorate_protocol::wire::scan::value_len;

use crate::token_file::TokenFile;

pub(crate) struct LinkToken {
    file: TokenFile,
    /// The token for the next connection.
    token: String,
    /// The token of the current connection.
    presented: String,
    /// The tokens that were refused since a node last accepted one.
    refused: BTreeSet<String>,
}

impl LinkToken {
    pub(crate) fn new(file: TokenFile) -> Self {
        Self { token: file.working(), file, presented: String::new(), refused: BTreeSet::new() }
    }

    /// Whether a newer token is known to work.
    pub(crate) fn is_outdated(&self) -> bool {
        let working = self.file.working();
        working != self.token && !self.refused.contains(&working)
    }

    /// Uses the newest token that works, from the next connection on.
    pub(crate) fn update(&mut self) {
        if self.is_outdated() {
            self.token = self.file.working();
        }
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
            self.note_welcome(&frame);
            return frame;
        }
        self.refused.insert(self.presented.clone());
        let mut tokens = [self.file.working()].into_iter().chain(self.file.read());
        let Some(untried) = tokens.find(|token| !self.refused.contains(token)) else {
            self.refused.clear();
            self.update();
            return frame;
        };
        self.token = untried;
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

    /// Shares the presented token, if a node accepts it after the shared one was refused.
    fn note_welcome(&mut self, frame: &Bytes) {
        let is_welcome = |reply: RawReply| reply.id == 0 && reply.result.is_ok();
        if !self.refused.is_empty()
            && Replies::new(frame).flatten().any(is_welcome)
            && std::mem::take(&mut self.refused).contains(&self.file.working())
        {
            self.file.accept(self.presented.clone());
        }
    }
}

fn is_unauthenticated(reply: &RawReply) -> bool {
    reply.result.as_ref().is_err_and(|failure| failure.code == ErrorCode::Unauthenticated)
}

/// The `hello` that a message begins with.
pub(crate) fn hello_in(message: &Bytes) -> Option<Hello> {
    let first = Requests::new(message, &Limits::default()).next()?.ok()?;
    let Decoded::Request(Request { op: Op::Hello(hello), .. }) = first else { return None };
    Some(hello)
}
