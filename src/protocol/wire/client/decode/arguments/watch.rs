//! The arguments of `watch`.

use bytes::Bytes;

use super::{Arguments, Raw, echo, given, mistyped, uint};
use crate::wire::client::decode::{bad, scan};
use crate::wire::client::{Begin, EventKind, Failure, Op, Watch, WatchOp, Watched};
use crate::wire::scan::{Reader, Token};

impl<'a> Arguments<'a, '_> {
    pub(super) fn watch(&mut self) -> Result<Op, Failure> {
        let [key, start, end, prefix, from, filters, previous, omit, progress, shared] = self
            .pick([
                "key",
                "start",
                "end",
                "prefix",
                "from_revision",
                "filters",
                "return_previous",
                "omit_long_previous",
                "progress_ms",
                "shared_progress",
            ])?;
        let watch = Watch {
            keys: self.watched(key, start, end, prefix)?,
            from_revision: uint(self.op, "from_revision", from)?,
            filters: self.filters(filters)?,
            return_previous: self.flag("return_previous", previous)?,
            progress_ms: uint(self.op, "progress_ms", progress)?,
        };
        let omit_long_previous = self.flag("omit_long_previous", omit)?;
        let shared_progress = self.flag("shared_progress", shared)?;
        Ok(Op::Watch(WatchOp::Begin(Begin { watch, omit_long_previous, shared_progress })))
    }

    /// Decodes the keys to watch: either a key, a range or a prefix.
    fn watched(
        &self,
        key: Raw<'a>,
        start: Raw<'a>,
        end: Raw<'a>,
        prefix: Raw<'a>,
    ) -> Result<Watched, Failure> {
        let there = |raw| given(raw).is_some();
        match (there(key), there(start) || there(end), there(prefix)) {
            (true, false, false) => Ok(Watched::Key(self.key(key)?)),
            (false, false, true) => Ok(Watched::Prefix(self.edge("prefix", prefix)?)),
            (false, true, false) => {
                let start = self.edge("start", start)?;
                let end = self.edge("end", end)?;
                if !end.is_empty() && end <= start {
                    return Err(bad("watch: `end` is not after `start`".to_owned()));
                }
                Ok(Watched::Range { start, end })
            }
            (_, _, _) => {
                let text = "watch: give one of `key`, `start` (with `end`) and `prefix`";
                Err(bad(text.to_owned()))
            }
        }
    }

    /// Decodes a prefix or a range bound. An absent argument gives empty bytes.
    fn edge(&self, name: &str, raw: Raw<'a>) -> Result<Bytes, Failure> {
        if given(raw).is_none() {
            return Ok(Bytes::new());
        }
        self.bounded(name, self.bytes(name, raw)?, self.limits.key_bytes)
    }

    fn filters(&self, raw: Raw<'a>) -> Result<Vec<EventKind>, Failure> {
        let Some(token) = given(raw) else { return Ok(Vec::new()) };
        let Token::Array(count) = token else {
            return Err(mistyped(self.op, "filters", "a list", token.kind()));
        };
        let mut reader = Reader::new(raw.unwrap_or_default());
        reader.token().map_err(scan)?;
        let mut kinds = Vec::new();
        for _ in 0..count {
            let name = Reader::new(reader.raw(1).map_err(scan)?).token().map_err(scan)?;
            let kind = name.text().and_then(EventKind::parse).ok_or_else(|| {
                let found = name.bytes().map_or_else(|| name.kind().to_owned(), echo);
                bad(format!("watch: `filters` accepts \"put\" and \"delete\", not {found}"))
            })?;
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
        Ok(kinds)
    }
}
