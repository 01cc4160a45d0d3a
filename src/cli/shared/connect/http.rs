//! Asks the cluster for JSON over HTTP.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_tools::http::refusal::{Refusal, leaves_doubt, plain};
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{Method, Uri};
use ureq::{Agent, RequestBuilder};

use super::cluster_filter::ClusterFilter;
use super::{http_agent, shows_token};
use crate::cli::args::Common;
use crate::cli::shared::connect::refused;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::tls_and_token;

/// The most requests in a chain of redirects, which grows while leaders change.
const MOST_HOPS: usize = 5;

/// The nodes of the cluster.
pub(crate) struct Nodes {
    agent: Agent,
    filter: ClusterFilter,
    timeout: Duration,
    method: Method,
    /// Whether an attempt of the current change may have been executed.
    is_in_doubt: bool,
    /// Whether some node did not know a path, and so runs an older version.
    pub(crate) has_met_older: bool,
}

impl Nodes {
    pub(crate) fn new(common: &Common) -> Result<Self, Failed> {
        let timeout = Duration::from_millis(common.timeout_ms);
        Ok(Self {
            agent: http_agent(),
            filter: ClusterFilter::new(common)?,
            timeout,
            method: Method::GET,
            is_in_doubt: false,
            has_met_older: false,
        })
    }

    /// Asks until a node answers or the time is up.
    pub(crate) fn retry<T: DeserializeOwned>(&mut self, query: &str) -> Result<T, Failed> {
        let started = Instant::now();
        loop {
            match self.try_each(query) {
                Err(it) if it.exit == exit::UNREACHABLE && started.elapsed() < self.timeout => {
                    std::thread::sleep(Duration::from_millis(50));
                }
                page => return page,
            }
        }
    }

    /// Like [`retry`](Self::retry), for a change that does no harm if it is made twice.
    pub(crate) fn change(&mut self, method: Method, query: &str) -> Result<Value, Failed> {
        self.method = method;
        self.is_in_doubt = false;
        let answer = self.retry(query);
        self.method = Method::GET;
        answer.map_err(|failed| match self.is_in_doubt {
            true => Failed::unknown_change(&failed.message, "it is safe to repeat"),
            false => failed,
        })
    }

    /// Asks each node once.
    pub(crate) fn try_each<T: DeserializeOwned>(&mut self, query: &str) -> Result<T, Failed> {
        let mut last = String::new();
        let mut refusal = None;
        let mut is_too_old = true;
        for endpoint in self.filter.endpoints.clone() {
            let url = format!("{}://{endpoint}{query}", tls_and_token::scheme(&endpoint));
            last = match self.follow(url)?.map(|body| serde_json::from_slice(&body)) {
                Ok(Ok(page)) => return Ok(page),
                Ok(Err(error)) => {
                    is_too_old = false;
                    format!("{endpoint}: {error}")
                }
                Err(error) => {
                    // A node that refuses does not name its cluster and may belong to another, so
                    // ask the rest.
                    refusal = refusal.or_else(|| refused(&error)).or_else(|| wrong_request(&error));
                    let lacks_path = Refusal::of(&error).is_some_and(|it| it.status == 404);
                    is_too_old &= lacks_path;
                    self.has_met_older |= lacks_path;
                    format!("{endpoint}: {}", plain(&error))
                }
            };
        }
        if is_too_old && !query.starts_with("/v1/kv") {
            let text = "the nodes run an older version, which cannot answer this: upgrade them";
            return Err(Failed::new(exit::USAGE, "unsupported", text));
        }
        let outcome = match self.method {
            Method::GET => "Nothing more was read",
            _ => "Nothing was done",
        };
        let text = format!("no node answers: {last}. {outcome}");
        Err(refusal.unwrap_or_else(|| Failed::new(exit::UNREACHABLE, "unreachable", text)))
    }

    /// Follows redirects to the leader, and returns the body. If ureq followed them, it would drop
    /// the token. The outer error ends the command.
    fn follow(&mut self, mut url: String) -> Result<Result<Vec<u8>, ureq::Error>, Failed> {
        let first = url.clone();
        let mut is_relayed = false;
        let mut objection = None;
        for hop in 0..MOST_HOPS {
            let uri = url.parse::<Uri>().unwrap_or_default();
            let address = uri.authority().map_or("", |authority| authority.as_str());
            if let Err(reason) = self.filter.ask_and_admit(address)? {
                if hop == 0 || is_relayed {
                    return Ok(Err(ureq::Error::Other(objection.unwrap_or(reason).into())));
                }
                // The leader cannot be used from here, so ask the first node to relay the request.
                objection = Some(format!("the leader at {address}: {reason}"));
                is_relayed = true;
                url.clone_from(&first);
                continue;
            }
            let answer = match self.method {
                Method::PUT => self.prepared(self.agent.put(&url), is_relayed).send_empty(),
                Method::DELETE => self.prepared(self.agent.delete(&url), is_relayed).call(),
                _ => self.prepared(self.agent.get(&url), is_relayed).call(),
            };
            self.is_in_doubt |=
                answer.as_ref().map_or_else(leaves_doubt, |it| !it.status().is_redirection());
            let mut answer = match answer {
                Ok(answer) => answer,
                Err(error) => return Ok(Err(error)),
            };
            let leader = answer.headers().get("location").and_then(|url| url.to_str().ok());
            match leader.filter(|_| answer.status().is_redirection()) {
                Some(leader) => url = leader.to_owned(),
                None => return Ok(answer.body_mut().with_config().limit(1 << 30).read_to_vec()),
            }
        }
        Ok(Err(ureq::Error::TooManyRedirects))
    }

    fn prepared<B>(&self, request: RequestBuilder<B>, is_relayed: bool) -> RequestBuilder<B> {
        let request = shows_token(request);
        let request = if is_relayed { request.header("quorate-relay", "always") } else { request };
        request.config().max_redirects(0).timeout_global(Some(self.timeout)).build()
    }
}

/// Converts HTTP 400 and 501 to a failure. Every other node would give the same answer.
fn wrong_request(error: &ureq::Error) -> Option<Failed> {
    let refusal = Refusal::of(error).filter(|refusal| matches!(refusal.status, 400 | 501))?;
    let code = if refusal.status == 400 { "bad_request" } else { "unsupported" };
    Some(Failed::new(exit::USAGE, code, refusal.to_string()))
}

/// Decodes a field `NAME_base64`.
pub(crate) fn decode(text: &str) -> Result<Vec<u8>, Failed> {
    let decoded = STANDARD.decode(text);
    decoded.map_err(|error| Failed::new(exit::INTERNAL, "internal", error.to_string()))
}

/// Encodes bytes for a query.
pub(crate) fn percent(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("%{byte:02X}")).collect()
}
