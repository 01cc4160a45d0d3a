//! Starts processes, finds addresses and directories for them, and reads their resource use.

use std::io;
use std::process::{Child, Command, Stdio};

use quorate_harness::free_addresses;
use tempfile::{TempDir, tempdir};

/// Three free addresses of each kind, client addresses first, and a shared directory.
pub(crate) fn places(kinds: u64) -> io::Result<(Vec<Vec<String>>, TempDir)> {
    let addresses = free_addresses(3 * kinds);
    Ok((addresses.chunks(3).map(<[String]>::to_vec).collect(), tempdir()?))
}

/// A process that is ended when this is dropped.
pub(crate) struct Ended(pub(crate) Child);

impl Drop for Ended {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

pub(crate) fn spawn(command: &mut Command) -> Ended {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Ended(quiet.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
}

/// Seconds of processor time and MiB of memory of a process.
pub(crate) fn used(pid: u32) -> (f64, f64) {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
    let rest = stat.rsplit_once(')').map(|(_, rest)| rest).unwrap_or_default();
    let field = |place: usize| -> f64 {
        rest.split_whitespace().nth(place).and_then(|field| field.parse().ok()).unwrap_or(0.0)
    };
    // Linux reports time in ticks of 10 ms and memory in pages of 4 KiB.
    ((field(11) + field(12)) / 100.0, field(21) * 4_096.0 / f64::from(1 << 20))
}
