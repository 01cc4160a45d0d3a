//! A value in a record: its bytes, or in a checkpoint its place in a file.

use std::fmt;
use std::sync::Arc;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::files::{BATCH_BYTES, LargeValues, ValueStore, Writer};
use super::{SMALL_BYTES, Value};
use crate::kv::record::RecordError;

/// How records hold large values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum Form {
    /// As bytes, which any node can read.
    Whole,
    /// As places, where they have one that lasts.
    Placed,
}

/// A value to encode.
pub(in crate::kv) struct Encoded<'a>(pub(in crate::kv) &'a Value, pub(in crate::kv) Form);

impl Encoded<'_> {
    /// The file, the offset, the length and the hash.
    fn place(&self) -> Option<[u64; 4]> {
        let large = self.0.as_large().filter(|_| self.1 == Form::Placed)?;
        let (file, offset) = large.copies().place.as_ref().filter(|it| it.lasts())?.position();
        Some([file, offset, large.length as u64, large.hash])
    }

    /// About how many bytes the encoded value has.
    pub(in crate::kv) fn bytes(&self) -> usize {
        if self.1 == Form::Placed { self.0.cold_bytes() } else { self.0.len() }
    }
}

impl Serialize for Encoded<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.place() {
            Some(place) => place.serialize(serializer),
            None => self.0.with(|bytes| serializer.serialize_bytes(bytes)),
        }
    }
}

/// What an [`Encoded`] value is read as.
#[derive(Clone, Copy, Debug)]
pub(in crate::kv) enum Decoded<'a> {
    Bytes(&'a [u8]),
    Place([u64; 4]),
}

impl<'de: 'a, 'a> Deserialize<'de> for Decoded<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Either)
    }
}

struct Either;

impl<'de> Visitor<'de> for Either {
    type Value = Decoded<'de>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value or its place")
    }

    fn visit_borrowed_bytes<E>(self, bytes: &'de [u8]) -> Result<Self::Value, E> {
        Ok(Decoded::Bytes(bytes))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, numbers: A) -> Result<Self::Value, A::Error> {
        Deserialize::deserialize(SeqAccessDeserializer::new(numbers)).map(Decoded::Place)
    }
}

/// Makes the values of a state that is being loaded.
#[derive(Debug, Default)]
pub(in crate::kv) enum Loader {
    /// Records hold bytes, which stay in memory.
    #[default]
    Memory,
    /// Records may hold places in these files.
    Checkpoint(Arc<dyn ValueStore>),
    /// Records hold bytes, which go to files.
    Snapshot(Arriving),
}

/// The large values of a snapshot.
#[derive(Debug)]
pub(in crate::kv) struct Arriving {
    store: Arc<dyn ValueStore>,
    /// Those that are not written yet, and their size.
    batch: LargeValues,
    batch_bytes: usize,
    /// The size of all of them.
    pub(in crate::kv) bytes: u64,
}

impl Loader {
    pub(in crate::kv) fn of_snapshot(store: Arc<dyn ValueStore>) -> Self {
        Self::Snapshot(Arriving { store, batch: LargeValues::default(), batch_bytes: 0, bytes: 0 })
    }

    pub(in crate::kv) fn value(
        &mut self,
        decoded: Decoded<'_>,
        is_replaced: bool,
    ) -> Result<Value, RecordError> {
        let value = match decoded {
            Decoded::Bytes(bytes) => Value::copied(bytes),
            Decoded::Place(place) => self.find(place)?,
        };
        let Some(large) = value.as_large() else { return Ok(value) };
        large.copies().is_replaced = is_replaced;
        if let Self::Snapshot(arriving) = self {
            arriving.batch.0.push(Arc::clone(large));
            arriving.batch_bytes += large.length;
            arriving.bytes += large.length as u64;
            if arriving.batch_bytes >= BATCH_BYTES {
                self.flush()?;
            }
        }
        Ok(value)
    }

    fn find(&self, [file, offset, length, hash]: [u64; 4]) -> Result<Value, RecordError> {
        let Self::Checkpoint(store) = self else {
            return Err(RecordError("a record names a file instead of a value".to_owned()));
        };
        let missing = || RecordError(format!("file {file} of the values is missing or cut short"));
        let place = store.find(file, offset, length).ok_or_else(missing)?;
        let length = usize::try_from(length).ok().filter(|length| *length > SMALL_BYTES);
        Ok(Value::large(length.ok_or_else(missing)?, hash, None, Some(place)))
    }

    /// Writes the batch.
    pub(in crate::kv) fn flush(&mut self) -> Result<(), RecordError> {
        let Self::Snapshot(Arriving { store, batch, batch_bytes, .. }) = self else {
            return Ok(());
        };
        let written = batch.write(&**store, Writer::Snapshot, |_| Ok(()));
        written.map_err(|error| RecordError(error.to_string()))?;
        batch.0.drain(..).for_each(|large| large.release(false));
        *batch_bytes = 0;
        Ok(())
    }
}
