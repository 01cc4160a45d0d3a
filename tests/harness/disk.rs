//! Injects disk and wall-clock faults into one process. A shim (`shim/faults.c`) is loaded with
//! `LD_PRELOAD`, and the test controls it through a shared memory page.
//!
//! The shim fails, delays and holds system calls. It also keeps a journal, from which
//! [`Disk::lose_unsynced`] undoes the writes that a power failure may lose.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use tempfile::TempDir;

use crate::power;
use crate::wait::{TIMEOUT, wait_for};

/// The compiled shim. Clones are cheap, and dropping the last one deletes the file.
#[derive(Clone, Debug)]
pub struct Shim {
    dir: Arc<TempDir>,
}

impl Shim {
    /// Compiles the shim with the machine's C compiler.
    ///
    /// # Errors
    /// If there is no compiler or compilation fails.
    pub fn compile() -> Result<Self, String> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("shim/faults.c");
        let dir = TempDir::new().map_err(|error| format!("no temporary directory: {error}"))?;
        let shim = Self { dir: Arc::new(dir) };
        let mut compiler = Command::new("cc");
        compiler.args(["-std=gnu11", "-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-o"]);
        let ran = compiler.arg(shim.path()).arg(source).arg("-ldl").output();
        let output = ran.map_err(|error| {
            format!("disk faults need a C compiler named cc, which cannot be run: {error}")
        })?;
        if output.status.success() {
            return Ok(shim);
        }
        Err(format!("cc refuses the shim: {}", String::from_utf8_lossy(&output.stderr)))
    }

    /// Makes `command` run with the shim, and with the faults of `disk`.
    pub fn load_into(&self, command: &mut Command, disk: &Disk) {
        command.env("LD_PRELOAD", self.path());
        command.env("QUORATE_FAULTS", &disk.path).env("QUORATE_FAULTS_ROOT", &disk.root);
    }

    /// The shared library.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.dir.path().join("faults.so")
    }
}

/// The fields of the shared page, in the order of the shim's `struct page`.
#[derive(Clone, Copy, Debug)]
enum Number {
    FailSyncs,
    Stall,
    DelayUs,
    FailWrites,
    IsFull,
    Space,
    ClockMs,
    Syncs,
    SyncsFailed,
    SyncsHeld,
    WritesFailed,
    WritesFull,
    BadByte,
    Hold,
    Waiting,
    Journals,
    JournalEnd,
    HeldPath,
}

/// The system calls that [`Disk::hold`] can stop.
#[derive(Clone, Copy, Debug)]
pub enum Calls {
    /// `fsync` and `fdatasync`.
    Syncs = 1,
    /// All kinds of `write`.
    Writes,
}

/// The shim's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// Syncs requested.
    pub syncs: i64,
    /// Syncs that failed.
    pub syncs_failed: i64,
    /// Syncs that were held up.
    pub syncs_held: i64,
    /// Writes that failed.
    pub writes_failed: i64,
    /// Writes that found no space.
    pub writes_full: i64,
}

/// Controls the system call faults of one node. They stay in effect across restarts.
#[derive(Debug)]
pub struct Disk {
    page: File,
    path: PathBuf,
    root: PathBuf,
}

impl Disk {
    /// Creates the shared page at `path`. Faults apply to the files under `root`.
    #[must_use]
    pub fn new(path: &Path, root: &Path) -> Self {
        let mut options = File::options();
        let page = options.read(true).write(true).create(true).truncate(true).open(path);
        let page = page.expect("the page can be made");
        page.set_len(4096).expect("the page has its size");
        Self { page, path: path.to_owned(), root: root.to_owned() }
    }

    /// The faults of this process, if it runs with the shim.
    #[must_use]
    pub fn of_this_process() -> Option<Self> {
        let path = PathBuf::from(std::env::var_os("QUORATE_FAULTS")?);
        let root = PathBuf::from(std::env::var_os("QUORATE_FAULTS_ROOT")?);
        let page = File::options().read(true).write(true).open(&path).expect("the page exists");
        Some(Self { page, path, root })
    }

    /// The directory to which the faults apply.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Makes the next `count` syncs fail with EIO.
    pub fn fail_syncs(&self, count: i64) {
        self.set(Number::FailSyncs, count);
    }

    /// Blocks or unblocks all syncs.
    pub fn stall(&self, stalled: bool) {
        self.set(Number::Stall, i64::from(stalled));
    }

    /// Makes these calls wait until [`Self::release`], if their file's path contains `part`. The
    /// path begins after the data directory, with a slash.
    pub fn hold(&self, calls: Calls, part: &str) {
        let text = format!("{part}\0");
        let written = self.page.write_all_at(text.as_bytes(), Number::HeldPath as u64 * 8);
        written.expect("the page can be written");
        self.set(Number::Waiting, 0);
        self.set(Number::Hold, calls as i64);
    }

    /// Waits until [`Self::hold`] has stopped a call.
    pub async fn await_held_call(&self) {
        let is_held = async || (self.get(Number::Waiting) > 0).then_some(());
        wait_for("write or sync of the held file", TIMEOUT, is_held).await;
    }

    /// Ends a [`Self::hold`].
    pub fn release(&self) {
        self.set(Number::Hold, 0);
    }

    /// Starts the journal for [`Self::lose_unsynced`]. Earlier writes count as durable.
    pub fn track_writes(&self) {
        self.set(Number::Journals, 1);
    }

    /// Undoes every tracked write that no sync has followed, and returns their number. The process
    /// must have ended.
    pub fn lose_unsynced(&self) -> usize {
        assert!(self.get(Number::Journals) != 0, "the writes were not tracked");
        let mut journal = std::fs::read(self.beside_page(".journal")).expect("the shim was loaded");
        journal.truncate(usize::try_from(self.get(Number::JournalEnd)).expect("a length"));
        self.set(Number::JournalEnd, 0);
        power::undo_unsynced(&journal, &self.root).expect("the files can be changed")
    }

    /// Delays each sync by `delay` microseconds.
    pub fn delay_us(&self, delay: i64) {
        self.set(Number::DelayUs, delay);
    }

    /// Makes the next `count` writes fail with EIO.
    pub fn fail_writes(&self, count: i64) {
        self.set(Number::FailWrites, count);
    }

    /// Makes reads of this offset in each sled database fail with EIO. 0 turns the fault off.
    pub fn bad_byte(&self, place: i64) {
        self.set(Number::BadByte, place);
    }

    /// Limits the remaining space to `bytes`. `None` removes the limit.
    pub fn space(&self, bytes: Option<i64>) {
        self.set(Number::Space, bytes.unwrap_or(0));
        self.set(Number::IsFull, i64::from(bytes.is_some()));
    }

    /// Shifts the wall clock by `shift` milliseconds.
    pub fn clock_ms(&self, shift: i64) {
        self.set(Number::ClockMs, shift);
    }

    /// Clears all faults.
    pub fn heal(&self) {
        self.fail_syncs(0);
        self.stall(false);
        self.release();
        self.delay_us(0);
        self.fail_writes(0);
        self.bad_byte(0);
        self.space(None);
        self.clock_ms(0);
    }

    /// The new directories that a power failure could lose, because their parent has not been
    /// synced since they were created.
    ///
    /// # Panics
    /// When the process did not run.
    #[must_use]
    pub fn unsynced_directories(&self) -> BTreeSet<PathBuf> {
        let names = std::fs::read_to_string(self.beside_page(".names"));
        let names = names.expect("the shim was loaded");
        let mut unsynced = BTreeSet::new();
        for line in names.lines() {
            match line.split_once(' ') {
                Some(("made", path)) => drop(unsynced.insert(PathBuf::from(path))),
                Some((_, path)) => unsynced.retain(|made| made.parent() != Some(Path::new(path))),
                None => {}
            }
        }
        unsynced
    }

    /// Reads the shim's counters.
    #[must_use]
    pub fn done(&self) -> Done {
        Done {
            syncs: self.get(Number::Syncs),
            syncs_failed: self.get(Number::SyncsFailed),
            syncs_held: self.get(Number::SyncsHeld),
            writes_failed: self.get(Number::WritesFailed),
            writes_full: self.get(Number::WritesFull),
        }
    }

    fn beside_page(&self, ending: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(ending);
        path.into()
    }

    fn set(&self, number: Number, value: i64) {
        let written = self.page.write_all_at(&value.to_ne_bytes(), number as u64 * 8);
        written.expect("the page can be written");
    }

    fn get(&self, number: Number) -> i64 {
        let mut bytes = [0; 8];
        let read = self.page.read_exact_at(&mut bytes, number as u64 * 8);
        read.expect("the page can be read");
        i64::from_ne_bytes(bytes)
    }
}
