//! Encodes the arguments of `hello`.

use bytes::BytesMut;

use super::count;
use crate::wire::client::{Hello, Relay};
use crate::wire::pack;

pub(super) fn arguments(out: &mut BytesMut, hello: &Hello) {
    let token = hello.token.as_deref();
    let client = hello.client.as_deref();
    let relay = hello.relay.map(|relay| if relay == Relay::Always { "always" } else { "near" });
    let names_node = matches!(hello.relay, Some(Relay::Unreachable(_)));
    pack::map(out, 1 + count([token.is_some(), client.is_some(), relay.is_some(), names_node]));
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
    if let Some(Relay::Unreachable(node)) = hello.relay {
        pack::text(out, "unreachable");
        pack::uint(out, node.0);
    }
}
