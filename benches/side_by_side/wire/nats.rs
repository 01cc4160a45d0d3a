//! NATS' protocol (docs.nats.io, "Client Protocol"), and a bucket as its clients make it: a stream
//! `KV_…` that keeps the newest message of each subject `$KV.….KEY` (NATS' ADR-8). Each publish is
//! acknowledged to an inbox.

use std::io;
use std::io::Write as _;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::AsyncBufReadExt as _;
use tokio::time::{sleep, timeout};

use super::{Ask, Line, Speaks, refused, value};

pub(crate) struct Nats {
    value: Vec<u8>,
    /// Where answers to this connection go.
    inbox: String,
}

impl Default for Nats {
    fn default() -> Self {
        Self { value: value(), inbox: String::new() }
    }
}

impl Nats {
    fn publish(&self, line: &mut Line, subject: &str, place: usize, payload: &[u8]) {
        let inbox = &self.inbox;
        let length = payload.len();
        write!(line.out, "PUB {subject} {inbox}.{place} {length}\r\n").expect("memory");
        line.out.extend(payload);
        line.out.extend(b"\r\n");
    }

    /// Reads the next message. Returns its slot and payload.
    async fn message(line: &mut Line) -> io::Result<(usize, Value)> {
        loop {
            let mut head = String::new();
            line.input.read_line(&mut head).await?;
            let words: Vec<&str> = head.split_whitespace().collect();
            match words.as_slice() {
                ["PING"] => {
                    line.out.extend(b"PONG\r\n");
                    line.flush().await?;
                }
                ["MSG", inbox, _, length] => {
                    let length: usize = length.parse().map_err(|_| refused(&*head))?;
                    let payload = line.bytes(length + 2).await?;
                    let place = inbox.rsplit('.').next().and_then(|place| place.parse().ok());
                    let place = place.ok_or_else(|| refused(&*head))?;
                    return Ok((place, serde_json::from_slice(&payload)?));
                }
                // For example, "no responders".
                _ => return Err(refused(head)),
            }
        }
    }

    /// Creates the bucket once the servers are ready, unless it exists. Returns the zero-based
    /// index of its leader.
    pub(crate) async fn bucket(address: &str) -> io::Result<usize> {
        for _ in 0..100 {
            if let Ok(Ok(leader)) = timeout(Duration::from_secs(2), Self::try_bucket(address)).await
            {
                return Ok(leader);
            }
            sleep(Duration::from_millis(200)).await;
        }
        Err(refused("NATS makes no bucket"))
    }

    async fn try_bucket(address: &str) -> io::Result<usize> {
        let mut line = Line::to(address).await?;
        let mut store = Self::default();
        store.hello(&mut line).await?;
        let stream = json!({
            "name": "KV_b", "subjects": ["$KV.b.>"], "num_replicas": 3, "storage": "file",
            "max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": true,
            "deny_delete": true, "allow_direct": true,
        });
        let stream = stream.to_string();
        store.publish(&mut line, "$JS.API.STREAM.CREATE.KV_b", 0, stream.as_bytes());
        line.flush().await?;
        let (_, said) = Self::message(&mut line).await?;
        let leader = said.pointer("/cluster/leader").and_then(Value::as_str);
        let leader = leader.and_then(|name| name.strip_prefix('n')?.parse().ok());
        leader.ok_or_else(|| refused(said.to_string()))
    }
}

impl Speaks for Nats {
    async fn hello(&mut self, line: &mut Line) -> io::Result<()> {
        self.inbox = format!("_INBOX.{}", line.output.local_addr()?.port());
        let about = json!({ "verbose": false, "pedantic": false, "lang": "rust", "version": "1" });
        write!(line.out, "CONNECT {about}\r\nSUB {}.* 1\r\nPING\r\n", self.inbox)?;
        line.flush().await?;
        let mut said = String::new();
        while !said.ends_with("PONG\r\n") {
            if line.input.read_line(&mut said).await? == 0 {
                return Err(refused(said));
            }
        }
        Ok(())
    }

    fn ask(&mut self, line: &mut Line, _: Ask, place: usize, key: u64) {
        self.publish(line, &format!("$KV.b.{key:08}"), place, &self.value);
    }

    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>> {
        let (place, said) = Self::message(line).await?;
        if said.get("seq").is_some() { Ok(Some(place)) } else { Err(refused(said.to_string())) }
    }
}
