//! What is told on standard error: lines for people.
//!
//! Standard error may be closed, its disk full, its reader gone. `eprintln!` panics then, and a
//! panic is the end of a command half done, or of a whole cluster (`cluster`). So every line of
//! this program goes through [`say`]: what cannot be told is dropped, and all else goes on. Lints
//! in `lib.rs` and `main.rs` keep the macros out.
//!
//! A reader that stands still is worse than none: whoever writes waits for it. The lines of nodes
//! go through [`Lines`], which does not wait for long.
//!
//! Both remove secrets, so a message may quote whatever the user typed.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use env_logger::WriteStyle;
use quorate_net::secrets::redact;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// How long a reader may stand still before lines are dropped.
const PATIENCE: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
const AT_ONCE: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };
/// A pipe that has room takes so much without waiting (pipe(7), `PIPE_BUF`).
const PIECE: usize = 4_096;

/// Writes a line to standard error, or drops it.
pub fn say(line: impl Display) {
    ask(format_args!("{line}\n"));
}

/// Writes a question, whose answer is typed behind it, to standard error, or drops it.
pub fn ask(question: impl Display) {
    // At once, so that lines of several processes do not run into each other.
    let text = redact(&question.to_string());
    let _ = io::stderr().lock().write_all(text.as_bytes());
}

/// Standard error for the lines of nodes. A node that waited for whoever reads them, a full pipe to a
/// pager or a terminal that was stopped, would fall silent for its peers and clients.
#[derive(Debug, Default)]
pub struct Lines {
    /// How many writes were dropped since the last one that was not.
    dropped: u64,
}

impl Lines {
    fn has_room(&self) -> bool {
        let stderr = io::stderr();
        let mut asked = [PollFd::new(&stderr, PollFlags::OUT)];
        let time = if self.dropped == 0 { PATIENCE } else { AT_ONCE };
        let ready = match poll(&mut asked, Some(&time)) {
            // A signal ends the wait, most often the one to stop: nobody has read anything yet.
            Err(Errno::INTR) => poll(&mut asked, Some(&AT_ONCE)),
            ready => ready,
        };
        // What is closed or broken keeps nobody waiting, either.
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

/// Colours where a terminal shows them and nobody said no (<https://no-color.org>).
#[must_use]
pub fn style() -> WriteStyle {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    if io::stderr().is_terminal() && !is_set("NO_COLOR") && !is_dumb {
        return WriteStyle::Always;
    }
    WriteStyle::Never
}
