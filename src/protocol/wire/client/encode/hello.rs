//! Encodes the arguments of `hello`, and its reply.

use bytes::BytesMut;

use super::{count, flag, put_failure, put_success, put_welcome};
use crate::types::StoreId;
use crate::wire::client::{Hello, OpResult, Relay, Success};
use crate::wire::pack;

/// Appends the reply to `hello`. A refusal also names the `cluster` and its `store`, and a welcome
/// lists the client addresses of its `members`, so that a client can tell whether it has reached
/// its own cluster.
pub fn encode_hello_answer(
    out: &mut BytesMut,
    result: &OpResult,
    cluster: &str,
    store: StoreId,
    members: &[String],
) {
    pack::array(out, 2);
    pack::uint(out, 0);
    pack::map(out, 1);
    pack::text(out, if result.is_ok() { "ok" } else { "error" });
    match result {
        Ok(Success::Hello(welcome)) => put_welcome(out, welcome, members),
        Ok(other) => put_success(out, other),
        Err(failure) => put_failure(out, failure, Some(cluster), store),
    }
}

pub(super) fn arguments(out: &mut BytesMut, hello: &Hello) {
    let token = hello.token.as_deref();
    let client = hello.client.as_deref();
    let relay = hello.relay.and_then(|relay| match relay {
        Relay::Near | Relay::Unreachable(_) => Some("near"),
        Relay::Always => Some("always"),
        Relay::Never => None,
    });
    let names_node = matches!(hello.relay, Some(Relay::Unreachable(_)));
    let optional = [token.is_some(), client.is_some(), hello.relay.is_some(), names_node];
    pack::map(out, 1 + count(optional));
    pack::text(out, "session");
    match hello.session {
        None => pack::nil(out),
        Some(session) => pack::uint(out, session),
    }
    for (name, text) in [("token", token), ("client", client), ("relay", relay)] {
        if let Some(text) = text {
            pack::text(out, name);
            pack::text(out, text);
        }
    }
    flag(out, "signs", hello.relay == Some(Relay::Never));
    if let Some(Relay::Unreachable(node)) = hello.relay {
        pack::text(out, "unreachable");
        pack::uint(out, node.0);
    }
}
