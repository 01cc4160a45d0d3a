//! A value in a record: either its bytes or, in a checkpoint, its place in a file. A lost value
//! keeps its length and hash, so the history still evicts the same changes as on other replicas.

use std::fmt;
use std::sync::Arc;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::files::{BATCH_BYTES, LargeValues, ValueStore, Writer};
use super::{Lost, SMALL_BYTES, Value};
use crate::kv::record::RecordError;

/// The file number that marks a lost value.
const NO_FILE: u64 = u64::MAX;
/// The file number that marks a [prefix](Form::Prefix).
const NEXT_VERSION: u64 = u64::MAX - 1;

/// How records hold large values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum Form {
    /// As bytes, which any node can read.
    Whole,
    /// As references to files, for the values that are in a file that is not retired.
    Placed,
    /// As the first bytes of the key's next version, for a value that an append has replaced.
    Prefix,
}

/// A value to encode.
pub(in crate::kv) struct Encoded<'a> {
    pub(in crate::kv) value: &'a Value,
    pub(in crate::kv) form: Form,
    /// Whether an unreadable value may be encoded as lost, because the record is useful without it.
    pub(in crate::kv) may_be_lost: bool,
}

impl Encoded<'_> {
    /// The file, the offset, the length and the hash.
    fn place(&self) -> Option<[u64; 4]> {
        let large = self.value.as_large()?;
        let (file, offset) = match self.form {
            Form::Whole => return None,
            Form::Placed => large.copies().place.as_ref().filter(|it| it.lasts())?.position(),
            Form::Prefix => (NEXT_VERSION, 0),
        };
        Some([file, offset, large.length as u64, large.hash])
    }

    /// About how many bytes the encoded value has.
    pub(in crate::kv) fn bytes(&self) -> usize {
        if self.form == Form::Whole { self.value.len() } else { self.value.cold_bytes() }
    }
}

impl Serialize for Encoded<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(place) = self.place() {
            return place.serialize(serializer);
        }
        let Some(large) = self.value.as_large().filter(|_| self.may_be_lost) else {
            return self.value.with(|bytes| serializer.serialize_bytes(bytes));
        };
        match large.read() {
            Ok(bytes) => serializer.serialize_bytes(&bytes),
            Err(Lost) => [NO_FILE, 0, large.length as u64, large.hash].serialize(serializer),
        }
    }
}

/// The result of decoding an [`Encoded`] value.
#[derive(Clone, Copy, Debug)]
pub(in crate::kv) enum Decoded<'a> {
    Bytes(&'a [u8]),
    ValueLocation([u64; 4]),
}

impl Decoded<'_> {
    /// Whether it has [`Form::Prefix`]. Such a value is loaded as lost, until its next version
    /// [adopts](Value::adopt_prefixes) it.
    pub(in crate::kv) fn is_prefix(&self) -> bool {
        matches!(self, Self::ValueLocation([NEXT_VERSION, ..]))
    }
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
        Deserialize::deserialize(SeqAccessDeserializer::new(numbers)).map(Decoded::ValueLocation)
    }
}

/// Creates the values of a state that is being loaded from records.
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
    /// The values that are not written to a file yet, and their size.
    batch: LargeValues,
    batch_bytes: usize,
    /// The total size of the snapshot's large values.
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
            Decoded::ValueLocation(place) => self.find(place, is_replaced)?,
        };
        let Some(large) = value.as_large() else { return Ok(value) };
        large.copies().is_replaced = is_replaced;
        if let Self::Snapshot(arriving) = self
            && !value.is_lost()
        {
            arriving.batch.values.push(Arc::clone(large));
            arriving.batch_bytes += large.length;
            arriving.bytes += large.length as u64;
            if arriving.batch_bytes >= BATCH_BYTES {
                self.flush()?;
            }
        }
        Ok(value)
    }

    /// Finds a value in its file. The loss of a key's current value is detected later, when that
    /// value is read into memory.
    fn find(&self, place: [u64; 4], is_replaced: bool) -> Result<Value, RecordError> {
        let [file, offset, length, hash] = place;
        let refused = |why: &str| RecordError(why.to_owned());
        let place = match self {
            _ if file == NEXT_VERSION && is_replaced => None,
            _ if file == NEXT_VERSION => return Err(refused("the value of a key is a prefix")),
            Self::Checkpoint(store) => store.find(file, offset, length),
            _ if file != NO_FILE => {
                return Err(refused("a record names a file instead of a value"));
            }
            _ if is_replaced => None,
            Self::Memory | Self::Snapshot(_) => {
                return Err(refused("the node could not read the value of a key: try again"));
            }
        };
        let length = u32::try_from(length).ok().map(|length| length as usize);
        let length = length.filter(|length| *length > SMALL_BYTES);
        let length = length.ok_or_else(|| refused("a large value has an impossible length"))?;
        Ok(Value::large(length, hash, None, place))
    }

    /// Writes the batch.
    pub(in crate::kv) fn flush(&mut self) -> Result<(), RecordError> {
        let Self::Snapshot(Arriving { store, batch, batch_bytes, .. }) = self else {
            return Ok(());
        };
        let written = batch.write(&**store, Writer::Snapshot, |_| Ok(()));
        written.map_err(|error| RecordError(error.to_string()))?;
        batch.values.drain(..).for_each(|large| large.release(false));
        *batch_bytes = 0;
        Ok(())
    }
}
