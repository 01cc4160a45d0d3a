//! Asks the first node that answers.

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_actors::monitoring::client_stats::Order;
use quorate_client::http::because;
use quorate_client::http::refusal::{Refusal, leaves_doubt, plain};
use quorate_server::ui::ClusterTop;
use ureq::{Agent, RequestBuilder};

use crate::cli::args::Common;
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::connect::{Attempt, first_answer, http_agent, shows_token, url};
use crate::cli::shared::output::{Failed, exit};

/// The program name under which this command appears in the list of clients.
const PROGRAM: &str = concat!("quorate-top/", env!("CARGO_PKG_VERSION"));

/// The cluster's nodes. The one that answered last is asked first.
pub(super) struct ReportSource {
    agent: Agent,
    filter: ClusterFilter,
    timeout: Duration,
    /// The part of the query that selects clients, if only some are wanted.
    find: String,
}

impl ReportSource {
    pub(super) fn new(common: &Common, find: Option<&str>) -> Result<Self, Failed> {
        let timeout = Duration::from_millis(common.timeout_ms);
        let find =
            find.map(|text| format!("&find={}", utf8_percent_encode(text, NON_ALPHANUMERIC)));
        let find = find.unwrap_or_default();
        Ok(Self { agent: http_agent(), filter: ClusterFilter::new(common)?, timeout, find })
    }

    pub(super) fn report(&mut self, order: Order) -> Result<ClusterTop, Failed> {
        self.try_each(|source, address| {
            let url = url(address, &format!("/v1/top?sort={}{}", order.name(), source.find));
            let answer = source.prepared(source.agent.get(url)).call();
            let body = match answer.and_then(|mut answer| answer.body_mut().read_to_vec()) {
                Ok(body) => body,
                Err(error) => return Ok(Err(error)),
            };
            let top = match serde_json::from_slice::<ClusterTop>(&body) {
                Ok(top) => top,
                Err(error) => return Ok(Err(because(error.to_string()))),
            };
            // A node without a store knows only itself. Others are spared the request for their
            // status, which would show in the next report.
            if top.nodes.len() == 1 && source.filter.endpoints.len() > 1 {
                return Ok(source.filter.ask_and_admit(address)?.map(|()| top));
            }
            Ok(source.filter.admit_by_http(address, &top.cluster)?.map(|()| top).map_err(because))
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
                Some(404) => (exit::NO, "not_found"),
                _ if leaves_doubt(&error) => (exit::UNKNOWN, "unknown_outcome"),
                _ => return Ok(Err(error)),
            };
            Err(Failed::new(exit, code, plain(&error)))
        })
    }

    fn try_each<T>(
        &mut self,
        attempt: impl Fn(&mut Self, &str) -> Attempt<T>,
    ) -> Result<T, Failed> {
        let endpoints = self.filter.endpoints.clone();
        let asked = first_answer(&endpoints, self.timeout, |address| {
            let place = endpoints.iter().position(|it| it == address).unwrap_or_default();
            Ok(attempt(self, address)?.map(|answer| (place, answer)))
        });
        let (place, answer) =
            asked?.map_err(|reasons| Failed::unanswered(format!("no node answers: {reasons}")))?;
        self.filter.endpoints.rotate_left(place);
        Ok(answer)
    }

    fn prepared<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let request = shows_token(request).header("user-agent", PROGRAM);
        request.config().timeout_global(Some(self.timeout)).build()
    }
}
