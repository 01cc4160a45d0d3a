//! Decodes the reply to `tokens`.

use bytes::Bytes;

use super::multi_key::elements;
use super::{Map, text, uint_or};
use crate::wire::client::{Grant, Mode, Role, Success, Token, Tokens};
use crate::wire::scan::Reader;

pub(super) fn tokens(ok: Map<'_>) -> Result<Success, String> {
    let [mode, tokens] = ok.pick(["mode", "tokens"])?;
    let received = Mode::parse(&text(mode)?).ok_or_else(|| mode.must_be("a known mode"))?;
    let tokens = elements(tokens)?.into_iter().map(|raw| token(Map(raw)));
    let tokens = tokens.collect::<Result<_, _>>()?;
    Ok(Success::Tokens(Tokens { mode: received, tokens }))
}

fn token(received: Map<'_>) -> Result<Token, String> {
    let [name, role, prefixes, ends_at] = received.pick(["name", "role", "prefixes", "ends_at"])?;
    let prefix = |raw: &[u8]| {
        let token = Reader::new(raw).token().map_err(|error| error.to_string())?;
        let prefix = token.bytes().ok_or_else(|| "`prefixes` must have bytes".to_owned())?;
        Ok::<_, String>(Bytes::copy_from_slice(prefix))
    };
    let prefixes = match prefixes.raw {
        None => Vec::new(),
        Some(_) => elements(prefixes)?.into_iter().map(prefix).collect::<Result<_, _>>()?,
    };
    let role = Role::parse(&text(role)?).ok_or_else(|| role.must_be("a known role"))?;
    let grant = Grant { role, prefixes };
    Ok(Token { name: text(name)?, grant, ends_at: uint_or(ends_at, 0)? })
}
