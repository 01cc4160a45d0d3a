//! Cleans up half-written files and directories when a signal terminates the process. Normally
//! their owner removes them on drop, so only SIGKILL or a power loss leaves them on disk.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use quorate_sync::{Mutex, MutexGuard};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

/// Signals that terminate a process by default and can be caught.
const ENDS: [i32; 5] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ];

/// The paths to remove on a signal. Global, because signals apply to the whole process.
static UNFINISHED: Mutex<Registry> =
    Mutex::new(Registry { listens: false, paths: BTreeSet::new() });

struct Registry {
    listens: bool,
    paths: BTreeSet<PathBuf>,
}

/// Registers a path for removal if a signal terminates the process. Dropping this guard only
/// unregisters the path.
#[derive(Debug)]
pub(crate) struct RemoveOnSignal(PathBuf);

impl RemoveOnSignal {
    /// Calls `make` to create a file or directory, and registers its path.
    ///
    /// # Errors
    /// If `make` fails, or the signal handlers cannot be installed.
    pub(crate) fn make<T: AsRef<Path>>(
        make: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<(T, Self)> {
        // Hold the lock so that no signal is handled between creation and registration.
        let mut registry = registry();
        if !registry.listens {
            listen()?;
            registry.listens = true;
        }
        let made = make()?;
        registry.paths.insert(made.as_ref().to_owned());
        let path = made.as_ref().to_owned();
        Ok((made, Self(path)))
    }
}

impl Drop for RemoveOnSignal {
    fn drop(&mut self) {
        registry().paths.remove(&self.0);
    }
}

fn registry() -> MutexGuard<'static, Registry> {
    UNFINISHED.lock()
}

/// Waits for signals on a thread of its own.
fn listen() -> io::Result<()> {
    let ignored = ignored();
    let heard = ENDS.into_iter().filter(|signal| ignored >> (signal - 1) & 1 == 0);
    let mut signals = Signals::new(heard)?;
    let wait = move || {
        if let Some(signal) = signals.forever().next() {
            end_by(signal);
        }
    };
    std::thread::Builder::new().name("unfinished".to_owned()).spawn(wait).map(drop)
}

/// Removes all registered paths, then terminates the process as the signal would by default.
pub(crate) fn end_by(signal: i32) -> ! {
    // Keep the lock until exit, so that no new file is created.
    let registry = registry();
    registry.paths.iter().for_each(|path| remove(path));
    if std::process::id() != 1 {
        // A shell only aborts a loop if the command died from the signal itself.
        let _ = emulate_default_handler(signal);
    }
    // PID 1 in a container cannot terminate itself by a signal (pid_namespaces(7)).
    std::process::exit(128 + signal)
}

/// Removes a file or directory. Retries, since another thread may still be adding files.
fn remove(path: &Path) {
    let removed = || std::fs::remove_file(path).or_else(|_| std::fs::remove_dir_all(path)).is_ok();
    let _ = (0..100).any(|_| removed() || !path.exists());
}

/// The mask of ignored signals, with signal 1 in the lowest bit (`SigIgn` in proc(5)). `nohup` and
/// a shell's `&` start a process with some signals ignored; handling those would undo that.
pub(crate) fn ignored() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}
