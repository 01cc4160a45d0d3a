//! Writes messages to standard error without ever panicking.
//!
//! `eprintln!` panics if standard error is closed, its disk is full or its reader has exited. That
//! would abort a command halfway, or stop every node of `quorate cluster`. All messages therefore
//! go through [`say`], which drops what it cannot write. Lints in `lib.rs` and `main.rs` forbid the
//! print macros.
//!
//! A stalled reader would block the writer. Node logs therefore go through [`Lines`], which waits
//! only briefly, both for the reader and for another thread that is writing.
//!
//! Both remove secrets, so a message may quote whatever the user typed. [`say`] also escapes what
//! would control a terminal, so a message may quote whatever a server sent.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use env_logger::WriteStyle;
use quorate_net::secrets::redact;
use quorate_tools::text::printable;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// How long to wait for a stalled reader before dropping lines.
const READER_TIMEOUT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
const AT_ONCE: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };
/// The most bytes that a writable pipe accepts without blocking (`PIPE_BUF` in pipe(7)).
const PIECE: usize = 4_096;
/// How long to wait for another thread to finish its line.
const TURN_TIMEOUT: Duration = Duration::from_millis(20);
const TURN_POLL: Duration = Duration::from_micros(50);

/// How many writes were dropped since the last successful one. Global, as standard error is.
static DROPPED: AtomicU64 = AtomicU64::new(0);
static TURNS: Turns = Turns(AtomicU64::new(0));

/// Writes a line to standard error, ignoring errors.
pub fn say(line: impl Display) {
    ask(format_args!("{line}\n"));
}

/// Writes a prompt without a newline to standard error, ignoring errors.
pub fn ask(question: impl Display) {
    // Use a single write, so that lines from several processes do not interleave.
    let text = printable(&redact(&question.to_string()));
    let _ = io::stderr().lock().write_all(text.as_bytes());
}

/// A writer for node logs that drops lines when standard error is blocked. Otherwise a full pipe or
/// a suspended terminal would stop the node from answering its peers and clients.
#[derive(Debug)]
pub struct Lines;

impl Lines {
    fn has_room() -> bool {
        let stderr = io::stderr();
        let mut asked = [PollFd::new(&stderr, PollFlags::OUT)];
        let time = if DROPPED.load(Ordering::Relaxed) == 0 { READER_TIMEOUT } else { AT_ONCE };
        let ready = match poll(&mut asked, Some(&time)) {
            // A signal, usually SIGTERM, interrupted the wait. The pipe may still be full.
            Err(Errno::INTR) => poll(&mut asked, Some(&AT_ONCE)),
            ready => ready,
        };
        // Writing to a closed or broken descriptor does not block either.
        ready != Ok(0)
    }

    fn write_piece(bytes: &[u8]) -> io::Result<usize> {
        if !Self::has_room() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
            return Ok(bytes.len());
        }
        // The standard library's own write takes a lock.
        let write = |bytes: &[u8]| rustix::io::write(io::stderr(), bytes);
        let dropped = DROPPED.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            let _ = write(format!("({dropped} lines were dropped: nobody read them)\n").as_bytes());
            return Self::write_piece(bytes);
        }
        Ok(write(bytes.get(..PIECE).unwrap_or(bytes))?)
    }
}

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = redact(&String::from_utf8_lossy(bytes));
        let mut rest = text.as_bytes();
        let _turn = TURNS.take();
        while !rest.is_empty() {
            match Self::write_piece(rest) {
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

/// Lets one thread write at a time, so that the pieces of a long line stay together. Unlike a lock,
/// a turn is taken away from a thread that is stuck. The number is odd during a turn.
struct Turns(AtomicU64);

struct Turn<'a> {
    turns: &'a Turns,
    number: u64,
}

impl Turns {
    fn take(&self) -> Turn<'_> {
        let began = Instant::now();
        let next = |last: u64| (last + 1) | 1;
        let claim = |last: u64| {
            (last.is_multiple_of(2) || began.elapsed() >= TURN_TIMEOUT).then(|| next(last))
        };
        loop {
            match self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, claim) {
                Ok(last) => return Turn { turns: self, number: next(last) },
                Err(_) => std::thread::sleep(TURN_POLL),
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        // This changes nothing if the turn was taken away.
        self.turns.0.fetch_max(self.number + 1, Ordering::SeqCst);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_writer_loses_its_turn_and_cannot_end_a_later_one() {
        let turns = Turns(AtomicU64::new(0));
        let is_free = || turns.0.load(Ordering::SeqCst).is_multiple_of(2);
        let stuck = turns.take();
        let began = Instant::now();
        drop(turns.take());
        assert!(began.elapsed() >= TURN_TIMEOUT);
        assert!(is_free());
        let _later = turns.take();
        drop(stuck);
        assert!(!is_free());
    }
}
