//! Turns bytes into requests and responses into bytes, for any transport.

use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use prost::Message;
use quorate_etcd::{Error, json, protobuf};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How a transport writes its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Json,
    Protobuf,
}

impl Encoding {
    pub(super) fn decode<T>(self, bytes: Bytes) -> Result<T, Error>
    where
        T: Message + DeserializeOwned + Default + 'static,
    {
        self.decode_within(bytes, protobuf::USUAL_ELEMENTS)
    }

    /// Decodes a request of at most `most` elements.
    pub(super) fn decode_within<T>(self, bytes: Bytes, most: usize) -> Result<T, Error>
    where
        T: Message + DeserializeOwned + Default + 'static,
    {
        match self {
            Self::Json => json::decode_within(&bytes, most),
            Self::Protobuf => protobuf::decode(bytes, most),
        }
    }

    /// The most elements that [`Self::decode_within`] makes of a transaction.
    pub(super) fn elements_of_txn(self, bytes: &[u8], most: usize) -> usize {
        match self {
            Self::Json => {
                bytes.iter().filter(|byte| matches!(byte, b'{' | b'[')).take(most).count()
            }
            Self::Protobuf => protobuf::elements_of_txn(bytes, most),
        }
    }

    /// Encodes a message at once. Responses with keys or values go through `outgoing` instead.
    #[expect(clippy::disallowed_methods, reason = "the callers' messages are short")]
    pub(super) fn encode<T: Message + Serialize>(self, message: &T) -> Bytes {
        match self {
            Self::Json => json::encode(message),
            Self::Protobuf => message.encode_to_vec().into(),
        }
    }
}

/// The encoded messages of a stream, in either direction.
pub(super) type Messages = LocalBoxStream<'static, Result<Bytes, Error>>;
