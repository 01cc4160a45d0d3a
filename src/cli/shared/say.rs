//! Writes messages to standard error without ever panicking.
//!
//! `eprintln!` panics if standard error is closed, its disk is full or its reader has exited. That
//! would abort a command halfway, or stop every node of `quorate cluster`. All messages therefore
//! go through [`say`], which drops what it cannot write. Lints in `lib.rs` and `main.rs` forbid the
//! print macros.
//!
//! A stalled reader would block the writer. Node logs therefore go through [`Lines`], which waits
//! only briefly.
//!
//! Both remove secrets, so a message may quote whatever the user typed.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use env_logger::WriteStyle;
use quorate_net::secrets::redact;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// How long to wait for a stalled reader before dropping lines.
const PATIENCE: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
const AT_ONCE: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };
/// The most bytes that a writable pipe accepts without blocking (`PIPE_BUF` in pipe(7)).
const PIECE: usize = 4_096;

/// Writes a line to standard error, ignoring errors.
pub fn say(line: impl Display) {
    ask(format_args!("{line}\n"));
}

/// Writes a prompt without a newline to standard error, ignoring errors.
pub fn ask(question: impl Display) {
    // Use a single write, so that lines from several processes do not interleave.
    let text = redact(&question.to_string());
    let _ = io::stderr().lock().write_all(text.as_bytes());
}

/// A writer for node logs that drops lines when standard error is blocked. Otherwise a full pipe or
/// a suspended terminal would stop the node from answering its peers and clients.
#[derive(Debug, Default)]
pub struct Lines {
    /// How many writes were dropped since the last successful one.
    dropped: u64,
}

impl Lines {
    fn has_room(&self) -> bool {
        let stderr = io::stderr();
        let mut asked = [PollFd::new(&stderr, PollFlags::OUT)];
        let time = if self.dropped == 0 { PATIENCE } else { AT_ONCE };
        let ready = match poll(&mut asked, Some(&time)) {
            // A signal, usually SIGTERM, interrupted the wait. The pipe may still be full.
            Err(Errno::INTR) => poll(&mut asked, Some(&AT_ONCE)),
            ready => ready,
        };
        // Writing to a closed or broken descriptor does not block either.
        ready != Ok(0)
    }

    fn write_piece(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.has_room() {
            self.dropped += 1;
            return Ok(bytes.len());
        }
        if self.dropped > 0 {
            say(format_args!("({} lines were dropped: nobody read them)", self.dropped));
            self.dropped = 0;
            return self.write_piece(bytes);
        }
        io::stderr().write(bytes.get(..PIECE).unwrap_or(bytes))
    }
}

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = redact(&String::from_utf8_lossy(bytes));
        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            match self.write_piece(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => rest = &rest[written..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Enables colours on a capable terminal, unless `NO_COLOR` is set (<https://no-color.org>).
#[must_use]
pub fn style() -> WriteStyle {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    if io::stderr().is_terminal() && !is_set("NO_COLOR") && !is_dumb {
        return WriteStyle::Always;
    }
    WriteStyle::Never
}
