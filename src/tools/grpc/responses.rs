//! Reads the responses of a gRPC call, and its status (`grpc:doc/PROTOCOL-HTTP2.md`).

use std::fmt;

use bytes::{Buf, Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::HeaderMap;
use prost::Message;
use quorate_etcd::Code;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    pub(super) code: u32,
    pub(crate) message: String,
}

/// The errors of etcd that callers tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The revision can no longer be read.
    Compacted,
    /// The users have changed since the login.
    OldLogin,
    /// A login or a permission is missing.
    Rights,
}

impl Fault {
    /// Reads etcd's text. Most of these errors have the code of an invalid argument, or no code.
    #[must_use]
    pub fn of(message: &str) -> Option<Self> {
        let known = [
            ("has been compacted", Self::Compacted),
            ("auth store is old", Self::OldLogin),
            ("user name is empty", Self::Rights),
            ("authentication failed", Self::Rights),
            ("permission denied", Self::Rights),
            ("auth token", Self::Rights),
        ];
        known.into_iter().find(|(words, _)| message.contains(words)).map(|(_, fault)| fault)
    }
}

impl Refused {
    /// Which of etcd's known errors this is.
    pub(crate) fn fault(&self) -> Option<Fault> {
        Fault::of(&self.message)
    }

    /// A failure of the connection.
    pub(crate) fn broken(error: impl fmt::Display) -> Self {
        Self { code: Code::Unavailable.number(), message: error.to_string() }
    }

    /// Whether the call ended with this status.
    pub fn is(&self, code: Code) -> bool {
        self.code == code.number()
    }

    /// Whether another attempt may succeed. A new connection also logs in again.
    pub fn is_retryable(&self) -> bool {
        use Code::{
            Canceled, DeadlineExceeded, ResourceExhausted, Unauthenticated, Unavailable, Unknown,
        };
        let passing = [Canceled, Unknown, DeadlineExceeded, ResourceExhausted, Unavailable];
        let has_old_login = self.is(Unauthenticated) || self.fault() == Some(Fault::OldLogin);
        has_old_login || (passing.into_iter().any(|code| self.is(code)) && !self.is_about_rights())
    }

    /// Whether this is about a login or a permission.
    pub fn is_about_rights(&self) -> bool {
        self.fault() == Some(Fault::Rights)
    }
}

/// The responses of one call. Dropping this cancels the call.
pub struct Responses {
    head: ResponseFuture,
    body: Option<RecvStream>,
    buffer: BytesMut,
    _sending: SendStream<Bytes>,
}

impl Responses {
    pub(super) fn new(head: ResponseFuture, sending: SendStream<Bytes>) -> Self {
        Self { head, body: None, buffer: BytesMut::new(), _sending: sending }
    }

    /// Reads the single response of a unary call.
    pub(super) async fn only<T: Message + Default>(mut self) -> Result<T, Refused> {
        let response = self.next().await?.ok_or_else(|| Refused::broken("no response"))?;
        self.next::<T>().await.map(|_| response)
    }

    /// The next response, or `None` once the call has ended successfully. Safe to cancel.
    ///
    /// # Errors
    /// If the connection or the call fails.
    pub async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Refused> {
        loop {
            if let Some(message) = self.take_message() {
                return T::decode(message).map(Some).map_err(Refused::broken);
            }
            let Some(body) = &mut self.body else {
                let (head, body) = (&mut self.head).await?.into_parts();
                if head.headers.contains_key("grpc-status") || !head.status.is_success() {
                    return status(&head.headers).map(|()| None);
                }
                self.body = Some(body);
                continue;
            };
            let Some(data) = body.data().await.transpose().map_err(Refused::broken)? else {
                let trailers = body.trailers().await.map_err(Refused::broken)?;
                return status(&trailers.unwrap_or_default()).map(|()| None);
            };
            body.flow_control().release_capacity(data.len()).map_err(Refused::broken)?;
            self.buffer.extend_from_slice(&data);
        }
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let length = u32::from_be_bytes(*self.buffer.get(1..)?.first_chunk()?) as usize;
        (self.buffer.len() - 5 >= length).then(|| {
            self.buffer.advance(5);
            self.buffer.split_to(length).freeze()
        })
    }
}

fn not_served() -> Refused {
    let message = "it does not answer in gRPC: is it a client address, and does it expect TLS?";
    Refused { code: Code::Unimplemented.number(), message: message.to_owned() }
}

impl From<h2::Error> for Refused {
    fn from(error: h2::Error) -> Self {
        // The first bytes of an answer in HTTP/1 or TLS look like a huge frame length to h2.
        if error.is_library() && error.reason() == Some(h2::Reason::FRAME_SIZE_ERROR) {
            return not_served();
        }
        let hint = if error.is_io() { " (does it expect TLS, or a certificate?)" } else { "" };
        Self::broken(format!("{error}{hint}"))
    }
}

fn status(headers: &HeaderMap) -> Result<(), Refused> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status").and_then(|code| code.parse().ok()) {
        Some(0) => Ok(()),
        Some(code) => Err(Refused { code, message: decoded(text("grpc-message").unwrap_or("")) }),
        None => Err(not_served()),
    }
}

fn decoded(message: &str) -> String {
    let text = percent_encoding::percent_decode_str(message).decode_utf8_lossy();
    text.replace(char::is_control, " ")
}
