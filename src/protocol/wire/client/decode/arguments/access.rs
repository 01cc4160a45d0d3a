//! Decodes the arguments of token operations.

use bytes::Bytes;

use super::{Arguments, Raw, echo, given, mistyped, uint};
use crate::wire::client::decode::{bad, scan};
use crate::wire::client::rights::Resource;
use crate::wire::client::{AccessOp, Failure, Grant, Mode, Op, Role, Token, TokenHash};
use crate::wire::scan::{Reader, Token as Piece};

impl<'a> Arguments<'a, '_> {
    pub(super) fn token_create(&mut self) -> Result<Op, Failure> {
        let names = ["name", "hash", "role", "prefixes", "ends_at"];
        let [name, hash, role, prefixes, ends_at] = self.pick(names)?;
        let name = self.token_name(name)?;
        let hash = self.hash(hash)?;
        let role = self.word("role", role, Role::ALL, Role::as_str)?;
        let grant = Grant { role, prefixes: self.prefixes(prefixes)? };
        grant.validate().map_err(|why| bad(format!("{}: {why}", self.op)))?;
        let token = Token { name, grant, ends_at: uint(self.op, "ends_at", ends_at)? };
        Ok(Op::Access(AccessOp::Create { token, hash }))
    }

    pub(super) fn token_revoke(&mut self) -> Result<Op, Failure> {
        let [name] = self.pick(["name"])?;
        Ok(Op::Access(AccessOp::Revoke(self.token_name(name)?)))
    }

    pub(super) fn token_grant(&mut self) -> Result<Op, Failure> {
        let [name, role, prefixes] = self.pick(["name", "role", "prefixes"])?;
        let name = self.token_name(name)?;
        let role = given(role).map(|_| self.word("role", role, Role::ALL, Role::as_str));
        let role = role.transpose()?;
        Ok(Op::Access(AccessOp::Grant { name, role, prefixes: self.prefixes(prefixes)? }))
    }

    pub(super) fn token_rotate(&mut self) -> Result<Op, Failure> {
        let [name, hash, old_ends_at, ends_at] =
            self.pick(["name", "hash", "old_ends_at", "ends_at"])?;
        Ok(Op::Access(AccessOp::Rotate {
            name: self.token_name(name)?,
            hash: self.hash(hash)?,
            old_ends_at: uint(self.op, "old_ends_at", old_ends_at)?,
            ends_at: uint(self.op, "ends_at", ends_at)?,
        }))
    }

    pub(super) fn access(&mut self) -> Result<Op, Failure> {
        let [mode] = self.pick(["mode"])?;
        Ok(Op::Access(AccessOp::Set(self.word("mode", mode, Mode::ALL, Mode::as_str)?)))
    }

    /// Decodes a token's name. It appears in logs and tables, so it must be one short, printable
    /// word.
    fn token_name(&self, raw: Raw<'a>) -> Result<String, Failure> {
        let name = self.text("name", raw)?.unwrap_or_default();
        if !Token::is_name(&name) {
            let most = Token::NAME_BYTES;
            return Err(bad(format!(
                "{}: `name` must have 1 to {most} bytes and no spaces, but is \"{}\"",
                self.op,
                echo(name.as_bytes()).escape_debug()
            )));
        }
        Ok(name)
    }

    fn hash(&self, raw: Raw<'a>) -> Result<TokenHash, Failure> {
        let bytes = self.bytes("hash", raw)?;
        let wrong = |_| {
            let text = format!(
                "{}: `hash` is {} bytes, and must be the 32 bytes of the token's SHA-256",
                self.op,
                bytes.len()
            );
            bad(text)
        };
        TokenHash::try_from(&bytes[..]).map_err(wrong)
    }

    fn prefixes(&self, raw: Raw<'a>) -> Result<Vec<Bytes>, Failure> {
        let (Some(token), Some(raw)) = (given(raw), raw) else { return Ok(Vec::new()) };
        let Piece::Array(count) = token else {
            return Err(mistyped(self.op, "prefixes", "an array of bytes", token.kind()));
        };
        if count > Token::PREFIXES {
            let most = Token::PREFIXES;
            return Err(bad(format!("{}: {count} `prefixes`, the limit is {most}", self.op)));
        }
        let mut reader = Reader::new(raw);
        reader.token().map_err(scan)?;
        (0..count).map(|_| self.prefix(reader.token().map_err(scan)?)).collect()
    }

    fn prefix(&self, token: Piece<'a>) -> Result<Bytes, Failure> {
        let wrong = || mistyped(self.op, "prefixes", "an array of bytes", token.kind());
        let prefix = token.bytes().ok_or_else(wrong)?;
        if prefix.is_empty() {
            // An unset variable in a script must not grant access to all keys.
            let text = "a prefix is empty: leave `prefixes` out for all keys";
            return Err(bad(format!("{}: {text}", self.op)));
        }
        // Copy the prefix, because it outlives the message.
        let prefix = Bytes::copy_from_slice(prefix);
        if Resource::parse(&prefix).is_some() {
            return Ok(prefix);
        }
        self.bounded("a prefix", prefix, Token::PREFIX_BYTES as u64)
    }
}
