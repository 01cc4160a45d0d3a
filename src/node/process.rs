//! This process's resource usage, as reported by the kernel.

use std::fs::read_to_string;
use std::sync::LazyLock;

use quorate_actors::settings::ProcessUse;
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

/// Read once, because the kernel's time of boot moves when the clock is set.
static STARTED_AT: LazyLock<Option<u64>> = LazyLock::new(|| {
    let [machine, own] = ["/proc/stat", "/proc/self/stat"].map(|path| read_to_string(path).ok());
    started_at(&machine?, &own?, clock_ticks_per_second())
});

/// Returns the current resource usage. Figures that the kernel does not report are `None`.
#[must_use]
pub fn used() -> ProcessUse {
    let statm = read_to_string("/proc/self/statm").unwrap_or_default();
    let bytes = |field| Some(number(&statm, field)? * page_size() as u64);
    let files = std::fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64);
    ProcessUse {
        cpu_seconds: cpu_seconds(),
        virtual_bytes: bytes(0),
        resident_bytes: bytes(1),
        // Do not count the descriptor that was opened to list the directory.
        open_files: files.map(|files| files.saturating_sub(1)),
        most_files: getrlimit(Resource::Nofile).current,
        started_at: *STARTED_AT,
    }
}

/// The user and system CPU time of all threads of this process.
#[must_use]
pub fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    #[expect(clippy::cast_precision_loss, reason = "seconds for people")]
    let seconds = time.tv_sec as f64;
    let nanos = time.tv_nsec as f64;
    seconds + nanos / 1e9
}

/// Adds the process's `starttime`, which is field 22 in proc(5), to the time of boot.
fn started_at(machine: &str, own: &str, ticks_per_second: u64) -> Option<u64> {
    let boot = number(machine.lines().find(|line| line.starts_with("btime "))?, 1)?;
    // The second field is the program's name, which may contain anything.
    let ticks = number(own.rsplit_once(')')?.1, 19)?;
    Some(boot + ticks.checked_div(ticks_per_second)?)
}

fn number(line: &str, field: usize) -> Option<u64> {
    line.split_whitespace().nth(field)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_is_found_whatever_the_program_is_called() {
        let own = "7 (a) 1 b) S 1 7 7 0 -1 4194560 90 0 0 0 3 1 0 0 20 0 9 0 4200 5000 256";
        assert_eq!(started_at("cpu 1 2\nbtime 1000\n", own, 100), Some(1_042));
        assert_eq!(started_at("", "", 100), None);
    }

    #[test]
    fn this_process_uses_time_memory_and_files() {
        let before = used();
        let work = (0..1_000_000u64).map(std::hint::black_box).sum::<u64>();
        assert!(used().cpu_seconds > before.cpu_seconds, "{work}");
        assert!(before.resident_bytes.is_none_or(|bytes| bytes > 1 << 20));
        assert!(before.open_files.is_none_or(|files| files > 2));
    }
}
