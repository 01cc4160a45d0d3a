//! The stream that renews leases.

use futures_util::StreamExt;

use crate::etcd::call::Call;
use crate::etcd::encoding::{Encoding, Messages};
use crate::etcd::leases;

/// The most renewals of one stream in progress. A renewal waits for a commit, and
/// Go's client renews all leases of a program on one stream.
const RENEWALS: usize = 1_024;

/// Answers each request in order, and ends when the requests end.
pub(in crate::etcd) fn keep_alive(call: Call, encoding: Encoding, requests: Messages) -> Messages {
    let renewing = call.clone();
    let renewals = requests.map(move |request| {
        let call = renewing.clone();
        let request = request.and_then(|request| encoding.decode(request));
        async move { Ok(encoding.encode(&leases::keep_alive(&call, request?).await?)) }
    });
    super::supervised(call, renewals.buffered(RENEWALS).boxed_local())
}
