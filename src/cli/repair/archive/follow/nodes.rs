//! A follower's requests to one node.

use std::time::Duration;

use quorate_core::log_feed::{Excerpt, Mark};
use quorate_protocol::types::{Index, StoreId};
use ureq::Agent;

use crate::cli::shared::access;
use crate::cli::shared::connect::shows_token;

/// An entry may be far larger than a node's usual answer.
const ANSWER_BYTES: u64 = 1 << 30;

pub(super) fn url(address: &str, path: &str) -> String {
    format!("{}://{address}{path}", access::scheme(address))
}

/// The next entries after an index, and the node's present state.
pub(super) fn log(
    agent: &Agent,
    address: &str,
    (store, after): (StoreId, Index),
    patience: Duration,
) -> Result<(Excerpt, Mark), ureq::Error> {
    let url = url(address, &format!("/v1/log?store={}&after={}", store.0, after.0));
    let request =
        shows_token(agent.get(url)).config().max_redirects(0).timeout_global(Some(patience));
    let bytes =
        request.build().call()?.body_mut().with_config().limit(ANSWER_BYTES).read_to_vec()?;
    let wrong = |what: String| ureq::Error::Other(format!("its answer is damaged: {what}").into());
    let excerpt = Excerpt::decode(&bytes.into()).map_err(wrong)?;
    let mark = excerpt.head.marks.first().copied();
    Ok((excerpt, mark.ok_or_else(|| wrong("it names no state".to_owned()))?))
}

/// The node's store, and its present state.
pub(super) fn mark(
    agent: &Agent,
    address: &str,
    patience: Duration,
) -> Result<(StoreId, Mark), ureq::Error> {
    let (excerpt, mark) = log(agent, address, (StoreId::UNKNOWN, Index(0)), patience)?;
    Ok((excerpt.head.store, mark))
}
