//! The client's background task, which owns the session, the socket and the clock.
//!
//! The session decides on retries and failover, without I/O, in `src/protocol/client/`. Its pauses
//! are in `src/protocol/client/backoff.rs`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::client::{Action, Outcome, Resume, Session};
use quorate_protocol::types::{Moment, NodeId, StoreId};
use quorate_protocol::wire::client::{Limits, Op, Success, Wait};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::clock::Suspends;
use crate::deliver_outcomes::Reply;
use crate::error::FORGOTTEN;
use crate::give_up_in_outage::Outage;
use crate::guarded_block::{Block, GuardedWrites};
use crate::link::{Link, reason_to_leave};
use crate::socket::Event;
use crate::stale::StaleReads;
use crate::token_rotation::Rotation;
use crate::waiting::{Waiter, Waiters};

/// How often a client asks for the members, so that it hears of new ones without reconnecting.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(30);

/// A request from a client handle to the task.
#[derive(Debug)]
pub(crate) enum Command {
    /// Executes an operation, unless one of the blocks is lost first.
    Call { op: Op, deadline: Instant, reply: Reply, blocks: Vec<Arc<Block>> },
    /// Resolves a write whose outcome was unknown.
    Resolve { session: u64, id: u64, deadline: Instant, reply: Reply, blocks: Vec<Arc<Block>> },
    /// Begins a wait, which lasts for as long as the waiter has a receiver.
    Wait { wait: Wait, waiter: Waiter },
    /// Asks for the members, but replies as soon as a node has accepted the client.
    AwaitWelcome { deadline: Instant, reply: Reply },
    /// Asks whether no node has served the client for a long time.
    CheckOutage { reply: oneshot::Sender<bool> },
    /// Describes the current connection, and the store that it reaches.
    Describe { reply: oneshot::Sender<(Connection, StoreId)> },
}

/// The client's session, and the node that it connected to most recently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The session, if there is one. Another process can resume it.
    pub session: Option<Resume>,
    /// The address that the client is connected or connecting to.
    pub address: Option<String>,
    /// The node that most recently accepted the client.
    pub node: Option<NodeId>,
    /// The cluster's name, as reported by that node.
    pub cluster: String,
    /// That node's version.
    pub version: String,
    /// That node's limits.
    pub limits: Limits,
}

/// The state of the background task.
pub(crate) struct Driver {
    session: Session,
    link: Link,
    probe: Link,
    stale: StaleReads,
    /// The token of a waiting [`Command::AwaitWelcome`].
    awaits_welcome: Option<u64>,
    rotation: Rotation,
    outage: Outage,
    /// When to ask for the members next; `None` if the client does not keep up with them.
    members_due: Option<Instant>,
    commands: mpsc::Receiver<Command>,
    waiting: HashMap<u64, Reply>,
    waiters: Waiters,
    guarded: GuardedWrites,
    origin: Instant,
    suspends: Suspends,
}

enum Wake {
    Command(Option<Command>),
    Socket(Event),
    Probe(Event),
    Side(Event),
    /// The caller of the wait with this token has dropped it.
    Dropped(u64),
    Due,
}

impl Driver {
    pub(crate) fn new(
        session: Session,
        link: Link,
        stale: StaleReads,
        follows_members: bool,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        let probe = link.sibling("probe");
        let rotation = Rotation::new(Moment(0));
        let waiting = HashMap::new();
        Self {
            session,
            link,
            probe,
            stale,
            awaits_welcome: None,
            rotation,
            outage: Outage::new(),
            members_due: follows_members.then(|| Instant::now() + MEMBERS_INTERVAL),
            commands,
            waiting,
            waiters: Waiters::default(),
            guarded: GuardedWrites::default(),
            origin: Instant::now(),
            suspends: Suspends::new(),
        }
    }

    /// Runs until no handle is left and every call has ended.
    pub(crate) async fn run(mut self) {
        let mut handles = true;
        self.carry_out(None);
        while handles || !self.is_idle() {
            let wake_at = self.session.wake_at().into_iter().chain(self.stale.wake_at()).min();
            let wake_at = wake_at.map(|at| self.instant(at));
            let rotate_at = self.link.token().is_some().then(|| self.instant(self.rotation.due));
            let wake_at = wake_at.into_iter().chain(rotate_at).chain(self.members_due).min();
            let wake = tokio::select! {
                command = self.commands.recv(), if handles => Wake::Command(command),
                event = self.link.event() => Wake::Socket(event),
                event = self.probe.event() => Wake::Probe(event),
                event = self.stale.side_event() => Wake::Side(event),
                Some(token) = self.waiters.next_dropped() => Wake::Dropped(token),
                () = sleep_until(wake_at) => Wake::Due,
            };
            if self.suspends.has_woken_up() {
                self.session.woke_up();
            }
            let mut frame = None;
            match wake {
                Wake::Command(None) => handles = false,
                Wake::Command(Some(command)) => self.handle_commands(command),
                Wake::Socket(Event::Connected) => {
                    self.session.connected_after(
                        self.now(),
                        self.link.address(),
                        self.link.opening(),
                    );
                }
                Wake::Socket(Event::Arriving) => self.session.arriving(self.now()),
                Wake::Socket(Event::Frame(bytes)) => {
                    self.session.frame(self.now(), frame.insert(bytes));
                }
                Wake::Socket(Event::Lost(reason)) => self.session.disconnected(self.now(), &reason),
                Wake::Probe(event) => self.probed(event),
                Wake::Side(event) => {
                    let now = self.now();
                    self.stale.handle_side_event(&mut self.session, now, event);
                }
                Wake::Dropped(token) => self.session.end_wait(self.now(), token),
                Wake::Due => {
                    let now = self.now();
                    self.session.tick(now);
                    self.stale.tick(&mut self.session, now);
                }
            }
            self.ask_for_members();
            self.carry_out(frame.as_ref());
            self.report_welcome();
            self.rotate_token();
            self.outage.observe(self.session.is_open());
        }
        self.link.close().await;
    }

    fn probed(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Connected => self.session.probe_connected(now, self.probe.address()),
            Event::Frame(frame) => self.session.probe_frame(now, &frame),
            Event::Arriving => {}
            Event::Lost(_) => self.session.probe_lost(now),
        }
    }

    fn now(&self) -> Moment {
        self.moment(Instant::now())
    }

    fn moment(&self, at: Instant) -> Moment {
        Moment(0) + at.saturating_duration_since(self.origin)
    }

    fn instant(&self, at: Moment) -> Instant {
        // Round up, so that the deadline has passed when the timer fires.
        self.origin + at.since(Moment(0)) + Duration::from_micros(1)
    }

    /// Handles all queued commands, so that their requests are sent in one batch.
    fn handle_commands(&mut self, command: Command) {
        let now = self.now();
        let mut next = Some(command);
        while let Some(command) = next {
            if let Command::Call { reply, .. } | Command::Resolve { reply, .. } = &command
                && reply.is_traced()
            {
                self.session.count_attempts();
            }
            match command {
                Command::Call { op, deadline, reply, .. } if self.stale.takes(&op) => {
                    let deadline = self.moment(deadline);
                    self.stale.submit(&mut self.session, now, op, deadline, reply);
                }
                Command::Call { op: Op::Bye, deadline, reply, .. } if self.is_idle() => {
                    self.say_bye(deadline, reply);
                }
                Command::Call { op, deadline, reply, blocks } => {
                    let token = self.session.submit(now, op, self.moment(deadline));
                    self.guarded.add(blocks, token);
                    self.waiting.insert(token, reply);
                }
                Command::Resolve { session, id, deadline, reply, blocks } => {
                    match self.session.resolve(now, session, id, self.moment(deadline)) {
                        Some(token) => {
                            self.guarded.add(blocks, token);
                            self.waiting.insert(token, reply);
                        }
                        None => reply.send(Outcome::Unknown {
                            session,
                            id,
                            reason: FORGOTTEN.to_owned(),
                        }),
                    }
                }
                Command::Wait { wait, waiter } => {
                    self.waiters.add(self.session.wait(now, wait), waiter);
                }
                Command::AwaitWelcome { deadline, reply } => {
                    let token = self.session.submit(now, Op::Members, self.moment(deadline));
                    self.waiting.insert(token, reply);
                    self.awaits_welcome = Some(token);
                }
                Command::CheckOutage { reply } => _ = reply.send(self.outage.is_long()),
                Command::Describe { reply } => {
                    let store = self.session.welcome().map_or(0, |welcome| welcome.store);
                    let _ = reply.send((self.describe(), StoreId(store)));
                }
            }
            next = self.commands.try_recv().ok();
        }
    }

    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.stale.is_empty()
    }

    fn say_bye(&mut self, deadline: Instant, reply: Reply) {
        let token = self.session.submit(self.now(), Op::Bye, self.moment(deadline));
        self.waiting.insert(token, reply);
        self.carry_out(None);
        if self.session.is_open() && self.link.hand_over_bye() {
            self.complete(token, Outcome::Done(Success::Empty));
        }
    }

    /// The session learns the addresses from the reply. Nobody waits for it.
    fn ask_for_members(&mut self) {
        let now = Instant::now();
        let Some(due) = self.members_due.as_mut().filter(|due| **due <= now) else { return };
        *due = now + MEMBERS_INTERVAL;
        if self.session.is_open() {
            self.session.submit(self.now(), Op::Members, self.moment(now + MEMBERS_INTERVAL));
        }
    }

    fn report_welcome(&mut self) {
        let token = self.awaits_welcome.take_if(|_| self.session.is_open());
        if let Some(reply) = token.and_then(|token| self.waiting.remove(&token)) {
            reply.send(Outcome::Done(Success::Empty));
        }
    }

    fn rotate_token(&mut self) {
        if self.link.token().is_none() {
            return;
        }
        if self.rotation.step(self.now(), &mut self.session, &mut self.link) {
            let reason = "the token has been replaced";
            self.link.update_token();
            self.link.leave(reason);
            self.stale.close_side(reason);
        }
        self.carry_out(None);
    }

    /// Executes the session's actions. `frame` is the message that caused them, if any.
    fn carry_out(&mut self, frame: Option<&Bytes>) {
        self.guarded.withdraw_lost(&mut self.session, |token| self.waiting.contains_key(&token));
        while let Some(action) = self.session.poll() {
            match action {
                Action::Connect(dial) => self.link.race(dial),
                Action::Probe(dial) => {
                    // The token may have been replaced since the last probe.
                    self.probe = self.link.sibling("probe");
                    self.probe.race(dial);
                }
                Action::SendProbe(message) => self.probe.send(message),
                Action::EndProbe => self.probe.finish(),
                Action::Disconnect if self.session.has_moved() => {
                    self.link.leave("another node is faster");
                }
                Action::Disconnect if self.session.has_lapsed() => {
                    self.link
                        .leave("the client has not run for a while, so it confirms its session");
                }
                Action::Disconnect => self.link.leave(&reason_to_leave(frame)),
                Action::Send(message) => {
                    self.link.send(message);
                    self.count_attempts();
                }
                Action::Waited { token, result } => self.waiters.report(token, result),
                Action::Complete { token, outcome } => {
                    if matches!(outcome, Outcome::Unknown { .. }) {
                        self.rotation.last_unknown = self.now();
                    }
                    self.complete(token, outcome);
                }
            }
        }
    }

    fn count_attempts(&mut self) {
        while let Some(token) = self.session.take_attempt() {
            if let Some(reply) = self.waiting.get(&token).or_else(|| self.stale.reply_of(token)) {
                reply.count_attempt();
            }
        }
    }

    fn complete(&mut self, token: u64, outcome: Outcome) {
        if let Some(reply) = self.waiting.remove(&token) {
            self.stale.observe(&outcome);
            return reply.send(outcome);
        }
        if matches!(outcome, Outcome::Done(Success::Members(_))) {
            return self.stale.observe(&outcome);
        }
        let now = self.now();
        self.stale.complete(&mut self.session, now, token, outcome);
    }

    fn describe(&self) -> Connection {
        let welcome = self.session.welcome();
        let text = |field: Option<&String>| field.cloned().unwrap_or_default();
        let next_id = self.session.next_id();
        let session = self.session.session().filter(|session| *session != 0);
        Connection {
            session: session.map(|session| Resume { session, next_id }),
            address: self.session.address().map(str::to_owned),
            node: welcome.map(|welcome| welcome.node),
            cluster: text(welcome.map(|welcome| &welcome.cluster)),
            version: text(welcome.map(|welcome| &welcome.version)),
            limits: welcome.map(|welcome| welcome.limits).unwrap_or_default(),
        }
    }
}

pub(crate) async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
