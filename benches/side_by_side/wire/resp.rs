//! Redis' protocol, for Redis and Valkey. `WAITAOF` blocks its connection, so one request is in
//! flight on each.

use std::io;
use std::io::Write as _;

use tokio::io::AsyncBufReadExt as _;

use super::{Ask, Line, Speaks, refused, value};

/// `SET`, answered when this server has synced it (`appendfsync always`).
pub(crate) type Redis = Resp<false>;
/// `SET` and `WAITAOF`: a write is complete once another server has synced it, too.
pub(crate) type Valkey = Resp<true>;

pub(crate) struct Resp<const REPLICATED: bool> {
    value: Vec<u8>,
    /// The value is set, and the request is waiting for replication.
    is_set: bool,
}

impl<const REPLICATED: bool> Default for Resp<REPLICATED> {
    fn default() -> Self {
        Self { value: value(), is_set: false }
    }
}

/// Waits up to 10 ms for a local and a remote sync. Longer waits are woken late, so the command is
/// repeated instead.
const WAIT: &[u8] = b"*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n1\r\n$2\r\n10\r\n";

async fn reply(line: &mut Line) -> io::Result<String> {
    let mut said = String::new();
    line.input.read_line(&mut said).await?;
    Ok(said.trim_end().to_owned())
}

async fn count(line: &mut Line) -> io::Result<u64> {
    let said = reply(line).await?;
    said.strip_prefix(':').and_then(|count| count.parse().ok()).ok_or_else(|| refused(said))
}

impl<const REPLICATED: bool> Speaks for Resp<REPLICATED> {
    fn ask(&mut self, line: &mut Line, _: Ask, _: usize, key: u64) {
        let length = self.value.len();
        write!(line.out, "*3\r\n$3\r\nSET\r\n$8\r\n{key:08}\r\n${length}\r\n").expect("memory");
        line.out.extend(&self.value);
        line.out.extend(b"\r\n");
        if REPLICATED {
            line.out.extend(WAIT);
        }
        self.is_set = false;
    }

    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>> {
        if !self.is_set {
            let said = reply(line).await?;
            if said != "+OK" {
                return Err(refused(said));
            }
            self.is_set = true;
        }
        if !REPLICATED {
            return Ok(Some(0));
        }
        let said = reply(line).await?;
        if said != "*2" {
            return Err(refused(said));
        }
        let here = count(line).await?;
        let elsewhere = count(line).await?;
        if here > 0 && elsewhere > 0 {
            return Ok(Some(0));
        }
        line.out.extend(WAIT);
        Ok(None)
    }
}
