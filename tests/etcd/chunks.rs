//! A client of the gateway's streams. It insists on one message in each chunk.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_harness::TIMEOUT;
use quorate_harness::json::b64;
use serde_json::{Value, json};

pub(crate) struct Chunks {
    socket: BufReader<TcpStream>,
    has_head: bool,
}

impl Chunks {
    /// Starts a call whose body is sent piece by piece. Each of `headers` ends with `\r\n`.
    pub(crate) fn open(address: &str, path: &str, headers: &str) -> Self {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        let head = format!("Host: {address}\r\nTransfer-Encoding: chunked\r\n{headers}");
        write!(socket, "POST /v3{path} HTTP/1.1\r\n{head}\r\n").unwrap();
        Self { socket: BufReader::new(socket), has_head: false }
    }

    /// Starts a call with its whole body.
    pub(crate) fn post(address: &str, path: &str, body: &Value) -> Self {
        let mut stream = Self::open(address, path, "");
        stream.send(body);
        stream.send("");
        stream
    }

    /// Waits longer for each message. A node encodes a large response at a low priority, which is
    /// slow on a busy machine.
    pub(crate) fn for_large_responses(self) -> Self {
        self.socket.get_ref().set_read_timeout(Some(Duration::from_secs(180))).unwrap();
        self
    }

    /// Sends a piece of the body. An empty one ends it.
    pub(crate) fn send(&mut self, piece: impl std::fmt::Display) {
        let piece = piece.to_string();
        let chunk = format!("{:x}\r\n{piece}\r\n", piece.len());
        self.socket.get_mut().write_all(chunk.as_bytes()).unwrap();
    }

    /// Creates a watch of `key`, and returns the response.
    pub(crate) fn create(&mut self, key: &str, mut options: Value) -> Value {
        options["key"] = b64(key).into();
        self.send(json!({"create_request": options}));
        self.result()
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.socket.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Waits for the status of a call that has one response.
    pub(crate) fn wait_for_success(&mut self) {
        assert_eq!(self.line(), "HTTP/1.1 200 OK");
    }

    /// The next message, or `None` at the orderly end.
    pub(crate) fn message(&mut self) -> Option<Value> {
        if !std::mem::replace(&mut self.has_head, true) {
            assert_eq!(self.line(), "HTTP/1.1 200 OK");
            while !self.line().is_empty() {}
        }
        let length = usize::from_str_radix(&self.line(), 16).unwrap();
        let mut chunk = vec![0; length + 2];
        self.socket.read_exact(&mut chunk).unwrap();
        let text = String::from_utf8(chunk).unwrap();
        (length > 0).then(|| text.strip_suffix("\n\r\n").unwrap().parse().unwrap())
    }

    #[track_caller]
    pub(crate) fn result(&mut self) -> Value {
        let mut message = self.message().expect("the stream goes on");
        assert!(message["result"].is_object(), "{message}");
        message["result"].take()
    }

    /// The error that ends the stream.
    #[track_caller]
    pub(crate) fn error(&mut self) -> Value {
        let mut message = self.message().expect("an error");
        assert!(message["error"]["http_code"].is_number(), "{message}");
        assert_eq!(self.message(), None);
        message["error"].take()
    }
}
