//! The load generator: one loop that submits all clients' requests and reads their outcomes from
//! one queue.
//!
//! In a closed loop, each reply triggers its client's next request, so a fixed number is in flight.
//! In an open loop, requests follow a schedule. A request that is due waits if too many are in
//! flight, and the wait counts towards its latency.
//!
//! The loop reads the clock once per batch of outcomes and uses one table slot per request, because
//! at about 100,000 requests a second the generator is the largest cost.

use std::io;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use quorate_client::{Client, Outcomes, Tagged};

use super::measurements::{Measurements, Span};
use super::schedule::Schedule;
use super::settings::Settings;
use super::timer::Timer;
use super::workload::{Asked, Workload};
use crate::Error;

/// The shortest timer, in nanoseconds. More precision is not worth the cost.
const TICK: u64 = 50_000;
/// The most outcomes taken at once.
const BATCH: usize = 4_096;

/// A request in flight.
#[derive(Clone, Copy, Debug, Default)]
struct Request {
    due: u64,
    client: usize,
    asked: Asked,
}

/// The state of the load generator. Times are nanoseconds since `origin`.
pub(super) struct Load<'a> {
    clients: &'a [Client],
    workload: Workload,
    outcomes: Outcomes,
    requests: Vec<Request>,
    /// The free slots of `requests`.
    free: Vec<usize>,
    /// How many more requests each client may send.
    room: Vec<usize>,
    /// The client whose turn it is in an open loop.
    turn: usize,
    origin: Instant,
    record: Measurements,
}

impl<'a> Load<'a> {
    pub(super) fn new(
        settings: &Settings,
        clients: &'a [Client],
        workload: Workload,
        origin: Instant,
    ) -> Self {
        let from = nanos(settings.warm_up);
        let span = Span { from, until: from + nanos(settings.time) };
        Self {
            clients,
            workload,
            outcomes: Outcomes::new(),
            requests: vec![Request::default(); settings.outstanding],
            free: (0..settings.outstanding).rev().collect(),
            room: (0..clients.len()).map(|number| settings.share(number)).collect(),
            turn: 0,
            origin,
            record: Measurements::new(span),
        }
    }

    /// Runs until the time is up and all requests in flight have ended.
    ///
    /// # Errors
    /// If the timer cannot be created.
    pub(super) async fn run(mut self, schedule: Option<Schedule>) -> io::Result<Measurements> {
        match schedule {
            None => self.closed().await,
            Some(schedule) => self.open(schedule).await?,
        }
        Ok(self.record)
    }

    async fn closed(&mut self) {
        for client in 0..self.clients.len() {
            let now = self.now();
            while self.room.get(client).is_some_and(|room| *room > 0) {
                self.send(client, now);
            }
        }
        let mut taken = Vec::with_capacity(BATCH);
        while self.in_flight() > 0 {
            self.outcomes.take(&mut taken, BATCH).await;
            let now = self.now();
            for outcome in taken.drain(..) {
                let client = self.ended(outcome, now);
                if now < self.record.span.until {
                    self.send(client, now);
                }
            }
            self.note_the_end(now);
        }
    }

    async fn open(&mut self, mut schedule: Schedule) -> io::Result<()> {
        let mut timer = Timer::new()?;
        let mut set_to = None;
        let mut taken = Vec::with_capacity(BATCH);
        let until = self.record.span.until;
        loop {
            let now = self.now();
            // Requests still unsent when the time is up are counted, but not sent.
            while now < until && schedule.next() <= now && !self.free.is_empty() {
                let due = schedule.next();
                self.send_in_turn(due);
                self.record.sent(due, now);
                schedule.advance();
            }
            self.note_the_end(now);
            if now >= until && self.in_flight() == 0 {
                break;
            }
            // Without a free slot, the next request waits for a reply rather than for the timer.
            let next = schedule.next().max(now + TICK).min(until);
            let wakes = now < until && !self.free.is_empty();
            if wakes && set_to != Some(schedule.next()) {
                timer.set(Duration::from_nanos(next.saturating_sub(self.now())))?;
                set_to = Some(schedule.next());
            }
            tokio::select! {
                _ = self.outcomes.take(&mut taken, BATCH) => {}
                fired = timer.fired(), if wakes => {
                    fired?;
                    set_to = None;
                }
            }
            let now = self.now();
            for outcome in taken.drain(..) {
                self.ended(outcome, now);
            }
        }
        self.record.unsent = schedule.left(self.record.span.from, until);
        Ok(())
    }

    fn now(&self) -> u64 {
        nanos(self.origin.elapsed())
    }

    fn in_flight(&self) -> usize {
        self.requests.len() - self.free.len()
    }

    /// Records how many requests were in flight when the time ran out.
    fn note_the_end(&mut self, now: u64) {
        if now >= self.record.span.until && self.record.unanswered.is_none() {
            self.record.unanswered = Some(self.in_flight() as u64);
        }
    }

    /// Sends from the next client that has room. One must exist, because every slot belongs to a
    /// client.
    fn send_in_turn(&mut self, due: u64) {
        while self.room.get(self.turn).is_none_or(|room| *room == 0) {
            self.turn = (self.turn + 1) % self.clients.len();
        }
        self.send(self.turn, due);
        self.turn = (self.turn + 1) % self.clients.len();
    }

    fn send(&mut self, client: usize, due: u64) {
        let Some(slot) = self.free.pop() else { return };
        let (asked, op) = self.workload.next();
        self.requests[slot] = Request { due, client, asked };
        self.room[client] -= 1;
        self.clients[client].submit_to(&self.outcomes, slot as u64, op, None);
    }

    /// Records an outcome, and returns the index of its client.
    fn ended(&mut self, (tag, result): Tagged, now: u64) -> usize {
        let slot = usize::try_from(tag).expect("tags are places in memory");
        let Request { due, client, asked } = self.requests[slot];
        self.free.push(slot);
        self.room[client] += 1;
        let ended = self.workload.answered(asked, result);
        self.record.ended(due, now, asked.is_read, &ended);
        client
    }
}

/// Writes every key once.
///
/// # Errors
/// The error of the first failed write.
pub(super) async fn fill(
    settings: &Settings,
    clients: &[Client],
    workload: &mut Workload,
    bar: &ProgressBar,
) -> Result<(), Error> {
    let mut outcomes = Outcomes::new();
    let mut taken = Vec::new();
    let mut in_flight = 0;
    let mut keys = (0..settings.keys).zip(clients.iter().cycle());
    loop {
        while in_flight < settings.outstanding
            && let Some((key, client)) = keys.next()
        {
            client.submit_to(&outcomes, key, workload.put(key), None);
            in_flight += 1;
        }
        if in_flight == 0 {
            return Ok(());
        }
        in_flight -= outcomes.take(&mut taken, BATCH).await;
        bar.inc(taken.len() as u64);
        for (key, result) in taken.drain(..) {
            workload.filled(key, &result?);
        }
    }
}

pub(super) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
