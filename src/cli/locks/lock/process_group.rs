//! Starts a job in a process group of its own, without a controlling terminal.
//!
//! A terminal suspends a background process group that reads from it or changes its settings, and a
//! suspended job would hold the lock forever. In its own session the job gets an error from
//! `/dev/tty` instead. Safe Rust cannot call setsid(2) between fork and exec, so this program
//! starts itself under another name to make that call.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cli::shared::output::{Failed, exit};

/// When started under this name, the program only calls setsid(2) and executes the job.
const NAME: &str = "quorate-lock-job";

/// Builds a command that runs `program` as the leader of a new process group.
pub(super) fn command(program: &str) -> io::Result<Command> {
    // mimalloc has turned huge pages off for this process, and the job would inherit that.
    #[cfg(all(target_os = "linux", not(feature = "jemalloc")))]
    let _ = rustix::thread::disable_transparent_huge_pages(false);
    let mut command;
    if File::open("/dev/tty").is_ok() {
        // The link works even if an upgrade replaced the file while this process waited.
        let link = Path::new("/proc/self/exe");
        command = Command::new(if link.exists() { link.into() } else { std::env::current_exe()? });
        command.arg0(NAME).arg(program);
    } else {
        command = Command::new(program);
        command.process_group(0);
    }
    if io::stdin().is_terminal() {
        command.stdin(Stdio::null());
    }
    Ok(command)
}

/// Replaces this process with a job, if `quorate lock` started it for that. Otherwise returns.
pub fn become_job_if_asked() {
    let mut words = std::env::args_os();
    let Some(program) = words.next().filter(|name| name == NAME).and_then(|_| words.next()) else {
        return;
    };
    let error = match rustix::process::setsid() {
        Ok(_) => Command::new(&program).args(words).exec(),
        Err(error) => error.into(),
    };
    let failed = not_started(&program.to_string_lossy(), &error);
    failed.print(false);
    std::process::exit(failed.exit);
}

/// The failure of a job whose program could not be started.
pub(super) fn not_started(program: &str, error: &io::Error) -> Failed {
    let advice = match error.kind() {
        io::ErrorKind::NotFound if program.contains([' ', '=', ';', '|']) => {
            ". No shell reads the command: for that, write -- sh -c 'COMMAND'"
        }
        io::ErrorKind::NotFound if !program.contains('/') => {
            ". It is not in PATH: for a file in this directory, begin with ./"
        }
        io::ErrorKind::PermissionDenied => ". If it is a script, allow that with chmod +x",
        _ => "",
    };
    Failed::new(exit::DISK, "file", format!("cannot run \"{program}\": {error}{advice}"))
}
