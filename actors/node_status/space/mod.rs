//! Tracks the data directory's free space, and whether it is enough to accept writes.
//!
//! A full disk stops a node, because it must not acknowledge what it cannot store. So a leader
//! refuses new data earlier, while there is still room for accepted entries, a vote and a checkpoint.
//! Reads, replication and elections continue. Followers never refuse entries for lack of space.
//!
//! A shortage of inodes counts as low space, since the log and the values need new files.
//!
//! A separate thread measures the space, because a network file system may hang.
//! Between measurements the log's growth and the values that move to files count as used, so a burst
//! of writes cannot slip through.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::capacity::Capacity;
use quorate_protocol::store::FreeSpace;
use quorate_protocol::types::Index;
use quorate_state::kv::ValueStore;
use quorate_sync::Published;

use super::NodeStatus;
use crate::runtime::tasks;

mod inodes;
mod memory;
mod memory_pressure;
mod waste;

use inodes::InodeGauge;
pub(crate) use memory::MemoryGauge;
pub(crate) use memory_pressure::Shortage;
use waste::Waste;

/// The alarm in `status` of a node that refuses writes for lack of space.
pub use quorate_protocol::wire::client::LOW_SPACE;

/// About how much disk an empty store may keep: one segment of sled, and the waste that is too small
/// to free. The reserve leaves this much room, or deleting all keys could not end the alarm.
const EMPTY_STORE_BYTES: u64 = 24 << 20;

/// The latest measurement of free space, and the alarm's state.
#[derive(Debug)]
pub struct Space {
    disk: Box<dyn FreeSpace>,
    /// The files of large values.
    pub(crate) values: Arc<dyn ValueStore>,
    /// Whether those files needed a checkpoint at the last measurement.
    pub(crate) wants_checkpoint: AtomicBool,
    /// Whether a file that the checkpoint needs is damaged. The next checkpoint clears it.
    pub(crate) is_checkpoint_damaged: AtomicBool,
    /// The entry through which the log must be trimmed, to remove its damaged files.
    pub(crate) log_damaged_through: Published<Option<Index>>,
    pub(crate) waste: Waste,
    /// Whether a received snapshot waits for room on the disk.
    pub(crate) snapshot_awaits_room: AtomicBool,
    /// Writes are refused below this many free bytes; 0 disables the check.
    least: u64,
    /// The size of the state at the last measurement; `u64::MAX` before the first.
    state_bytes: AtomicU64,
    /// The free bytes at the last measurement; `u64::MAX` before the first.
    measured_free: AtomicU64,
    /// Bytes of the log on disk.
    pub log_bytes: AtomicU64,
    /// Bytes of the checkpoint on disk.
    pub(crate) checkpoint_bytes: AtomicU64,
    /// The log's size just before the last measurement.
    measured_log_bytes: AtomicU64,
    /// Whether free bytes are low.
    low: AtomicBool,
    pub(crate) inodes: InodeGauge,
    /// Whether a failed measurement has been logged.
    warned: AtomicBool,
    damaged: AtomicU64,
}

impl Space {
    /// Creates a gauge that raises the alarm below `least` bytes.
    #[must_use]
    pub fn new(disk: Box<dyn FreeSpace>, values: Arc<dyn ValueStore>, least: u64) -> Self {
        Self {
            disk,
            values,
            wants_checkpoint: AtomicBool::new(false),
            is_checkpoint_damaged: AtomicBool::new(false),
            log_damaged_through: Published::default(),
            waste: Waste::default(),
            snapshot_awaits_room: AtomicBool::new(false),
            least,
            state_bytes: AtomicU64::new(u64::MAX),
            measured_free: AtomicU64::new(u64::MAX),
            log_bytes: AtomicU64::new(0),
            checkpoint_bytes: AtomicU64::new(0),
            measured_log_bytes: AtomicU64::new(0),
            low: AtomicBool::new(false),
            inodes: InodeGauge::new(least > 0),
            warned: AtomicBool::new(false),
            damaged: AtomicU64::new(0),
        }
    }

    /// The free bytes below which writes are refused.
    pub(crate) fn least(&self) -> u64 {
        self.least
    }

    /// The result of the latest [`Self::count_damaged`].
    pub(crate) fn damaged_checkpoints(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Counts the damaged checkpoints, which may block.
    pub(crate) fn count_damaged(&self) {
        self.damaged.store(self.disk.damaged_checkpoints(), Ordering::Relaxed);
    }

    /// Measures the free space, which may block.
    pub(crate) fn measure_now(&self) {
        self.measure(self.log_bytes.load(Ordering::Relaxed));
    }

    /// Read `log_bytes` first, so that concurrent growth counts twice rather than not at all. On an
    /// error, which is logged once, the previous measurement is kept.
    fn measure(&self, log_bytes: u64) {
        match self.disk.free_bytes() {
            Ok(free) => {
                self.found(free, log_bytes);
                self.inodes.found(self.disk.inodes());
                if !self.judge(free) && !self.inodes.is_low() && self.least > 0 {
                    let spare = free.saturating_sub(self.enough());
                    self.disk.keep_reserve(spare.saturating_sub(EMPTY_STORE_BYTES));
                    self.disk.keep_inodes(self.inodes.spare());
                }
                self.values.set_least_gain(self.least_gain());
            }
            Err(error) => {
                if !self.warned.swap(true, Ordering::Relaxed) {
                    let place = self.disk.place();
                    log::warn!("disk: cannot measure how much space {place} has left: {error}");
                }
            }
        }
    }

    /// The free bytes, minus the log's growth since the last measurement.
    pub fn free_bytes(&self, log_bytes: u64) -> u64 {
        let grown = log_bytes.saturating_sub(self.measured_log_bytes.load(Ordering::Relaxed));
        self.measured_free.load(Ordering::Relaxed).saturating_sub(grown)
    }

    /// The [free bytes](Self::free_bytes) at the log's current size.
    fn free_now(&self) -> u64 {
        self.free_bytes(self.log_bytes.load(Ordering::Relaxed))
    }

    /// Whether writes are refused.
    pub fn is_low(&self, log_bytes: u64) -> bool {
        self.lacks_bytes(log_bytes) || self.inodes.is_low()
    }

    /// Whether free bytes are low, whatever the inodes are.
    pub(crate) fn lacks_bytes(&self, log_bytes: u64) -> bool {
        self.judge(self.free_bytes(log_bytes))
    }

    /// Whether the log could double before writes are refused.
    pub(crate) fn has_plenty(&self, log_bytes: u64) -> bool {
        let spare = self.free_bytes(log_bytes).saturating_sub(self.enough());
        !self.is_low(log_bytes) && spare > log_bytes
    }

    /// Stores a measurement, and clears the alarm if there is enough space.
    fn found(&self, free: u64, log_bytes: u64) {
        self.measured_log_bytes.store(log_bytes, Ordering::Relaxed);
        self.measured_free.store(free, Ordering::Relaxed);
        if self.low.load(Ordering::Relaxed) && free >= self.enough() {
            self.low.store(false, Ordering::Relaxed);
            log::info!("disk: {} free again: writes are accepted", mib(free));
        }
    }

    /// The free space that clears the alarm: an eighth above the threshold, to avoid flapping. But the
    /// margin is never more than deleting all keys could free.
    fn enough(&self) -> u64 {
        self.least.saturating_add(self.state_bytes.load(Ordering::Relaxed).min(self.least / 8))
    }

    /// Raises the alarm if space is low, and returns its state. Only a measurement clears it.
    fn judge(&self, free: u64) -> bool {
        if free < self.least && !self.low.swap(true, Ordering::Relaxed) {
            log::warn!(
                "disk: {} free, storage.min_free_bytes is {}: this node refuses writes while it is \
                 the leader. Free some space. Until then, a voter with enough space takes over as \
                 leader",
                mib(free),
                mib(self.least)
            );
        }
        self.low.load(Ordering::Relaxed)
    }

    /// Returns two texts: what is low and its threshold, worded to follow the word "has", and
    /// advice on what to do.
    pub(crate) fn shortage(&self, log_bytes: u64) -> Option<(String, &'static str)> {
        let bytes = self.lacks_bytes(log_bytes).then(|| {
            let free = mib(self.free_bytes(log_bytes));
            let least = mib(self.least);
            let enough = mib(self.enough());
            format!(
                "{free} of disk left and must keep {least} free (storage.min_free_bytes; writes \
                 resume at {enough})"
            )
        });
        match (bytes, self.inodes.shortage()) {
            (None, None) => None,
            (Some(bytes), None) => Some((bytes, "Free some space there")),
            (None, Some(inodes)) => Some((inodes, "Delete other files there")),
            (Some(bytes), Some(inodes)) => {
                Some((format!("{bytes}, and {inodes}"), "Delete other files there"))
            }
        }
    }

    /// The [shortage](Self::shortage) if inodes are low. The status already explains a shortage of
    /// bytes.
    pub(super) fn inode_shortage(&self, log_bytes: u64) -> Option<String> {
        Some(self.shortage(log_bytes).filter(|_| self.inodes.is_low())?.0)
    }

    /// Whether a checkpoint of this size fits. It may use half of the space that is kept free.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        let free = self.free_now();
        self.least == 0 || (free >= bytes.saturating_add(self.least / 2) && self.inodes.has_room())
    }

    /// How many bytes of replaced values may move to files. The space below the limit is kept for the
    /// log, and for the checkpoint that frees the space of deleted keys.
    pub(crate) fn room_to_spill(&self) -> u64 {
        if self.has_room_for(0) { self.free_now().saturating_sub(self.least) } else { 0 }
    }

    /// Counts bytes as used until the next measurement.
    pub(crate) fn spend(&self, bytes: u64) {
        let less = |free: u64| free.saturating_sub(bytes);
        self.measured_free.update(Ordering::Relaxed, Ordering::Relaxed, less);
    }

    /// How many bytes a checkpoint may write.
    pub(crate) fn room(&self) -> u64 {
        self.free_now().saturating_sub(self.least / 2)
    }

    /// How much disk space the history may take: half of what would be free without the history.
    /// The other half is for the growth of the data and the log.
    fn history_room(&self, state_bytes: u64) -> u64 {
        let not_state = self.values.bytes().saturating_sub(state_bytes);
        self.free_now().saturating_add(not_state).saturating_sub(self.least) / 2
    }

    /// Whether free bytes or inodes are below one and a half times the alarm's threshold.
    pub(crate) fn is_short(&self, log_bytes: u64) -> bool {
        self.free_bytes(log_bytes) < self.least.saturating_add(self.least / 2)
            || self.inodes.is_short()
    }

    /// Whether this many more bytes fit without raising the alarm.
    pub(crate) fn has_plenty_for(&self, bytes: u64) -> bool {
        self.free_now() >= bytes.saturating_add(self.least)
    }
}

fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}

/// How often free space and memory are measured.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl NodeStatus {
    fn measure_values(&self) {
        let applied = self.shared.applied_summary();
        let state_bytes = applied.summary.state_bytes;
        self.space.state_bytes.store(state_bytes, Ordering::Relaxed);
        let history_disk_bytes = self.space.history_room(state_bytes);
        self.shared.change_capacities(|all| {
            all.learn(self.node(), Capacity { history_disk_bytes, ..all.own() });
        });
        self.space.wants_checkpoint.store(self.space.values.wants_checkpoint(), Ordering::Relaxed);
        self.space.look_for_waste(state_bytes + applied.history.bytes);
    }

    /// Measures once before the node serves requests, then periodically on a separate thread.
    pub(crate) fn watch_disk(self: &Arc<Self>) {
        self.space.measure_now();
        self.space.count_damaged();
        let node_status = Arc::clone(self);
        tasks::spawn_thread("space", move || {
            loop {
                node_status.space.measure_now();
                node_status.measure_values();
                // Damage is found only at startup, so the count can only fall.
                if node_status.space.damaged_checkpoints() > 0 {
                    node_status.space.count_damaged();
                }
                if !tasks::pause(POLL_INTERVAL) {
                    return;
                }
            }
        });
    }

    /// Why writes that add data are refused, if this node is low on space.
    pub(crate) fn disk_shortage(&self) -> Option<String> {
        let (shortage, remedy) =
            self.space.shortage(self.space.log_bytes.load(Ordering::Relaxed))?;
        let own = self.node();
        Some(format!(
            "node {own} has {shortage}: nothing was done. {remedy}, or hand leadership over: quorate \
             leader transfer"
        ))
    }
}

#[cfg(test)]
mod tests;
