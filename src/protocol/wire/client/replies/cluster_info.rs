//! Decodes what a reply to `hello` says about the node's cluster.

use bytes::Bytes;

use super::{Field, Map, Replies, failure, text, uint_or};
use crate::wire::client::{ErrorCode, MAX_DEPTH};
use crate::wire::scan::{Reader, Token};

/// The part of a welcome or a refusal that shows whether the client has reached its own cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Introduction {
    /// The cluster's name. A refusal over HTTP has none.
    pub cluster: Option<String>,
    /// The store id, or 0 if it is unknown.
    pub store: u64,
    /// The members' client addresses. Only a welcome has them.
    pub members: Vec<String>,
    /// The session of a welcome, or 0.
    pub session: u64,
    /// The code of a refusal.
    pub refusal: Option<ErrorCode>,
}

impl Introduction {
    /// Reads the reply to `hello` in a message, if the message has one.
    #[must_use]
    pub fn in_frame(frame: &Bytes) -> Option<Self> {
        let mut replies = Replies::new(frame);
        loop {
            let start = replies.at;
            if replies.next()?.ok()?.id == 0 {
                return Self::decode(frame.get(start..replies.at)?);
            }
        }
    }

    /// The members' addresses in the `ok` map of a welcome.
    pub(crate) fn members_in(ok: &[u8]) -> Vec<String> {
        let members = Map(ok).pick(["members"]).ok();
        members.and_then(|[members]| addresses(members)).unwrap_or_default()
    }

    fn decode(reply: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(reply);
        let (_array, _id) = (reader.token().ok()?, reader.token().ok()?);
        let Token::Map(pairs) = reader.token().ok()? else { return None };
        let [ok, error] = reader.pick(pairs, ["ok", "error"], MAX_DEPTH).ok()?;
        let fields = Map(error.or(ok)?).pick(["cluster", "store", "members", "session"]);
        let [cluster, store, members, session] = fields.ok()?;
        Some(Self {
            cluster: text(cluster).ok(),
            store: uint_or(store, 0).ok()?,
            members: addresses(members).unwrap_or_default(),
            session: uint_or(session, 0).ok()?,
            refusal: error.map(failure).transpose().ok()?.map(|failure| failure.code),
        })
    }
}

fn addresses(field: Field<'_>) -> Option<Vec<String>> {
    let mut reader = Reader::new(field.raw?);
    let Token::Array(count) = reader.token().ok()? else { return None };
    (0..count).map(|_| reader.token().ok()?.text().map(str::to_owned)).collect()
}
