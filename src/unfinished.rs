//! Files and directories that must not stay behind half done: they go with the value that made
//! them, and a signal that ends the process removes them, too. Only SIGKILL and a loss of power
//! leave them there.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

/// The signals that end a process which does not listen to them, and that it can listen to.
const ENDS: [i32; 5] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ];

/// What a signal removes. Signals are the process's, and so is this.
static UNFINISHED: Mutex<Registry> =
    Mutex::new(Registry { listens: false, paths: BTreeSet::new() });

struct Registry {
    listens: bool,
    paths: BTreeSet<PathBuf>,
}

/// While this lives, a signal that ends the process removes a path first. It does not remove
/// anything itself.
#[derive(Debug)]
pub struct Unfinished(PathBuf);

impl Unfinished {
    /// Makes something that has a path.
    ///
    /// # Errors
    /// What `make` says, or the operating system where it has no signals to give.
    pub fn make<T: AsRef<Path>>(make: impl FnOnce() -> io::Result<T>) -> io::Result<(T, Self)> {
        // Held meanwhile: no signal finds it made and not known.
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

impl Drop for Unfinished {
    fn drop(&mut self) {
        registry().paths.remove(&self.0);
    }
}

fn registry() -> MutexGuard<'static, Registry> {
    UNFINISHED.lock().unwrap_or_else(PoisonError::into_inner)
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

/// Ends the process as a signal does that nobody listens to, and leaves nothing unfinished.
pub fn end_by(signal: i32) -> ! {
    // Held to the end: nothing is begun any more.
    let registry = registry();
    registry.paths.iter().for_each(|path| remove(path));
    if std::process::id() != 1 {
        // A shell's loop ends with a command that a signal has ended, not with an exit code.
        let _ = emulate_default_handler(signal);
    }
    // The first process of a container is not ended by its own signals (pid_namespaces(7)).
    std::process::exit(128 + signal)
}

/// Removes a file, or a directory that may still be filled by another thread.
fn remove(path: &Path) {
    let removed = || std::fs::remove_file(path).or_else(|_| std::fs::remove_dir_all(path)).is_ok();
    let _ = (0..100).any(|_| removed() || !path.exists());
}

/// The signals that this process was started to ignore, as `nohup` and a shell's `&` ask for: to
/// listen to one is to end at it after all. proc(5), `SigIgn`: a bit for each, from signal 1 on.
pub(crate) fn ignored() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}
