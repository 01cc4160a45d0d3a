//! etcd's API as JSON over HTTP/1.1, with one request in flight on each connection.

use std::io;
use std::io::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use tokio::io::AsyncBufReadExt as _;

use super::{Ask, Line, Speaks, refused, value};

pub(crate) struct Gateway {
    /// The value of every put, in base64.
    value: String,
}

impl Default for Gateway {
    fn default() -> Self {
        Self { value: BASE64_STANDARD.encode(value()) }
    }
}

impl Gateway {
    /// The position of the address of the node that leads.
    pub(crate) async fn leader(addresses: &[String]) -> io::Result<usize> {
        for (position, address) in addresses.iter().enumerate() {
            let mut line = Line::to(address).await?;
            post(&mut line, "maintenance/status", "{}");
            line.flush().await?;
            let status: Value = serde_json::from_slice(&response(&mut line).await?)?;
            if status["leader"] == status["header"]["member_id"] {
                return Ok(position);
            }
        }
        Err(refused("no node leads"))
    }
}

impl Speaks for Gateway {
    fn ask(&mut self, line: &mut Line, what: Ask, _: usize, key: u64) {
        let key = BASE64_STANDARD.encode(format!("{key:08}"));
        if what == Ask::Get {
            post(line, "kv/range", &format!(r#"{{"key":"{key}"}}"#));
        } else {
            post(line, "kv/put", &format!(r#"{{"key":"{key}","value":"{}"}}"#, self.value));
        }
    }

    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>> {
        response(line).await.map(|_| Some(0))
    }
}

fn post(line: &mut Line, call: &str, body: &str) {
    let length = body.len();
    let headers = "Host: localhost\r\nContent-Type: application/json";
    write!(line.out, "POST /v3/{call} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\n\r\n")
        .expect("writes into memory cannot fail");
    line.out.extend_from_slice(body.as_bytes());
}

/// Reads a successful response, and returns its body.
async fn response(line: &mut Line) -> io::Result<Vec<u8>> {
    const LENGTH: &str = "content-length:";
    let mut text = String::new();
    line.input.read_line(&mut text).await?;
    if !text.starts_with("HTTP/1.1 200") {
        return Err(refused(format!("the response starts with {text:?}")));
    }
    let mut length = None;
    while text.len() > "\r\n".len() {
        text.clear();
        line.input.read_line(&mut text).await?;
        if let Some((name, number)) = text.split_at_checked(LENGTH.len())
            && name.eq_ignore_ascii_case(LENGTH)
        {
            length = number.trim().parse().ok();
        }
    }
    line.bytes(length.ok_or_else(|| refused("the response has no length"))?).await
}
