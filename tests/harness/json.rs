//! A blocking client of etcd's JSON API and a node's other paths. It follows no redirect.

use std::io::BufReader;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Deserializer, Value};
use ureq::http::{Request, Response};
use ureq::{Agent, Body};

use crate::wait::{TIMEOUT, wait_until};

/// Encodes a key or a value.
pub fn b64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// An HTTP client that treats no status as an error and follows at most `redirects` redirects.
#[must_use]
pub fn agent(redirects: u32) -> Agent {
    // With a global timeout, ureq would start a thread for each request to resolve its address.
    let config = Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(redirects)
        .max_redirects_will_error(false)
        .proxy(None)
        // Each connection zeroes its buffers, which is slow without optimization.
        .input_buffer_size(16 << 10)
        .output_buffer_size(17 << 10)
        .timeout_connect(Some(TIMEOUT))
        .timeout_send_body(Some(TIMEOUT))
        .timeout_recv_response(Some(TIMEOUT))
        .timeout_recv_body(Some(TIMEOUT));
    config.build().into()
}

/// A node's address, and the headers to send to it.
#[derive(Clone, Debug)]
pub struct Gateway {
    address: String,
    headers: Vec<(String, String)>,
}

impl Gateway {
    /// A client of the node at this address.
    pub fn at(address: &str) -> Self {
        Self { address: address.to_owned(), headers: Vec::new() }
    }

    /// A client that also sends this header.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut gateway = self.clone();
        gateway.headers.push((name.to_owned(), value.to_owned()));
        gateway
    }

    /// Makes the call at a path below `/v3`. Returns the status and the body.
    pub fn post(&self, path: &str, request: &Value) -> (u16, Value) {
        self.send("POST", &format!("/v3{path}"), &request.to_string()).expect("an answer")
    }

    /// Makes a call that must succeed.
    #[track_caller]
    pub fn ok(&self, path: &str, request: &Value) -> Value {
        let (status, response) = self.post(path, request);
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    /// Returns the status and the body of a `GET`.
    pub fn get(&self, path: &str) -> (u16, Value) {
        self.send("GET", path, "").expect("an answer")
    }

    /// Waits until `/health` answers 200.
    pub fn wait_until_healthy(&self) {
        wait_until("a healthy node", || matches!(self.send("GET", "/health", ""), Ok((200, _))));
    }

    /// Sends any request on a new connection. A body that is not JSON is returned as a string.
    ///
    /// # Errors
    /// If no answer arrives.
    pub fn send(&self, method: &str, path: &str, body: &str) -> Result<(u16, Value), ureq::Error> {
        let mut response = self.start(method, path, body)?;
        let text = response.body_mut().with_config().read_to_string()?;
        // Unlike the generic `from_str`, this code is compiled in serde_json, which is optimized.
        let body = text.parse().unwrap_or(Value::String(text));
        Ok((response.status().as_u16(), body))
    }

    /// Makes the call at a path below `/v3`. Returns the messages of its response as they arrive.
    pub fn stream(&self, path: &str, request: &Value) -> Box<dyn Iterator<Item = Value> + Send> {
        let response = self.start("POST", &format!("/v3{path}"), &request.to_string());
        let body = response.expect("an answer").into_body().into_reader();
        Box::new(Deserializer::from_reader(BufReader::new(body)).into_iter().map_while(Result::ok))
    }

    fn start(&self, method: &str, path: &str, body: &str) -> Result<Response<Body>, ureq::Error> {
        let agent = agent(0);
        let mut request =
            Request::builder().method(method).uri(format!("http://{}{path}", self.address));
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        match body {
            "" => agent.run(request.body(())?),
            body => agent.run(request.body(body)?),
        }
    }
}
