//! Encodes token requests and their replies.

use bytes::{Bytes, BytesMut};

use super::{binary, count, text, uint_unless_0};
use crate::wire::client::{AccessOp, Grant, Token, TokenHash, Tokens};
use crate::wire::pack;

pub(super) fn put_op(out: &mut BytesMut, op: &AccessOp) {
    match op {
        AccessOp::Create { token, hash } => put_token(out, token, Some(hash)),
        AccessOp::Revoke(name) => {
            pack::map(out, 1);
            text(out, "name", name);
        }
        AccessOp::Set(mode) => {
            pack::map(out, 1);
            text(out, "mode", mode.as_str());
        }
        AccessOp::Grant { name, role, prefixes } => {
            pack::map(out, 1 + count([role.is_some(), !prefixes.is_empty()]));
            text(out, "name", name);
            if let Some(role) = role {
                text(out, "role", role.as_str());
            }
            put_prefixes(out, prefixes);
        }
        AccessOp::Rotate { name, hash, old_ends_at, ends_at } => {
            pack::map(out, 2 + count([*old_ends_at != 0, *ends_at != 0]));
            text(out, "name", name);
            binary(out, "hash", hash);
            uint_unless_0(out, "old_ends_at", *old_ends_at);
            uint_unless_0(out, "ends_at", *ends_at);
        }
    }
}

pub(super) fn put_tokens(out: &mut BytesMut, tokens: &Tokens) {
    pack::map(out, 2);
    text(out, "mode", tokens.mode.as_str());
    pack::text(out, "tokens");
    pack::array(out, tokens.tokens.len());
    tokens.tokens.iter().for_each(|token| put_token(out, token, None));
}

fn put_token(out: &mut BytesMut, token: &Token, hash: Option<&TokenHash>) {
    let Token { name, grant: Grant { role, prefixes }, ends_at } = token;
    pack::map(out, 2 + count([hash.is_some(), !prefixes.is_empty(), *ends_at != 0]));
    text(out, "name", name);
    if let Some(hash) = hash {
        binary(out, "hash", hash);
    }
    text(out, "role", role.as_str());
    put_prefixes(out, prefixes);
    uint_unless_0(out, "ends_at", *ends_at);
}

fn put_prefixes(out: &mut BytesMut, prefixes: &[Bytes]) {
    if !prefixes.is_empty() {
        pack::text(out, "prefixes");
        pack::array(out, prefixes.len());
        prefixes.iter().for_each(|prefix| pack::binary(out, prefix));
    }
}
