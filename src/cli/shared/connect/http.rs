//! Asks the cluster for JSON over HTTP.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use quorate_net::retry::Rounds;
use quorate_tools::http::refusal::{leaves_doubt, plain};
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{Method, Uri};
use ureq::{Agent, RequestBuilder};

use super::cluster_filter::ClusterFilter;
use super::in_turn::{Attempt, ask_in_turn, because};
use super::{endpoint_in, http_agent, shows_token};
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::tls_and_token;

/// The most requests in a chain of redirects, which grows while leaders change.
const MOST_HOPS: usize = 5;

/// The nodes of the cluster.
pub(crate) struct HttpNodes {
    agent: Agent,
    filter: ClusterFilter,
    timeout: Duration,
    method: Method,
    /// Whether an attempt of the current change may have been executed.
    is_in_doubt: bool,
}

impl HttpNodes {
    pub(crate) fn new(common: &Common) -> Result<Self, Failed> {
        let timeout = Duration::from_millis(common.timeout_ms);
        Ok(Self {
            agent: http_agent(),
            filter: ClusterFilter::new(common)?,
            timeout,
            method: Method::GET,
            is_in_doubt: false,
        })
    }

    /// Asks until a node answers or the time is up.
    pub(crate) fn retry<T: DeserializeOwned>(&mut self, query: &str) -> Result<T, Failed> {
        let mut rounds = Rounds::within(self.timeout);
        loop {
            match self.try_each(query) {
                Err(failed) if failed.exit == exit::UNREACHABLE && rounds.wait() => {}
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

    /// Like [`retry`](Self::retry), but only while a node asks for that. This is for a caller that
    /// can do without the answer, or has waited for the nodes already.
    pub(crate) fn retry_refusals<T: DeserializeOwned>(&mut self, query: &str) -> Result<T, Failed> {
        self.ask(query, self.timeout)
    }

    /// Asks each node once. This is for a caller that retries by itself.
    pub(crate) fn try_each<T: DeserializeOwned>(&mut self, query: &str) -> Result<T, Failed> {
        self.ask(query, Duration::ZERO)
    }

    fn ask<T: DeserializeOwned>(&mut self, query: &str, timeout: Duration) -> Result<T, Failed> {
        let parse =
            |body: Vec<u8>| serde_json::from_slice(&body).map_err(|it| because(it.to_string()));
        let asked = ask_in_turn(&self.filter.endpoints.clone(), timeout, |endpoint| {
            let url = format!("{}://{endpoint}{query}", tls_and_token::scheme(endpoint));
            let body = self.follow(url)?;
            Ok(body.and_then(parse))
        });
        asked?.map_err(|misses| {
            let outcome = match self.method {
                Method::GET => "Nothing more was read",
                _ => "Nothing was done",
            };
            misses.unanswered(|reasons| format!("no node answers: {reasons}. {outcome}"))
        })
    }

    /// Follows redirects to the leader, and returns the body. If ureq followed them, it would drop
    /// the token.
    fn follow(&mut self, mut url: String) -> Attempt<Vec<u8>> {
        let first = url.clone();
        let mut is_relayed = false;
        let mut objection = None;
        for hop in 0..MOST_HOPS {
            let uri = url.parse::<Uri>().unwrap_or_default();
            let address = endpoint_in(&uri).unwrap_or_default();
            if let Err(reason) = self.filter.ask_and_admit(&address)? {
                if hop == 0 || is_relayed {
                    return Ok(Err(objection.map_or(reason, because)));
                }
                // The leader cannot be used from here, so ask the first node to relay the request.
                objection = Some(format!("the leader at {address}: {}", plain(&reason)));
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

/// Decodes a field `NAME_base64`.
pub(crate) fn decode(text: &str) -> Result<Vec<u8>, Failed> {
    let decoded = STANDARD.decode(text);
    decoded.map_err(|error| Failed::new(exit::INTERNAL, "internal", error.to_string()))
}

/// Encodes bytes for a query.
pub(crate) fn percent(bytes: &[u8]) -> String {
    percent_encode(bytes, NON_ALPHANUMERIC).to_string()
}
