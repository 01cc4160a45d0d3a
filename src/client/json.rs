//! Values that are JSON, converted with serde.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Error, KeyValue, Store, View};

/// Why a JSON value could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JsonError {
    /// The value and the program's type do not fit each other. Nothing was written.
    #[error("the value of {key}: {cause}")]
    Value {
        /// The key, with anything but printable ASCII escaped.
        key: String,
        /// What serde found.
        cause: serde_json::Error,
    },
    /// The call to the cluster failed.
    #[error(transparent)]
    Client(#[from] Error),
}

fn misfit(key: &[u8], cause: serde_json::Error) -> JsonError {
    JsonError::Value { key: key.escape_ascii().to_string(), cause }
}

fn parse<T: DeserializeOwned>(entry: Option<KeyValue>) -> Result<Option<T>, JsonError> {
    let Some(KeyValue { key, value, .. }) = entry else { return Ok(None) };
    // Windows's editors begin a file with a byte order mark, which RFC 8259 lets a parser ignore.
    let text = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&value);
    serde_json::from_slice(text).map(Some).map_err(|cause| misfit(&key, cause))
}

impl Store {
    /// Reads a key's value as JSON, if the key exists.
    ///
    /// # Errors
    /// If the value is not a `T`, or the read fails.
    pub async fn get_json<T: DeserializeOwned>(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<T>, JsonError> {
        parse(self.get(key).await?)
    }

    /// Sets a key to a value as JSON, and returns the store's new revision.
    ///
    /// # Errors
    /// If the value has no JSON form, or the write fails.
    pub async fn put_json<T: Serialize + ?Sized>(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
    ) -> Result<u64, JsonError> {
        let text = serde_json::to_vec(value).map_err(|cause| misfit(key.as_ref(), cause))?;
        Ok(self.put(key, text).await?)
    }
}

impl View {
    /// Parses a key's value as JSON, if the view has the key.
    ///
    /// # Errors
    /// If the value is not a `T`, or see [`View::try_get`].
    pub fn get_json<T: DeserializeOwned>(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<T>, JsonError> {
        parse(self.try_get(key)?)
    }
}
