//! Asks the first node that answers.

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_actors::monitoring::client_stats::Order;
use quorate_server::ui::ClusterTop;
use quorate_tools::http::refusal::{Refusal, leaves_doubt, plain};
use ureq::{Agent, Error, RequestBuilder};

use crate::cli::args::Common;
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::connect::{http_agent, refused, shows_token};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::tls_and_token;

/// The program name under which this command appears in the list of clients.
const PROGRAM: &str = concat!("quorate-top/", env!("CARGO_PKG_VERSION"));

/// The cluster's nodes. The one that answered last is asked first.
pub(super) struct Source {
    agent: Agent,
    filter: ClusterFilter,
    timeout: Duration,
}

/// A node's answer, or why the next node should be asked.
type Attempt<T> = Result<T, String>;

impl Source {
    pub(super) fn new(common: &Common) -> Result<Self, Failed> {
        let timeout = Duration::from_millis(common.timeout_ms);
        Ok(Self { agent: http_agent(), filter: ClusterFilter::new(common)?, timeout })
    }

    pub(super) fn report(&mut self, order: Order) -> Result<ClusterTop, Failed> {
        self.try_each(|source, address| {
            let url = url(address, &format!("/v1/top?sort={}", order.name()));
            let answer = source.prepared(source.agent.get(url)).call();
            let body = match answer.and_then(|mut answer| answer.body_mut().read_to_vec()) {
                Ok(body) => body,
                Err(error) => return pass_over(&error),
            };
            match serde_json::from_slice::<ClusterTop>(&body) {
                Ok(top) => Ok(source.filter.admit_by_http(address, &top.cluster)?.map(|()| top)),
                Err(error) => Ok(Err(error.to_string())),
            }
        })
    }

    pub(super) fn close(&mut self, client: &str) -> Result<(), Failed> {
        let client = utf8_percent_encode(client, NON_ALPHANUMERIC);
        self.try_each(|source, address| {
            if let Err(reason) = source.filter.ask_and_admit(address)? {
                return Ok(Err(reason));
            }
            let url = url(address, &format!("/v1/top/close?client={client}"));
            let Err(error) = source.prepared(source.agent.post(url)).send_empty() else {
                return Ok(Ok(()));
            };
            let (exit, code) = match Refusal::of(&error).map(|refusal| refusal.status) {
                Some(400) => (exit::USAGE, "bad_request"),
                Some(404) if !is_older(&error) => (exit::NO, "not_found"),
                Some(501) => (exit::USAGE, "unsupported"),
                _ if leaves_doubt(&error) => (exit::UNKNOWN, "unknown_outcome"),
                _ => return pass_over(&error),
            };
            Err(Failed::new(exit, code, plain(&error)))
        })
    }

    fn try_each<T>(
        &mut self,
        attempt: impl Fn(&mut Self, &str) -> Result<Attempt<T>, Failed>,
    ) -> Result<T, Failed> {
        let mut reasons = Vec::new();
        let mut refusal = None;
        for (place, address) in self.filter.endpoints.clone().iter().enumerate() {
            match attempt(self, address) {
                Ok(Ok(answer)) => {
                    self.filter.endpoints.rotate_left(place);
                    return Ok(answer);
                }
                Ok(Err(reason)) => reasons.push(format!("{address}: {reason}")),
                // The node that refuses may belong to another cluster, so the others are asked too.
                Err(failed) if failed.exit == exit::NOT_PERMITTED => {
                    refusal.get_or_insert(failed);
                }
                Err(failed) => return Err(failed),
            }
        }
        let text = format!("no node answers: {}", reasons.join("; "));
        Err(refusal.unwrap_or_else(|| Failed::new(exit::UNREACHABLE, "unreachable", text)))
    }

    fn prepared<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let request = shows_token(request).header("user-agent", PROGRAM);
        request.config().timeout_global(Some(self.timeout)).build()
    }
}

fn url(address: &str, path: &str) -> String {
    format!("{}://{address}{path}", tls_and_token::scheme(address))
}

fn is_older(error: &Error) -> bool {
    let lacks_path = |it: &Refusal| it.status == 404 && it.to_string().contains("no such path");
    matches!(error, Error::StatusCode(404)) || Refusal::of(error).is_some_and(lacks_path)
}

fn pass_over<T>(error: &Error) -> Result<Attempt<T>, Failed> {
    match refused(error) {
        Some(failed) => Err(failed),
        None if is_older(error) => Ok(Err("it runs an older version, without `top`".to_owned())),
        None => Ok(Err(plain(error))),
    }
}
