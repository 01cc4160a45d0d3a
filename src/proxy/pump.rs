//! Carries one direction of one connection: reads frames, applies the rules to each, and writes them
//! when they are due.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_raft::Random;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::frame::{Frame, kind, shortcut};
use super::rules::Rules;
use super::{Connection, Shared, Way};

/// The most bytes to buffer. Beyond this the sender has to wait.
const AHEAD_BYTES: usize = 64 << 20;

/// How many bytes arrive together under a bandwidth limit.
const PIECE_BYTES: usize = 4 << 10;

/// The most frames kept for replay.
const KEPT_FRAMES: usize = 256;

/// The first byte of a TLS handshake. No HTTP method starts with it.
const HANDSHAKE: u8 = 0x16;

/// How the incoming bytes are split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Framing {
    /// The HTTP head that precedes the frames.
    Head,
    /// Websocket frames.
    Frames,
    /// TLS records.
    Records,
    /// Raw bytes, because the connection is not a websocket.
    Raw,
}

/// Which rules apply to a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Treatment {
    /// Only the general rules.
    Plain,
    /// The frame waits until its kind of message is released.
    Held,
    /// The frame is a reply between nodes, so `late_replies` applies too.
    Reply,
}

/// Carries one direction of a connection.
pub(super) struct Pump {
    shared: Arc<Shared>,
    way: Way,
    reader: OwnedReadHalf,
    writer: OwnedWriteHalf,
    changed: watch::Receiver<u64>,
    silenced: watch::Receiver<[bool; 2]>,
    is_forward: bool,
    random: Random,
    framing: Framing,
    buffer: BytesMut,
    /// The frames in transit, by delivery time and sequence number.
    queue: BTreeMap<(Instant, u64), Bytes>,
    queued_bytes: usize,
    next: u64,
    /// The frames held until a rule is lifted.
    held: VecDeque<Bytes>,
    /// The number of the newest frame that was written.
    newest: u64,
    /// The delivery time of the last frame that must stay in order.
    latest: Instant,
    /// When the bandwidth limit allows the next bytes.
    free: Instant,
    kept: VecDeque<Bytes>,
}

impl Pump {
    pub(super) fn new(
        shared: &Arc<Shared>,
        connection: &Connection,
        number: u64,
        way: Way,
        reader: OwnedReadHalf,
        writer: OwnedWriteHalf,
    ) -> Self {
        let is_forward = way == connection.way;
        let stream = number.wrapping_mul(2) + u64::from(is_forward);
        Self {
            shared: Arc::clone(shared),
            way,
            reader,
            writer,
            changed: shared.changed.subscribe(),
            silenced: connection.silenced.subscribe(),
            is_forward,
            random: Random::new(shared.seed ^ stream.wrapping_mul(0x9E37_79B9_7F4A_7C15)),
            framing: Framing::Head,
            buffer: BytesMut::with_capacity(8 << 10),
            queue: BTreeMap::new(),
            queued_bytes: 0,
            next: 0,
            held: VecDeque::new(),
            newest: 0,
            latest: Instant::now(),
            free: Instant::now(),
            kept: VecDeque::new(),
        }
    }

    /// Runs until either end closes or a rule breaks the connection.
    pub(super) async fn run(mut self) {
        let mut is_open = true;
        while is_open || !self.queue.is_empty() || self.is_stuck() {
            if self.write_due().await.is_err() {
                return;
            }
            let next = self.queue.keys().next().map(|(at, _)| *at);
            tokio::select! {
                biased;
                _ = self.changed.changed() => self.rules_changed(),
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
                read = self.reader.read_buf(&mut self.buffer),
                    if is_open && self.queued_bytes < AHEAD_BYTES =>
                {
                    is_open = matches!(read, Ok(bytes) if bytes > 0);
                    if self.take().is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Whether a close must be withheld, because a cut or blocked way delivers nothing.
    fn is_stuck(&self) -> bool {
        let rules = self.shared.rules(self.way);
        self.is_cut(&rules) || rules.clogged || !self.held.is_empty()
    }

    fn is_cut(&self, rules: &Rules) -> bool {
        let [forward, back] = *self.silenced.borrow();
        rules.cut || if self.is_forward { forward } else { back }
    }

    /// Processes all complete frames in the buffer. An error breaks the connection.
    fn take(&mut self) -> Result<(), Broken> {
        let rules = self.shared.rules(self.way);
        loop {
            match self.framing {
                Framing::Head if self.buffer.first() == Some(&HANDSHAKE) => {
                    self.framing = Framing::Records;
                }
                Framing::Records => {
                    let Some(record) = Frame::take_record(&mut self.buffer) else { return Ok(()) };
                    self.decide(&rules, &record, Treatment::Plain)?;
                }
                Framing::Head => {
                    let Some(end) = end_of_head(&self.buffer) else { return Ok(()) };
                    let head = self.buffer.split_to(end).freeze();
                    let is_websocket = starts_websocket(&head);
                    self.framing = if is_websocket { Framing::Frames } else { Framing::Raw };
                    self.pass(&rules, &head, Treatment::Plain);
                }
                Framing::Raw if self.buffer.is_empty() => return Ok(()),
                Framing::Raw => {
                    let bytes = self.buffer.split().freeze();
                    self.pass(&rules, &bytes, Treatment::Plain);
                }
                Framing::Frames => {
                    let Some(frame) = Frame::take(&mut self.buffer) else { return Ok(()) };
                    self.take_frame(&rules, &frame)?;
                }
            }
        }
    }

    fn take_frame(&mut self, rules: &Rules, frame: &Frame) -> Result<(), Broken> {
        let between_nodes = matches!(self.way.from, super::Party::Node(_))
            && matches!(self.way.to, super::Party::Node(_));
        let messages = if between_nodes { frame.messages() } else { None };
        let Some(messages) = messages else {
            return self.decide(rules, frame, Treatment::Plain);
        };
        let kinds: Vec<String> = messages.iter().map(kind).collect();
        self.shared.count(self.way, |counts| {
            for kind in kinds.iter().cloned().chain(messages.iter().filter_map(shortcut)) {
                *counts.messages.entry(kind).or_default() += 1;
            }
        });
        if rules.hold.is_empty() && rules.late_replies.is_none() {
            return self.decide(rules, frame, Treatment::Plain);
        }
        // Only some kinds of message are held or delayed, so each gets its own frame.
        for (message, kind) in messages.iter().zip(&kinds) {
            let treatment = match kind {
                kind if rules.hold.contains(kind) => Treatment::Held,
                kind if kind.ends_with("Reply") => Treatment::Reply,
                _ => Treatment::Plain,
            };
            self.decide(rules, &frame.of_message(message), treatment)?;
        }
        Ok(())
    }

    /// Applies the random faults to a frame.
    fn decide(&mut self, rules: &Rules, frame: &Frame, treatment: Treatment) -> Result<(), Broken> {
        if !frame.is_data() {
            self.pass(rules, &frame.bytes, treatment);
            return Ok(());
        }
        if self.hits(rules.reset_millionths) {
            self.shared.count(self.way, |counts| counts.broken += 1);
            return Err(Broken);
        }
        if self.hits(rules.drop_millionths) {
            self.shared.count(self.way, |counts| counts.dropped += 1);
            return Ok(());
        }
        let mut bytes = frame.bytes.clone();
        if self.hits(rules.corrupt_millionths) {
            bytes = frame.corrupted(self.random.below(u64::MAX)).bytes;
            self.shared.count(self.way, |counts| counts.corrupted += 1);
        }
        self.pass(rules, &bytes, treatment);
        if self.hits(rules.double_millionths) {
            self.shared.count(self.way, |counts| counts.doubled += 1);
            self.pass(rules, &bytes, treatment);
        }
        if self.kept.len() == KEPT_FRAMES {
            self.kept.pop_front();
        }
        self.kept.push_back(bytes);
        Ok(())
    }

    /// Schedules bytes for delivery, unless a rule drops or holds them.
    fn pass(&mut self, rules: &Rules, bytes: &Bytes, treatment: Treatment) {
        if self.is_cut(rules) {
            self.shared.count(self.way, |counts| counts.dropped += 1);
            return;
        }
        self.queued_bytes += bytes.len();
        if rules.clogged || treatment == Treatment::Held {
            self.shared.count(self.way, |counts| counts.held += 1);
            self.held.push_back(bytes.clone());
            return;
        }
        let now = Instant::now();
        let mut at = now + rules.delay.draw(&mut self.random);
        let late = rules.late_replies.filter(|_| treatment == Treatment::Reply);
        let late = late.filter(|(share, _)| self.hits(*share));
        if let Some((_, delay)) = late {
            at += delay.draw(&mut self.random);
        } else if !rules.unordered || self.framing != Framing::Frames {
            at = at.max(self.latest);
            self.latest = at;
        }
        self.enqueue(at, bytes.clone());
    }

    fn enqueue(&mut self, at: Instant, bytes: Bytes) {
        self.next += 1;
        self.queue.insert((at, self.next), bytes);
    }

    /// Releases frames that are no longer held, and replays old frames if requested.
    fn rules_changed(&mut self) {
        let rules = self.shared.rules(self.way);
        if !rules.clogged && rules.hold.is_empty() {
            let now = Instant::now();
            self.latest = self.latest.max(now);
            for bytes in std::mem::take(&mut self.held) {
                self.enqueue(self.latest, bytes);
            }
        }
        if self.kept.is_empty() {
            return;
        }
        let Some(frames) = self.shared.state().replays.remove(&self.way) else { return };
        let frames = usize::try_from(frames).unwrap_or(usize::MAX).min(self.kept.len());
        for bytes in self.kept.iter().take(frames).cloned().collect::<Vec<_>>() {
            self.queued_bytes += bytes.len();
            self.enqueue(Instant::now(), bytes);
        }
        self.shared.count(self.way, |counts| counts.replayed += frames as u64);
    }

    /// Writes all frames that are due.
    async fn write_due(&mut self) -> io::Result<()> {
        while let Some(first) = self.queue.first_entry()
            && first.key().0 <= Instant::now()
        {
            let (due, number) = *first.key();
            let bytes = first.remove();
            self.queued_bytes -= bytes.len();
            let overtook = self.newest > number;
            self.newest = self.newest.max(number);
            self.shared.count(self.way, |counts| {
                counts.frames += 1;
                counts.bytes += bytes.len() as u64;
                counts.overtook += u64::from(overtook);
            });
            self.write_paced(due, bytes).await?;
        }
        Ok(())
    }

    /// Writes a frame. Under a bandwidth limit it arrives piece by piece, as on a narrow link.
    async fn write_paced(&mut self, due: Instant, mut bytes: Bytes) -> io::Result<()> {
        while !bytes.is_empty()
            && let Some(speed) = self.shared.rules(self.way).bytes_per_second
        {
            let piece = bytes.split_to(bytes.len().min(PIECE_BYTES));
            let micros = (piece.len() as u64 * 1_000_000).checked_div(speed).unwrap_or(0);
            self.free = self.free.max(due) + Duration::from_micros(micros);
            sleep_until(self.free).await;
            self.writer.write_all(&piece).await?;
        }
        self.writer.write_all(&bytes).await
    }

    fn hits(&mut self, millionths: u64) -> bool {
        millionths > 0 && self.random.below(1_000_000) < millionths
    }
}

/// A rule breaks the connection.
#[derive(Debug)]
struct Broken;

fn end_of_head(buffer: &[u8]) -> Option<usize> {
    buffer.windows(4).position(|four| four == b"\r\n\r\n").map(|place| place + 4)
}

/// Whether an HTTP head requests or accepts a websocket upgrade.
fn starts_websocket(head: &[u8]) -> bool {
    String::from_utf8_lossy(head).to_ascii_lowercase().contains("upgrade: websocket")
}
