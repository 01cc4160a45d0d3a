//! Starts processes, finds addresses and directories for them, and reads their resource use.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_harness::{Running, free_addresses, run};
use tempfile::{TempDir, tempdir};

/// Three free addresses of each kind, client addresses first, and a shared directory.
pub(crate) fn places(kinds: u64) -> io::Result<(Vec<Vec<String>>, TempDir)> {
    let addresses = free_addresses(3 * kinds);
    Ok((addresses.chunks(3).map(<[String]>::to_vec).collect(), tempdir()?))
}

pub(crate) fn spawn(command: &mut Command) -> Running {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Running::start(quiet)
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

/// A figure from proc_pid_status(5).
pub(crate) fn memory_mib(pid: u32, name: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let kib = status.lines().find_map(|it| it.strip_prefix(name)?.strip_suffix("kB"));
    kib.and_then(|kib| kib.trim().parse::<f64>().ok()).expect("Linux reports it") / 1_024.0
}

/// All that was written to the disk of `TMPDIR`; NaN if it is on no disk. A process's own count
/// includes whole pages of the cache, however little of them is written.
pub(crate) fn written_mib() -> f64 {
    rustix::fs::sync();
    let disk = rustix::fs::stat(std::env::temp_dir()).expect("TMPDIR exists").st_dev;
    let path =
        format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(disk), rustix::fs::minor(disk));
    let figures = std::fs::read_to_string(path).unwrap_or_default();
    // The seventh figure counts sectors of 512 bytes (the kernel's block/stat.rst).
    figures.split_whitespace().nth(6).and_then(|it| it.parse().ok()).unwrap_or(f64::NAN) / 2_048.0
}

/// Makes the next reads of the files in a folder come from the disk.
pub(crate) fn forget_cached(folder: &Path) {
    rustix::fs::sync();
    let each = ["-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", ";"];
    run(Command::new("find").arg(folder).args(each)).success();
}
