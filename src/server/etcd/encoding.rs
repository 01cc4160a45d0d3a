//! Turns bytes into requests and responses into bytes, for any transport.

use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use prost::Message;
use quorate_actors::runtime::tasks;
use quorate_etcd::{Error, json, protobuf};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Call;
use super::unsent::SMALL_BYTES;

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
        match self {
            Self::Json => json::decode(&bytes),
            Self::Protobuf => protobuf::decode(bytes),
        }
    }

    pub(super) fn encode<T: Message + Serialize>(self, message: &T) -> Bytes {
        match self {
            Self::Json => json::encode(message),
            Self::Protobuf => message.encode_to_vec().into(),
        }
    }

    /// Encodes a response. A large one would delay heartbeats, so another thread encodes it.
    pub(super) async fn respond<T>(self, call: &Call, response: T) -> Result<Bytes, Error>
    where
        T: Message + Serialize + 'static,
    {
        let size = response.encoded_len();
        if size <= SMALL_BYTES {
            return Ok(self.encode(&response));
        }
        let share = call.api.unsent.share(size);
        let encode = move || share.attach(self.encode(&response));
        tasks::spawn_blocking(encode).await.map_err(|_| Error::STOPPED)
    }
}

/// The encoded messages of a stream, in either direction.
pub(super) type Messages = LocalBoxStream<'static, Result<Bytes, Error>>;
