//! An archiver's requests to one node.

use std::io::Read;
use std::time::Duration;

use quorate_backup::archive::follow::{Nodes, Report};
use quorate_client::Consistency;
use quorate_client::download::Request;
use quorate_client::http::refusal::plain;
use quorate_core::log_feed::{Excerpt, StateStamp};
use quorate_protocol::types::{Index, StoreId};
use ureq::{Agent, RequestBuilder};

use crate::cli::shared::connect::http::percent;
use crate::cli::shared::connect::{shows_token, url};
use crate::cli::shared::tls_and_token;

/// An entry may be far larger than a node's usual answer.
const ANSWER_BYTES: u64 = 1 << 30;
/// The time limit of a request to `/v1/archives`.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// Asks nodes with this process's certificates and token.
pub(super) struct OverHttp(pub(super) Agent);

impl Nodes for OverHttp {
    fn log(
        &self,
        address: &str,
        after: (StoreId, Index),
        patience: Duration,
    ) -> Result<(Excerpt, StateStamp), String> {
        log(&self.0, address, after, patience).map_err(|error| plain(&error))
    }

    fn base(
        &self,
        address: &str,
        store: StoreId,
        patience: Duration,
    ) -> Result<Box<dyn Read>, String> {
        let request = Request {
            security: tls_and_token::security(),
            token: tls_and_token::token_for(address),
            patience,
            consistency: Consistency::Linearizable,
        };
        let sent = request.send_query(address, &format!("?base_of={}", store.0));
        Ok(Box::new(sent.map_err(|error| plain(&error))?))
    }

    fn report(&self, address: &str, report: &Report<'_>) -> Option<Vec<String>> {
        let answer = prepared(self.0.put(url(address, &path_of(report)))).send_empty();
        let body = answer.and_then(|mut answer| answer.body_mut().read_to_vec());
        let body = body.inspect_err(|error| log::debug!("{address}: {}", plain(error))).ok()?;
        serde_json::from_slice(&body).ok()
    }
}

fn path_of(report: &Report<'_>) -> String {
    let mut path = format!(
        "/v1/archives?store={}&id={}&name={}&index={}&revision={}&patience_ms={}",
        report.store.0,
        report.id,
        percent(report.name.as_bytes()),
        report.index.0,
        report.revision,
        report.time_limit.as_millis(),
    );
    if let Some(lag_ms) = report.lag_ms {
        path += &format!("&lag_ms={lag_ms}");
    }
    if let Some(trouble) = &report.trouble {
        path += &format!("&trouble={}", percent(trouble.as_bytes()));
    }
    path
}

pub(super) fn prepared<B>(request: RequestBuilder<B>) -> RequestBuilder<B> {
    shows_token(request).config().max_redirects(0).timeout_global(Some(ANSWER_TIME)).build()
}

/// The next entries after an index, and the node's present state.
fn log(
    agent: &Agent,
    address: &str,
    (store, after): (StoreId, Index),
    patience: Duration,
) -> Result<(Excerpt, StateStamp), ureq::Error> {
    let url = url(address, &format!("/v1/log?store={}&after={}", store.0, after.0));
    let request =
        shows_token(agent.get(url)).config().max_redirects(0).timeout_global(Some(patience));
    let bytes =
        request.build().call()?.body_mut().with_config().limit(ANSWER_BYTES).read_to_vec()?;
    let wrong = |what: String| ureq::Error::Other(format!("its answer is damaged: {what}").into());
    let excerpt = Excerpt::decode(&bytes.into()).map_err(|error| wrong(error.to_string()))?;
    let mark = excerpt.head.marks.first().copied();
    Ok((excerpt, mark.ok_or_else(|| wrong("it names no state".to_owned()))?))
}

/// The node's store, and its present state.
pub(super) fn mark(
    agent: &Agent,
    address: &str,
    patience: Duration,
) -> Result<(StoreId, StateStamp), ureq::Error> {
    let (excerpt, mark) = log(agent, address, (StoreId::UNKNOWN, Index(0)), patience)?;
    Ok((excerpt.head.store, mark))
}
