//! One node: its Raft core, state machine and forwarder, connected as the actors connect them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::forward::{Config, Echoes, Forwarder, Route, out_of_space};
use quorate_core::kv::{Command, StateMachine, WriteOp, drawn};
use quorate_core::raft::{self, Boot, Input, Node, Persist, Refusal, RoleKind};
use quorate_core::types::{
    Entry, Index, Member, Membership, Moment, NodeId, Payload, Term, Ticket,
};
use quorate_core::wire::client::{AccessOp, ErrorCode, Failure, Grant, OpResult, Role, Token};
use quorate_core::wire::forward::{Answer, Request};

use super::Faults;
use super::checks::Checks;
use super::links::{Links, Packet, Sender};
use crate::chance::Chance;

/// No token, and the two that are created at these indexes of every log.
pub(super) const TOKENS: [u64; 3] = [0, 2, 3];
pub(super) const SESSION_TTL_MS: u64 = 60_000;

pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) state: StateMachine,
    pub(super) forwarder: Forwarder<u64>,
    /// Whether no fault excuses a failed or slow call on this node.
    pub(super) is_spared: bool,
    pub(super) frozen_until: Moment,
    pub(super) overloaded_until: Moment,
    pub(super) full_until: Moment,
    pub(super) connection: u64,
    pub(super) route_changed: Moment,
    route: Option<Route>,
    echoes: Echoes<u64>,
    takes_shortcuts: bool,
    config: Config,
    node: Node,
    disk: Boot,
    restarts: u64,
    last_ticket: u64,
    waiting: BTreeMap<Ticket, Sender>,
    answers: Vec<(Sender, Index, OpResult)>,
}

impl Server {
    pub(super) fn new(id: NodeId, faults: Faults, chance: &mut Chance) -> Self {
        let is_spared = faults != Faults::All;
        let mut limit = |tight| if is_spared || chance.percent(60) { 1_000 } else { tight };
        let config = Config {
            calls: usize::try_from(limit(10)).unwrap_or(usize::MAX),
            bytes: 1 << 20,
            window: limit(2),
            session_ttl_ms: SESSION_TTL_MS,
            max_sessions: limit(5),
            value_bytes: 100,
        };
        let disk = first_boot();
        Self {
            id,
            state: StateMachine::default(),
            forwarder: Forwarder::new(config),
            is_spared,
            frozen_until: Moment(0),
            overloaded_until: Moment(0),
            full_until: Moment(0),
            connection: 0,
            route_changed: Moment(0),
            route: None,
            echoes: Echoes::default(),
            takes_shortcuts: chance.percent(60),
            config,
            node: Node::new(raft::Config::new(id, chance.draw()), disk.clone(), Moment(0)),
            disk,
            restarts: 0,
            last_ticket: 0,
            waiting: BTreeMap::new(),
            answers: Vec::new(),
        }
    }

    pub(super) fn leads(&self) -> bool {
        self.node.status().role == RoleKind::Leader
    }

    /// Crashes now, and starts again at the given time.
    pub(super) fn restart(&mut self, at: Moment, chance: &mut Chance) {
        self.node = Node::new(raft::Config::new(self.id, chance.draw()), self.disk.clone(), at);
        self.state = StateMachine::default();
        self.forwarder = Forwarder::new(self.config);
        self.waiting.clear();
        self.echoes = Echoes::default();
        self.restarts += 1;
        self.frozen_until = at;
    }

    pub(super) fn propose_itself(&mut self, now: Moment, command: &Command) {
        self.propose(now, command.encode());
    }

    pub(super) fn step(
        &mut self,
        now: Moment,
        links: &mut Links,
        checks: &mut Checks,
        chance: &mut Chance,
    ) -> Result<(), String> {
        self.node.step(now, Input::Shortcuts(self.takes_shortcuts));
        for packet in links.receive(now, self.id) {
            self.receive(now, packet);
        }
        self.drain_raft(now, links, checks)?;
        let raft::Status { leader, term, .. } = self.node.status();
        for (to, index, result) in self.answers.drain(..) {
            let remote = (to.node != self.id).then_some(term);
            let answer = Box::new(Answer { tag: to.tag, index, result });
            links.send(now, self.id, to.node, Packet::Answer(to, remote, answer));
        }
        let route = leader.map(|leader| Route { leader, term, connection: self.connection });
        if std::mem::replace(&mut self.route, route) != route {
            self.route_changed = now;
        }
        self.forwarder.applied(self.state.applied());
        let effects = self.forwarder.drain(now, route, || drawn(chance.draw()));
        for (tag, request) in effects.requests {
            let leader = leader.ok_or("a request is sent without a route")?;
            if let Request::Propose(command) = &request
                && self.takes_shortcuts
                && leader != self.id
            {
                self.echoes.expect(now, command, tag);
            }
            let sender = Sender { node: self.id, restarts: self.restarts, tag };
            links.send(now, self.id, leader, Packet::Request(sender, request));
        }
        if let Some(position) = effects.committed {
            self.node.step(now, Input::Committed(position));
        }
        effects.finished.iter().try_for_each(|finished| checks.answered(now, self, finished))
    }

    fn receive(&mut self, now: Moment, packet: Packet) {
        match packet {
            Packet::Raft(from, message) => self.node.step(now, Input::Received { from, message }),
            Packet::Request(sender, _) if now < self.overloaded_until => {
                self.refuse(sender, ErrorCode::Overloaded);
            }
            Packet::Request(sender, _) if now < self.full_until => {
                self.answers.push((sender, Index(0), Err(out_of_space("simulated"))));
            }
            Packet::Request(sender, Request::Propose(command)) => {
                let ticket = self.propose(now, command);
                self.waiting.insert(ticket, sender);
                self.node.step(now, Input::Expedite);
            }
            Packet::Request(sender, _) => self.refuse(sender, ErrorCode::Unsupported),
            Packet::Answer(to, remote, answer) if to.restarts == self.restarts => {
                self.forwarder.answered(now, *answer, remote);
            }
            Packet::Answer(..) => {}
        }
    }

    fn propose(&mut self, now: Moment, command: Bytes) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.node.step(now, Input::Propose(vec![(ticket, command)]));
        ticket
    }

    fn refuse(&mut self, sender: Sender, code: ErrorCode) {
        self.answers.push((sender, Index(0), Err(Failure::new(code, "simulated"))));
    }

    fn drain_raft(
        &mut self,
        now: Moment,
        links: &mut Links,
        checks: &mut Checks,
    ) -> Result<(), String> {
        let mut effects = self.node.drain(now);
        if let Some(mut persist) = effects.persist {
            effects.messages.append(&mut persist.then);
            self.persist(now, persist);
        }
        for (to, message) in effects.messages {
            links.send(now, self.id, to, Packet::Raft(self.id, message));
        }
        for (ticket, refusal) in effects.refused {
            let Some(sender) = self.waiting.remove(&ticket) else { continue };
            let is_unknown = refusal == Refusal::Unknown;
            self.refuse(
                sender,
                if is_unknown { ErrorCode::UnknownOutcome } else { ErrorCode::NoLeader },
            );
        }
        let Some(apply) = effects.apply else { return Ok(()) };
        for entry in &apply.entries {
            checks.applied(self.id, entry)?;
            let result = self.state.apply(entry);
            if let Some(result) = result.clone()
                && let Some(tag) = self.echoes.applied(entry, &result)
            {
                self.forwarder.answered(now, Answer { tag, index: entry.index, result }, None);
            }
            let ticket = apply.waiting.iter().find(|(index, _)| *index == entry.index);
            let sender = ticket.and_then(|(_, ticket)| self.waiting.remove(ticket));
            self.answers.extend(sender.zip(result).map(|(to, result)| (to, entry.index, result)));
        }
        self.node.step(now, Input::Applied { index: self.state.applied() });
        Ok(())
    }

    fn persist(&mut self, now: Moment, persist: Persist) {
        self.disk.hard_state = persist.hard_state.unwrap_or(self.disk.hard_state);
        if let Some(from) = persist.truncate_from {
            self.disk.entries.retain(|entry| entry.index < from);
        }
        self.disk.entries.extend(persist.entries);
        self.node.step(now, Input::Persisted { seq: persist.seq });
    }
}

pub(super) fn token_name(token: u64) -> String {
    format!("token-{token}")
}

pub(super) fn access(op: AccessOp) -> Command {
    Command::Write {
        session: 0,
        id: 0,
        acked: 0,
        value_bytes: 0,
        op: WriteOp::Access(Box::new(op)),
    }
}

fn first_boot() -> Boot {
    let member = |id| Member::voter(NodeId(id), String::new(), String::new());
    let mut boot = Boot::first(Membership::of((1..=3).map(member).collect()));
    for number in TOKENS.into_iter().skip(1) {
        let name = token_name(number);
        let hash = crate::warden::hash(number);
        let token = Token { name, grant: Grant::of(Role::Writer), ends_at: 0 };
        let payload = Payload::Command(access(AccessOp::Create { token, hash }).encode());
        boot.entries.push(Entry { term: Term(1), index: Index(number), payload });
    }
    boot
}
