//! Keeps the report up to date in a terminal. A thread fetches it, so keys work while a node hangs.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::{Attribute, Print, SetAttribute};
use crossterm::terminal::{self, Clear, ClearType, DisableLineWrap, EnableLineWrap};
use crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{execute, queue};
use quorate_actors::monitoring::client_stats::Order;
use quorate_server::ui::ClusterTop;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::source::ReportSource;
use super::text;
use crate::cli::shared::output::{Failed, exit};

const REFRESH: Duration = Duration::from_secs(1);
/// From this age on, a report is marked as old. A node may wait 2 s for another before it answers.
const OLD: Duration = Duration::from_secs(4);
/// How long to wait for a key, before looking for a new report or size.
const KEY_WAIT: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
const CONTROL_C: u8 = 3;
const CONTROL_D: u8 = 4;

type Fetched = Result<ClusterTop, Failed>;

pub(super) struct Size {
    pub(super) width: usize,
    height: usize,
}

/// The terminal's size, or the traditional one if it reports none.
pub(super) fn size() -> Size {
    let known = terminal::size().ok().filter(|(width, height)| *width > 0 && *height > 0);
    let (width, height) = known.unwrap_or((80, 24));
    Size { width: width.into(), height: height.into() }
}

/// What is on the screen.
struct Shown {
    report: ClusterTop,
    received: Instant,
    order: Order,
    is_paused: bool,
    /// Why the report is out of date, if it is.
    trouble: Option<String>,
}

/// Shows the report until the user quits.
pub(super) fn show(source: ReportSource, report: ClusterTop, order: Order) -> Result<(), Failed> {
    let failed = |error| Failed::file("the terminal", &error);
    let is_stopped = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&is_stopped)).map_err(failed)?;
    }
    let (orders, reports) = start_fetching(source, order);
    let _screen = Screen::enter().map_err(failed)?;
    let mut shown =
        Shown { report, received: Instant::now(), order, is_paused: false, trouble: None };
    let mut drawn = Vec::new();
    while !is_stopped.load(Ordering::Relaxed) {
        reports.try_iter().try_for_each(|fetched| shown.take(fetched))?;
        let lines = shown.lines(&size());
        if lines != drawn {
            draw(&lines).map_err(failed)?;
            drawn = lines;
        }
        match next_key() {
            Some(b'q' | CONTROL_C | CONTROL_D) => break,
            Some(b' ') => shown.is_paused = !shown.is_paused,
            Some(b's') => _ = orders.send(shown.sort_by_next()),
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// Starts the thread that fetches reports. It fetches at once when it is sent a sort order, and
/// ends when the sender is dropped.
fn start_fetching(
    mut source: ReportSource,
    mut order: Order,
) -> (Sender<Order>, Receiver<Fetched>) {
    let (orders, wanted) = channel();
    let (fetched, reports) = channel();
    std::thread::spawn(move || {
        loop {
            match wanted.recv_timeout(REFRESH) {
                Ok(next) => order = wanted.try_iter().last().unwrap_or(next),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            drop(fetched.send(source.report(order)));
        }
    });
    (orders, reports)
}

impl Shown {
    fn take(&mut self, fetched: Fetched) -> Result<(), Failed> {
        match fetched {
            _ if self.is_paused => {}
            Ok(report) => {
                self.report = report;
                self.received = Instant::now();
                self.trouble = None;
            }
            Err(failed) if failed.exit == exit::UNREACHABLE => self.trouble = Some(failed.message),
            Err(failed) => return Err(failed),
        }
        Ok(())
    }

    fn sort_by_next(&mut self) -> Order {
        let later = Order::ALL.into_iter().skip_while(|order| *order != self.order);
        self.order = later.skip(1).chain(Order::ALL).next().unwrap_or_default();
        self.is_paused = false;
        self.order
    }

    /// A frozen node causes no error until the request times out, so the report's age counts too.
    fn warning(&self) -> Option<String> {
        let age = self.received.elapsed();
        let is_late = age >= OLD && !self.is_paused;
        let why = self.trouble.as_deref().or(is_late.then_some("waiting for a node's answer"))?;
        Some(format!("! These figures are {} s old: {why}", age.as_secs()))
    }

    fn lines(&self, size: &Size) -> Vec<String> {
        let mut lines = text::printable(self.warning().into_iter().collect());
        let height = size.height - 1;
        lines.extend(text::fitted(&self.report, size.width, height.saturating_sub(lines.len())));
        lines.resize(height, String::new());
        let pause = if self.is_paused { "go on (PAUSED)" } else { "pause" };
        lines.push(format!("q quit   s sort (by {})   space {pause}", self.order.name()));
        lines.iter().map(|line| line.chars().take(size.width).collect()).collect()
    }
}

fn draw(lines: &[String]) -> io::Result<()> {
    let mut out = Vec::new();
    for (row, (line, above)) in (0..).zip(lines.iter().zip([String::new()].iter().chain(lines))) {
        // A heading follows an empty line.
        let is_bold = above.is_empty() || line.starts_with('!');
        let weight = if is_bold { Attribute::Bold } else { Attribute::Reset };
        queue!(out, MoveTo(0, row), Clear(ClearType::CurrentLine), SetAttribute(weight))?;
        queue!(out, Print(line), SetAttribute(Attribute::Reset))?;
    }
    let mut stdout = io::stdout().lock();
    stdout.write_all(&out).and_then(|()| stdout.flush())
}

/// Waits briefly for a key. The end of the input counts as Ctrl-D.
fn next_key() -> Option<u8> {
    let stdin = io::stdin();
    let mut asked = [PollFd::new(&stdin, PollFlags::IN)];
    poll(&mut asked, Some(&KEY_WAIT)).ok().filter(|ready| *ready > 0)?;
    // Bypass the standard library, whose buffer would hide further keys from `poll`.
    let mut key = [0];
    Some(if rustix::io::read(&stdin, &mut key) == Ok(1) { key[0] } else { CONTROL_D })
}

/// Takes over the whole terminal. Dropping this restores the terminal.
struct Screen;

impl Screen {
    fn enter() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        let screen = Self;
        execute!(io::stdout(), EnterAlternateScreen, DisableLineWrap, Hide).map(|()| screen)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        drop(execute!(io::stdout(), Show, EnableLineWrap, LeaveAlternateScreen));
        drop(terminal::disable_raw_mode());
    }
}
