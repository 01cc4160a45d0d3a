//! `RangeStream` of etcd 3.7: a range in several messages, all at one revision.
//!
//! Each message is a page that is read when the client has room for it, so a slow client holds
//! one page. As in etcd, the stream fails if its revision is compacted meanwhile.

use futures_util::{TryFutureExt, TryStreamExt, stream};
use prost::Message;
use quorate_etcd::messages::{
    RangeRequest, RangeResponse, RangeStreamResponse, SortOrder, SortTarget,
};
use quorate_etcd::{Code, Error};

use super::encoding::Messages;
use super::outgoing::{self, Responses};
use super::streams::{self, OpenStream};
use super::{Call, Encoding, kv};

/// A message ends before the entry that would exceed this size. It has at least one.
const MESSAGE_BYTES: usize = 1 << 20;
/// How many entries the first page asks for, and the most that a later page asks for.
const FIRST_ENTRIES: i64 = 128;
const MOST_ENTRIES: i64 = 4_000;

pub(super) fn range_stream(call: Call, encoding: Encoding, requests: Messages) -> Responses {
    streams::open(call, move |open| {
        let pages = Pages::begin(open, encoding, requests).map_ok(move |pages| {
            stream::try_unfold(Some(pages), move |pages| async move {
                let Some(mut pages) = pages else { return Ok(None) };
                let page = pages.next().await?;
                let is_last = page.header.is_some();
                let response = RangeStreamResponse { range_response: Some(page) };
                let message = outgoing::in_pieces(&pages.open.call, encoding, response).await?;
                Ok(Some((message, (!is_last).then_some(pages))))
            })
        });
        pages.try_flatten_stream()
    })
}

/// The texts are etcd's (`etcd:server/etcdserver/api/v3rpc/key.go`).
fn check(request: &RangeRequest) -> Result<(), Error> {
    let refuse =
        |what| Err(Error::new(Code::Unimplemented, format!("RangeStream does not support {what}")));
    let is_by_key =
        request.sort_target() == SortTarget::Key && request.sort_order() == SortOrder::Ascend;
    if !is_by_key && request.sort_order() != SortOrder::None {
        return refuse("custom sort orders");
    }
    let RangeRequest { min_mod_revision, max_mod_revision, .. } = *request;
    let RangeRequest { min_create_revision, max_create_revision, .. } = *request;
    if [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] != [0; 4] {
        return refuse("revision filters");
    }
    Ok(())
}

struct Pages {
    open: OpenStream,
    /// What is left of the range.
    request: RangeRequest,
    /// How many more entries the client wants.
    left: i64,
    /// How many entries the next page asks for.
    entries: i64,
    /// The header and the count of the first page, which go into the last message.
    summary: Option<RangeResponse>,
}

impl Pages {
    /// Waits for the request. From then on, a planned stop lets the stream finish.
    async fn begin(
        mut open: OpenStream,
        encoding: Encoding,
        mut requests: Messages,
    ) -> Result<Self, Error> {
        let request = open.run(requests.try_next()).await?.unwrap_or_default();
        let request: RangeRequest = open.call.decode(encoding, request).await?;
        check(&request)?;
        let left = if request.limit > 0 { request.limit } else { i64::MAX };
        Ok(Self { open, request, left, entries: FIRST_ENTRIES, summary: None })
    }

    async fn next(&mut self) -> Result<RangeResponse, Error> {
        self.open.call.leave_values_out();
        // Pages follow the order of the keys, so any other order takes one message.
        if self.request.sort_target() != SortTarget::Key {
            return kv::range(&self.open.call, self.request.clone()).await;
        }
        let limit = self.entries.min(self.left);
        let page = RangeRequest { limit, ..self.request.clone() };
        let mut page = kv::range(&self.open.call, page).await?;
        cut(&self.open.call, &mut page);
        let kvs = std::mem::take(&mut page.kvs);
        let more = page.more;
        let summary = self.summary.get_or_insert(page);
        let taken = i64::try_from(kvs.len()).unwrap_or(MOST_ENTRIES);
        self.left -= taken;
        let Some(last) = kvs.last().filter(|_| more && self.left > 0) else {
            return Ok(RangeResponse { kvs, more, ..std::mem::take(summary) });
        };
        if self.request.revision <= 0 {
            self.request.revision = summary.header.map_or(0, |header| header.revision);
        }
        // This node has that revision now, so it need not ask the leader again.
        self.request.serializable = true;
        self.request.key = [&last.key[..], &[0]].concat().into();
        self.entries = (2 * taken).min(MOST_ENTRIES);
        Ok(RangeResponse { kvs, ..RangeResponse::default() })
    }
}

/// Keeps the entries that fit into a message.
fn cut(call: &Call, range: &mut RangeResponse) {
    let left_out = call.left_out.borrow();
    let values = left_out.as_ref().map_or(&[][..], |left_out| left_out.of(&range.kvs));
    let mut bytes = 0;
    let beyond = outgoing::with_values(&range.kvs, values).position(|(entry, value)| {
        let is_first = bytes == 0;
        bytes += entry.encoded_len() + value.map_or(0, |value| value.len());
        bytes > MESSAGE_BYTES && !is_first
    });
    if let Some(beyond) = beyond {
        range.more = true;
        range.kvs.truncate(beyond);
    }
}
