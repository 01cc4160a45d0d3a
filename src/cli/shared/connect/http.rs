//! Asks the cluster for JSON over HTTP.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use quorate_client::http::because;
use quorate_client::http::refusal::{Refusal, leaves_doubt};
use quorate_net::retry::Rounds;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::Method;
use ureq::{Agent, RequestBuilder};

use super::cluster_filter::ClusterFilter;
use super::{Attempt, first_answer, http_agent, shows_token, url};
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit};

/// The nodes of the cluster.
pub(crate) struct HttpNodes {
    agent: Agent,
    filter: ClusterFilter,
    /// The addresses to ask, in order.
    addresses: Vec<String>,
    timeout: Duration,
    method: Method,
    /// Whether an attempt of the current change may have been executed.
    is_in_doubt: bool,
    /// Whether a node's 404 answers the current request, and is read as null.
    may_be_missing: bool,
    /// The session in which the current change is executed at most once.
    session: Option<u64>,
}

impl HttpNodes {
    pub(crate) fn new(common: &Common) -> Result<Self, Failed> {
        let timeout = Duration::from_millis(common.timeout_ms);
        let filter = ClusterFilter::new(common)?;
        Ok(Self {
            agent: http_agent(),
            addresses: filter.endpoints.clone(),
            filter,
            timeout,
            method: Method::GET,
            is_in_doubt: false,
            may_be_missing: false,
            session: None,
        })
    }

    /// Asks these addresses after the endpoints, for a request that only the leader takes.
    pub(crate) fn or_at(mut self, further: impl Iterator<Item = String>) -> Self {
        self.addresses.extend(further.filter(|it| !self.filter.endpoints.contains(it)));
        self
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

    /// Like [`retry`](Self::retry), for something that may not exist.
    pub(crate) fn find<T: DeserializeOwned>(&mut self, query: &str) -> Result<Option<T>, Failed> {
        self.may_be_missing = true;
        let answer = self.retry(query);
        self.may_be_missing = false;
        answer
    }

    /// Like [`retry`](Self::retry), for a change that does no harm if it is made twice.
    pub(crate) fn change(&mut self, method: Method, query: &str) -> Result<Value, Failed> {
        self.change_or_advise(method, query, || "it is safe to repeat".to_owned())
    }

    /// Sends a DELETE that is executed at most once, and may take `further` time. `advice` says what to
    /// do if its outcome is unknown.
    pub(crate) fn delete_once<T: DeserializeOwned>(
        &mut self,
        query: &str,
        further: Duration,
        advice: impl FnOnce() -> String,
    ) -> Result<T, Failed> {
        self.method = Method::POST;
        let opened: Value = self.retry("/v1/session")?;
        self.session = opened["session"].as_u64();
        self.timeout += further;
        let answer = self.change_or_advise(Method::DELETE, query, advice);
        self.timeout -= further;
        // After a failure the nodes may be silent, and the session expires anyway.
        if let (Some(session), Ok(_)) = (self.session.take(), &answer) {
            self.method = Method::DELETE;
            drop(self.try_each::<Value>(&format!("/v1/session/{session}")));
            self.method = Method::GET;
        }
        answer
    }

    fn change_or_advise<T: DeserializeOwned>(
        &mut self,
        method: Method,
        query: &str,
        advice: impl FnOnce() -> String,
    ) -> Result<T, Failed> {
        self.method = method;
        self.is_in_doubt = false;
        let answer = self.retry(query);
        self.method = Method::GET;
        answer.map_err(|failed| match self.is_in_doubt {
            true => Failed::unknown_change(&failed.message, &advice()),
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
        let asked = first_answer(&self.addresses.clone(), timeout, |address| {
            Ok(self.ask_at(address, query)?.and_then(parse))
        });
        asked?.map_err(|reasons| {
            let outcome = match self.method {
                Method::GET => "Nothing more was read",
                _ => "Nothing was done",
            };
            Failed::unanswered(format!("no node answers: {reasons}. {outcome}"))
        })
    }

    /// Returns the body of one node's answer.
    fn ask_at(&mut self, address: &str, query: &str) -> Attempt<Vec<u8>> {
        if let Err(reason) = self.filter.ask_and_admit(address)? {
            return Ok(Err(reason));
        }
        let url = url(address, query);
        let answer = match self.method {
            Method::PUT => self.prepared(self.agent.put(&url)).send_empty(),
            Method::POST => self.prepared(self.agent.post(&url)).send_empty(),
            Method::DELETE => self.prepared(self.agent.delete(&url)).call(),
            _ => self.prepared(self.agent.get(&url)).call(),
        };
        let answer = answer.and_then(|answer| match answer.status() {
            status if status.is_success() => Ok(answer),
            status => Err(ureq::Error::StatusCode(status.as_u16())),
        });
        let refusal = answer.as_ref().err().and_then(Refusal::of);
        if self.may_be_missing && refusal.is_some_and(|refusal| refusal.status == 404) {
            return Ok(Ok(b"null".to_vec()));
        }
        self.is_in_doubt |= answer.as_ref().err().is_none_or(leaves_doubt);
        Ok(answer.and_then(|mut it| it.body_mut().with_config().limit(1 << 30).read_to_vec()))
    }

    fn prepared<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let mut request = shows_token(request);
        if let Some(session) = self.session {
            request = request.header("idempotency-key", format!("{session}/1"));
        }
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
