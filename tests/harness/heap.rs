//! Counts the bytes that a node or a command has allocated and not freed. Unlike resident memory,
//! that number does not depend on when the allocator and the kernel take pages back.
//!
//! The binary does not count. So the test program, which has a counting allocator, starts itself
//! again and runs the command line in the test `child_that_counts_its_heap`. Reserved bytes count
//! even if they are never touched, so an idle node has about 35 MiB.
//!
//! `QUORATE_COUNTED` selects another build of the test program as the child, such as an older one.

use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, setrlimit};

use crate::{Cluster, TIMEOUT, run};

/// The arguments, one a line. The test runner would take real arguments for its own.
const WORDS: &str = "COUNTED_WORDS";
const SOCKET: &str = "COUNTED_SOCKET";
const LAST_LINE: &str = "peak of the heap: ";
/// The usual stack of a main thread.
const STACK_BYTES: usize = 8 << 20;
/// On Linux a node aborts if its heap and stacks exceed this, so a failing test cannot exhaust the
/// machine.
const MOST_BYTES: u64 = 3 << 29;

/// The allocated bytes of a process.
#[derive(Clone, Copy, Debug)]
pub struct Heap {
    /// How many there are now.
    pub live: usize,
    /// The most that there have been at once.
    pub peak: usize,
    /// The most that a node has charged to its clients at once.
    pub peak_charged: usize,
}

impl Cluster {
    /// The heap of a node that serves. Needs [`Setup::count_heap`](crate::Setup::count_heap).
    #[must_use]
    pub fn heap(&self, id: u64) -> Heap {
        self.try_heap(id, false).expect("the node counts")
    }

    /// Like [`Self::heap`]. If `resets`, later peaks cover only the time after this call.
    ///
    /// # Errors
    /// If the node has ended.
    pub fn try_heap(&self, id: u64, resets: bool) -> io::Result<Heap> {
        let mut socket = UnixStream::connect(self.heap_socket(id))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.write_all(&[u8::from(resets)])?;
        let mut next = || {
            let mut bytes = [0; size_of::<usize>()];
            socket.read_exact(&mut bytes).map(|()| usize::from_ne_bytes(bytes))
        };
        Ok(Heap { live: next()?, peak: next()?, peak_charged: next()? })
    }

    /// Asserts that the peak of a node's heap is less than `mib` above its peak in `before`.
    #[track_caller]
    pub fn assert_heap_grew_less(&self, id: u64, before: Heap, mib: usize) {
        let grown = self.heap(id).peak.saturating_sub(before.peak) >> 20;
        assert!(grown < mib, "the heap grew by {grown} MiB of {mib} allowed, from {before:?}");
    }

    pub(crate) fn heap_socket(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("n{id}.heap"))
    }
}

/// Runs a command of `quorate` that must succeed, and returns the peak of its heap in bytes.
pub fn peak_of(command: &Command, input: impl Into<Stdio>) -> usize {
    let finished = run(counted(command, None).stdin(input).stdout(Stdio::null()));
    assert_eq!(finished.code, Some(0), "{command:?}: {}", finished.err);
    let (_, peak) = finished.err.rsplit_once(LAST_LINE).expect("the child has counted");
    peak.trim().parse().expect("a number")
}

/// A command that runs this program with the arguments and variables of `command`.
pub(crate) fn counted(command: &Command, socket: Option<&Path>) -> Command {
    let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
    let own = || std::env::current_exe().expect("this program has a path").into();
    let mut child = Command::new(std::env::var_os("QUORATE_COUNTED").unwrap_or_else(own));
    child.args(["child_that_counts_its_heap", "--exact", "--ignored", "--nocapture"]);
    child.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    child.env(WORDS, words.join("\n")).envs(socket.map(|path| (SOCKET, path)));
    child
}

/// The child's side: runs `main` with the parent's command line, and exits with its code. Returns
/// at once in a process that no test has started for that. `count(true)` resets the peaks.
pub fn run_as_child(main: fn(&[&str]) -> i32, count: fn(bool) -> Heap) {
    let Ok(words) = std::env::var(WORDS) else { return };
    if let Some(path) = std::env::var_os(SOCKET) {
        if cfg!(target_os = "linux") {
            let most = Rlimit { current: Some(MOST_BYTES), maximum: Some(MOST_BYTES) };
            setrlimit(Resource::Data, most).expect("a limit can be lowered");
        }
        // A restarted node finds its old socket.
        drop(std::fs::remove_file(&path));
        let listener = UnixListener::bind(path).expect("the socket can be created");
        std::thread::spawn(move || answer(&listener, count));
    }
    let work = move || main(&Vec::from_iter(["quorate"].into_iter().chain(words.lines())));
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work);
    let code = thread.expect("a thread").join().expect("the command does not panic");
    eprintln!("{LAST_LINE}{}", count(false).peak);
    std::process::exit(code);
}

fn answer(listener: &UnixListener, count: fn(bool) -> Heap) {
    for mut socket in listener.incoming().flatten() {
        let mut resets = [0];
        drop(socket.read_exact(&mut resets));
        let Heap { live, peak, peak_charged } = count(resets == [1]);
        drop(socket.write_all([live, peak, peak_charged].map(usize::to_ne_bytes).as_flattened()));
    }
}
