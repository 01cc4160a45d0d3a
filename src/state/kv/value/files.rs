//! The files that hold large values. The node's store provides them; the core only asks for reads
//! and writes, and counts what is still in use.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_protocol::store::StoreError;
use xxhash_rust::xxh3::xxh3_64;

use super::buffer::{Buffer, Held};
use super::{Copies, Large, Lost, Value};
use crate::kv::Mismatch;

/// Values are written in batches of about this size.
pub(super) const BATCH_BYTES: usize = 1 << 20;

/// Files to which values are only appended.
pub trait ValueStore: Debug + Send + Sync {
    /// Appends values, and returns their places in order. They can be read at once, and are durable
    /// with the next checkpoint.
    ///
    /// # Errors
    /// If the disk fails.
    fn append(&self, writer: Writer, values: &[&[u8]]) -> Result<Vec<ValueLocation>, StoreError>;

    /// Finds a place that a checkpoint refers to. `None` if the file is missing or too short.
    fn find(&self, file: u64, offset: u64, length: u64) -> Option<ValueLocation>;

    /// The size of all files.
    fn bytes(&self) -> u64 {
        0
    }

    /// Whether a checkpoint would free much space in the files, or would make many values durable.
    /// The length of the log does not show this, because a short entry can replace or drop many
    /// values.
    fn wants_checkpoint(&self) -> bool {
        false
    }

    /// Says that the disk is low on space, so that a checkpoint should free even this few bytes.
    /// `None` ends that.
    fn set_least_gain(&self, _bytes: Option<u64>) {}

    /// The damage that was found since the files were opened.
    fn damage(&self) -> Damage {
        Damage::default()
    }
}

/// The damage that a [`ValueStore`] has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// How many values and files were found damaged.
    pub count: u64,
    /// What was wrong with the latest file.
    pub cause: String,
    /// Whether the checkpoint still depends on a damaged file.
    pub needs_checkpoint: bool,
}

/// The parts of a node that append values. Each has its own file, so that writers never wait for
/// each other, and values that are dropped at about the same time share a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// The state machine, with replaced values.
    State,
    /// A checkpoint.
    Checkpoint,
    /// A snapshot that is being received.
    Snapshot,
}

/// One file of a [`ValueStore`].
pub trait ValueFile: Debug + Send + Sync {
    /// The number by which checkpoints name the file.
    fn number(&self) -> u64;

    /// How much of the file is still in use.
    fn usage(&self) -> &Usage;

    /// Fills `bytes` from `offset` on.
    ///
    /// # Errors
    /// If the disk fails.
    fn read(&self, offset: u64, bytes: &mut [u8]) -> Result<(), StoreError>;

    /// The bit that has probably flipped in `value`, which was read at `offset`. A file need not know
    /// that for a value of up to [`ValueLocation::LONGEST_SEARCHED`].
    fn flipped_bit(&self, _offset: u64, _value: &[u8]) -> Option<usize> {
        None
    }

    /// The file's name, for messages.
    fn path(&self) -> String;

    /// Notes that a value cannot be read. The file should then be [retired](Usage::retire).
    fn note_damage(&self, error: &StoreError);

    /// Ends the node, because a value that it needs cannot be read.
    fn fail(&self, error: &StoreError) -> !;
}

/// How much of a file is in use.
#[derive(Debug, Default)]
pub struct Usage {
    bytes: AtomicU64,
    is_retired: AtomicBool,
}

impl Usage {
    /// The total size of the file's values that a `ValueLocation` still refers to.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    /// Makes checkpoints move their values out of the file. The next one must write the whole state.
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
    }

    /// Whether the file was retired.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }
}

/// The place of a value in a file. It counts towards the file's [`Usage`] while it exists.
#[derive(Debug)]
pub struct ValueLocation {
    file: Arc<dyn ValueFile>,
    offset: u32,
    length: u32,
}

impl ValueLocation {
    /// The longest value in which each bit is tried, to find a flipped one. That takes about a second,
    /// and the time grows with the square of the length.
    pub const LONGEST_SEARCHED: usize = 32 << 10;

    /// Creates a place. Returns `None` if the offset or the length is 4 GiB or more.
    #[must_use]
    pub fn new(file: Arc<dyn ValueFile>, offset: u64, length: u64) -> Option<Self> {
        Some(Self::counted(file, offset.try_into().ok()?, length.try_into().ok()?))
    }

    fn counted(file: Arc<dyn ValueFile>, offset: u32, length: u32) -> Self {
        file.usage().bytes.fetch_add(length.into(), Ordering::AcqRel);
        Self { file, offset, length }
    }

    /// The place of the value's first bytes. They count towards the [`Usage`] once more, as they would
    /// take room of their own if they had to move.
    pub(super) fn prefix(&self, length: usize) -> Self {
        let length = u32::try_from(length).unwrap_or(u32::MAX).min(self.length);
        Self::counted(Arc::clone(&self.file), self.offset, length)
    }

    /// The file's number and the offset.
    pub(super) fn position(&self) -> (u64, u64) {
        (self.file.number(), self.offset.into())
    }

    /// Whether a checkpoint may refer to this place.
    pub(super) fn lasts(&self) -> bool {
        !self.file.usage().is_retired()
    }

    fn read_unchecked(&self) -> Result<Arc<[u8]>, StoreError> {
        let mut bytes: Arc<[u8]> = std::iter::repeat_n(0, self.length as usize).collect();
        self.file.read(self.offset.into(), Arc::make_mut(&mut bytes))?;
        Ok(bytes)
    }

    /// The value, if it differs from the bytes in the file in one bit.
    fn corrected(&self, hash: u64) -> Option<Vec<u8>> {
        let mut bytes = self.read_unchecked().ok()?.to_vec();
        let fits = |bytes: &[u8]| xxh3_64(bytes) == hash;
        if bytes.len() <= Self::LONGEST_SEARCHED {
            return super::find_flipped_bit(&bytes, fits);
        }
        let bit = self.file.flipped_bit(self.offset.into(), &bytes)?;
        *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
        fits(&bytes).then_some(bytes)
    }

    /// Reads the value, and verifies it.
    pub(super) fn read(&self, hash: u64) -> Result<Arc<[u8]>, StoreError> {
        let bytes = self.read_unchecked()?;
        if xxh3_64(&bytes) == hash {
            return Ok(bytes);
        }
        let what = "the checksum of a value is wrong".to_owned();
        Err(StoreError::Damaged { path: self.file.path(), offset: self.offset.into(), what })
    }

    pub(super) fn note_damage(&self, error: &StoreError) {
        self.file.note_damage(error);
    }

    pub(super) fn fail(&self) -> ! {
        let what = "a current value cannot be read".to_owned();
        self.file.fail(&StoreError::Damaged {
            path: self.file.path(),
            offset: self.offset.into(),
            what,
        })
    }
}

impl Clone for ValueLocation {
    fn clone(&self) -> Self {
        Self::counted(Arc::clone(&self.file), self.offset, self.length)
    }
}

impl Drop for ValueLocation {
    fn drop(&mut self) {
        self.file.usage().bytes.fetch_sub(self.length.into(), Ordering::AcqRel);
    }
}

/// A list of large values that is independent of the state that they came from.
#[derive(Debug, Default)]
pub struct LargeValues {
    pub(super) values: Vec<Arc<Large>>,
    /// The prefixes that a checkpoint stores without a place.
    prefixes: Vec<Arc<Large>>,
}

impl<'a> FromIterator<&'a Value> for LargeValues {
    fn from_iter<I: IntoIterator<Item = &'a Value>>(values: I) -> Self {
        Self::of(values.into_iter().filter_map(Value::as_large).cloned().collect())
    }
}

impl LargeValues {
    fn of(values: Vec<Arc<Large>>) -> Self {
        Self { values, prefixes: Vec::new() }
    }

    /// Adds the values that a checkpoint stores as prefixes. An earlier checkpoint may have written
    /// them, and this one frees those copies.
    pub(in crate::kv) fn with_prefixes<'a>(
        self,
        prefixes: impl Iterator<Item = &'a Value>,
    ) -> Self {
        let has_place = |large: &&Arc<Large>| large.copies().place.is_some();
        let prefixes = prefixes.filter_map(Value::as_large).filter(has_place).cloned().collect();
        Self { prefixes, ..self }
    }

    /// Pairs each value with the longest listed version in its buffer, which is usually itself. Only that
    /// one needs to be written.
    fn with_longest(&self) -> Vec<(&Arc<Large>, &Arc<Large>)> {
        let chains: Vec<_> = self.values.iter().map(|large| large.chain()).collect();
        let names = || chains.iter().map(|chain| chain.as_ref().map(Arc::as_ptr));
        let mut longest = BTreeMap::new();
        for (large, name) in self.values.iter().zip(names()) {
            let known = name.map(|name| longest.entry(name).or_insert(large));
            known
                .filter(|known| known.length <= large.length)
                .into_iter()
                .for_each(|it| *it = large);
        }
        let longest = names().map(|name| longest.get(&name?).copied());
        self.values.iter().zip(longest).map(|(large, it)| (large, it.unwrap_or(large))).collect()
    }

    /// The size of the values' buffers, each counted once.
    pub(in crate::kv) fn buffer_bytes(&self) -> u64 {
        let held = self.values.iter().filter_map(|large| large.held());
        let sizes = held.map(|held| (held.buffer.as_ptr(), held.buffer.capacity() as u64));
        sizes.collect::<BTreeMap<_, _>>().into_values().sum()
    }

    /// How many bytes [`write`](Self::write) would append.
    #[must_use]
    pub fn unwritten_bytes(&self) -> u64 {
        let own = self.with_longest().into_iter().filter(|(it, longest)| Arc::ptr_eq(it, longest));
        own.map(|(large, _)| large.unwritten_bytes()).sum()
    }

    /// Appends the values that are in no file or in a retired one, and calls `written` after each
    /// batch with its size. Lost values stay where they are. A checkpoint also leaves out damaged
    /// values, so that its [check](crate::kv::StateMachine::verify_for_checkpoint) finds them.
    ///
    /// # Errors
    /// If the disk fails, or `written` does.
    pub fn write(
        &self,
        store: &dyn ValueStore,
        writer: Writer,
        written: impl FnMut(usize) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (own, shorter): (Vec<_>, Vec<_>) =
            self.with_longest().into_iter().partition(|(it, longest)| Arc::ptr_eq(it, longest));
        append_unwritten(own.into_iter().map(|(large, _)| large), store, writer, written)?;
        for (large, longest) in shorter {
            let place = longest.copies().place.as_ref().map(|it| it.prefix(large.length));
            place.filter(ValueLocation::lasts).into_iter().for_each(|it| large.offer_place(it));
        }
        for prefix in self.prefixes.iter().filter(|large| large.is_prefix()) {
            prefix.copies().place = None;
        }
        Ok(())
    }

    /// Checks one value in memory and in its file, and drops it from the list. Returns whether there
    /// was one. Damage to a file goes to that file's store, as after any other read.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify_next(&mut self) -> Result<bool, Mismatch> {
        let Some(large) = self.values.pop() else { return Ok(false) };
        let copies = large.copies();
        let bytes = copies.bytes.clone().map(|buffer| Held { buffer, length: large.length });
        let place = copies.place.clone().filter(ValueLocation::lasts);
        drop(copies);
        match (bytes, place) {
            (Some(bytes), _) if xxh3_64(&bytes) != large.hash => {
                return Err("a large value in memory does not match its hash");
            }
            (Some(_), Some(place)) => {
                drop(place.read(large.hash).map_err(|it| place.note_damage(&it)));
            }
            (None, Some(place)) => drop(large.read_from(&place)),
            (_, None) => {}
        }
        Ok(true)
    }

    /// Checks that the next value can be read, and drops it from the list. Returns whether there was
    /// one.
    ///
    /// # Errors
    /// If its file is damaged or missing.
    pub fn read_next(&mut self) -> Result<bool, Lost> {
        self.values.pop().map_or(Ok(false), |large| large.read().map(|_| true))
    }

    /// Loads the values that are only in files into memory. Values that were replaced stay in their
    /// files.
    ///
    /// # Errors
    /// If a value is damaged, or the disk fails.
    pub fn load(self) -> Result<(), StoreError> {
        self.by_place().load_some(|| true).map(drop)
    }

    /// Corrects a flipped bit in each value whose read has failed, and keeps the result in memory.
    /// Returns whether there was such a value, and all could be corrected.
    #[must_use]
    pub fn correct(&self) -> bool {
        let correct = |large: &Large| {
            let place = large.copies().place.clone();
            let Some(bytes) = place.and_then(|it| it.corrected(large.hash)) else { return false };
            let mut copies = large.copies();
            copies.bytes = Some(Buffer::Exact(bytes.into()));
            copies.is_lost = false;
            true
        };
        let lost: Vec<_> = self.values.iter().filter(|large| large.copies().is_lost).collect();
        let corrected = lost.iter().filter(|large| correct(large)).count();
        corrected > 0 && corrected == lost.len()
    }

    /// Orders the values so that [`load_some`](Self::load_some) reads each file from its start.
    #[must_use]
    pub fn by_place(mut self) -> Self {
        let position =
            |large: &Arc<Large>| large.copies().place.as_ref().map(ValueLocation::position);
        self.values.sort_by_cached_key(|large| Reverse(position(large)));
        self
    }

    /// Splits the list into runs of about `bytes`, in the same order.
    #[must_use]
    pub fn split(self, bytes: usize) -> Vec<Self> {
        let mut size = 0;
        let runs = self.values.split_inclusive(|large| {
            size = large.length + if size < bytes { size } else { 0 };
            size >= bytes
        });
        runs.map(|run| Self::of(run.to_vec())).collect()
    }

    /// Like [`load`](Self::load), but stops when `has_time` returns false. Returns whether values
    /// are left.
    ///
    /// # Errors
    /// See [`load`](Self::load).
    pub fn load_some(&mut self, has_time: impl Fn() -> bool) -> Result<bool, StoreError> {
        while let Some(large) = self.values.pop() {
            let copies = large.copies();
            if !copies.awaits_load() {
                continue;
            }
            let place = copies.place.clone().ok_or_else(|| StoreError::Damaged {
                path: "state/values".to_owned(),
                offset: 0,
                what: "a file of current values is missing or cut short".to_owned(),
            })?;
            drop(copies);
            let bytes = large.read_from(&place)?;
            let mut copies = large.copies();
            if copies.awaits_load() {
                copies.bytes = Some(Buffer::Exact(bytes));
            }
            drop(copies);
            if !has_time() {
                break;
            }
        }
        Ok(!self.values.is_empty())
    }
}

impl Copies {
    /// Whether the value is current, and its bytes are not in memory.
    fn awaits_load(&self) -> bool {
        self.bytes.is_none() && !self.is_replaced && self.link.to_longer().is_none()
    }
}

impl Large {
    /// Another writer may have stored the value first, and a checkpoint may use that copy.
    fn offer_place(&self, place: ValueLocation) {
        let mut copies = self.copies();
        copies.place = copies.place.take().filter(ValueLocation::lasts).or(Some(place));
    }
}

/// The first part of [`LargeValues::write`].
fn append_unwritten<'a>(
    values: impl Iterator<Item = &'a Arc<Large>>,
    store: &dyn ValueStore,
    writer: Writer,
    mut written: impl FnMut(usize) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let unwritten = values.filter(|large| !large.has_lasting_place());
    let unwritten = unwritten.filter(|large| writer != Writer::Checkpoint || large.is_intact());
    let mut unwritten = unwritten.filter_map(|large| Some((large, large.read().ok()?))).peekable();
    while unwritten.peek().is_some() {
        let mut size = 0;
        let mut batch = Vec::new();
        while let Some((large, held)) = unwritten.next_if(|_| size < BATCH_BYTES) {
            size += large.length;
            batch.push((large, held));
        }
        let bytes: Vec<&[u8]> = batch.iter().map(|(_, held)| &**held).collect();
        for ((large, _), place) in batch.iter().zip(store.append(writer, &bytes)?) {
            large.offer_place(place);
        }
        written(size)?;
    }
    Ok(())
}
