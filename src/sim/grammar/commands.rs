//! Draws commands, and decides which session and token send them.

use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::{AccessOp, Grant, Mode, Role, Token, TokenHash};
use quorate_state::kv::{Command, Retention, WriteOp, drawn};

use super::operands::{AMPLE_BYTES, Draw};

impl Draw<'_> {
    /// Draws the next command. It may repeat one that was `sent` before.
    pub(super) fn command(&mut self, sent: &[Command]) -> Command {
        let command = match self.chance.below(100) {
            0..7 => return self.clock(),
            7..10 => return self.upkeep(),
            10..14 if self.profile.queue_percent > 0 => return self.due(),
            14..20 => return self.retry(sent),
            20..27 => self.about_session(),
            _ => self.write_command(),
        };
        self.with_token(command)
    }

    /// Advances the clock, often to the next deadline or right beside it.
    fn clock(&mut self) -> Command {
        let left = self.oracle.times_left_ms().filter(|left_ms| *left_ms < 100_000);
        let deadline = if self.flag() { self.one_of(left) } else { left.min() };
        let advance_ms = match deadline.filter(|_| self.chance.percent(65)) {
            Some(left_ms) => self.near(left_ms),
            None => self.chance.pick(&[0, 1, 1, 300, 1_000]),
        };
        Command::Clock { advance_ms, renewed: self.some(2, Self::lease) }
    }

    fn due(&mut self) -> Command {
        let times: Vec<u64> = self.items().iter().map(|item| item.reported.due_ms).collect();
        let due_ms = self.one_of(times.into_iter().filter(|due_ms| *due_ms > 0));
        Command::Due { unix_ms: self.near(due_ms.unwrap_or(self.unix_ms())) }
    }

    /// A command that a leader proposes by itself.
    fn upkeep(&mut self) -> Command {
        match self.chance.below(8) {
            0 => self.history(),
            1..4 => Command::Retain(self.retention()),
            4 => Command::LimitReplies { bytes: self.chance.pick(&[0, 192, 800, 2_000, 30_000]) },
            5 => {
                let number = StoreId(drawn(self.chance.draw()));
                Command::NameStore { number, revision: self.chance.pick(&[0, 1 << 40]) }
            }
            _ => Command::Time { unix_ms: self.unix_ms() },
        }
    }

    pub(super) fn history(&mut self) -> Command {
        let is_off = self.profile.has_short_history() && self.chance.percent(20);
        let bytes = if is_off { 0 } else { self.profile.history_bytes };
        Command::KeepHistory { bytes, stores_prefixes: self.chance.percent(80) }
    }

    fn retention(&mut self) -> Retention {
        let is_short = self.profile.has_short_history();
        Retention {
            recent_ms: self.chance.pick(&[0, 2_000]),
            recent_bytes: self.chance.pick(&[0, 50_000]),
            removal_bytes: self.chance.pick(&[0, 50_000]),
            memory_bytes: if is_short { self.chance.pick(&[5_000, 50_000]) } else { AMPLE_BYTES },
            quota_bytes: AMPLE_BYTES,
        }
    }

    /// Sends a recent write again. It may acknowledge more, have another time, or be another write.
    fn retry(&mut self, sent: &[Command]) -> Command {
        let in_session = |it: &&Command| matches!(inner(it), Command::Write { session: 1.., .. });
        let first = self.one_of(sent.iter().rev().filter(in_session).take(4));
        let Some(Command::Write { session, id, value_bytes, op, .. }) = first.map(inner) else {
            return self.clock();
        };
        let mut op = if self.chance.percent(20) { self.write() } else { op.clone() };
        let unix_ms = self.unix_ms();
        op.set_time(|| unix_ms);
        if let WriteOp::GrantLease { lease, .. } = &mut op
            && *lease >> 52 == 1
        {
            *lease = drawn(self.chance.draw());
        }
        let acked = self.acked(*id);
        let (session, id, value_bytes) = (*session, *id, *value_bytes);
        self.with_token(Command::Write { session, id, acked, value_bytes, op })
    }

    fn about_session(&mut self) -> Command {
        let (session, newest) = self.session();
        let wants_more = self.oracle.sessions().count() < 2;
        match self.chance.below(if wants_more { 20 } else { 8 }) {
            0 => Command::CloseSession { session },
            1 | 2 => Command::KeepAlive { session },
            3..7 => Command::Resolve { session, id: self.id_near(newest) },
            _ => Command::OpenSession {
                ttl_ms: self.chance.pick(&[1_000, 3_000, 9_000, u64::MAX]),
                window: self.chance.pick(&[0, 1, 2, 4, 12]),
                max_sessions: self.chance.pick(&[1, 3, 3, 4]),
                number: self.chance.pick(&[0, 0, drawn(0), drawn(u64::MAX)]),
            },
        }
    }

    /// A session that mostly exists, and the highest id that it knows.
    fn session(&mut self) -> (u64, u64) {
        let existing = self.one_of(self.oracle.sessions()).filter(|_| self.chance.percent(97));
        existing.map_or((self.chance.pick(&[0, 0, 0, 0, drawn(0)]), 0), |it| (it.0, it.2))
    }

    fn id_near(&mut self, newest: u64) -> u64 {
        newest.saturating_add_signed(self.chance.pick(&[-4, -2, -1, 0, 0, 1, 2]))
    }

    fn acked(&mut self, id: u64) -> u64 {
        if self.chance.percent(70) { 0 } else { self.id_near(id.saturating_sub(1)) }
    }

    fn write_command(&mut self) -> Command {
        let op = self.write();
        let in_session = self.chance.percent(self.profile.session_percent);
        let (session, newest) = if in_session { self.session() } else { (0, 0) };
        let id = if self.chance.percent(90) { newest + 1 } else { self.id_near(newest) };
        let value_bytes = match &op {
            WriteOp::Append { key, value } if self.flag() => {
                let length = self.entry(key).map_or(0, |entry| entry.value.len()) + value.len();
                self.near(length as u64)
            }
            _ => self.chance.pick(&[300, 40_000, 40_000, 40_000]),
        };
        Command::Write { session, id, acked: self.acked(id), value_bytes, op }
    }

    /// Mostly uses the token that has opened the command's session, and sometimes one that is gone.
    fn with_token(&mut self, command: Command) -> Command {
        let percent = if self.oracle.mode() == Mode::Off { 50 } else { 90 };
        if !self.profile.has_tokens || !self.chance.percent(percent) {
            return command;
        }
        let is_used =
            |number: u64| matches!(command, Command::Write { session, .. } if session == number);
        let owner = self.oracle.sessions().find(|it| is_used(it.0) && it.1 != 0).map(|it| it.1);
        let tokens = self.oracle.tokens();
        let any = self.one_of(tokens.keys().copied());
        let token = match self.chance.below(20) {
            0 => Some(self.chance.between(1, 20)),
            1..4 => any,
            _ => owner.or(any),
        };
        match token.filter(|it| tokens.get(it).is_none_or(|it| may_send(&it.grant, &command))) {
            Some(token) => Command::By { token, command: Box::new(command) },
            None => command,
        }
    }

    pub(super) fn access(&mut self) -> AccessOp {
        let name = self.chance.pick(&["ann", "bob", "cy"]).to_owned();
        let role = self.chance.pick(&[Role::Writer, Role::Operator, Role::Admin, Role::Admin]);
        let prefixes = self.some(1, |draw| draw.chance.pick(&["a", "a/", "b"]).into());
        let ends_at = self.chance.pick(&[0, 0, 0, 2_000_000_000, 2_000_000_001]);
        match self.chance.below(10) {
            0 => AccessOp::Revoke(name),
            1 | 2 => AccessOp::Set(self.chance.pick(&Mode::ALL)),
            3 => AccessOp::Grant { name, role: self.maybe(|_| role), prefixes },
            4 | 5 => {
                let old_ends_at = self.chance.pick(&[0, 1_999_999_999, 2_000_000_001]);
                AccessOp::Rotate { name, hash: self.secret(), old_ends_at, ends_at }
            }
            _ => {
                let token = Token { name, grant: Grant { role, prefixes }, ends_at };
                AccessOp::Create { token, hash: self.secret() }
            }
        }
    }

    fn secret(&mut self) -> TokenHash {
        crate::token_workload::hash(self.chance.draw())
    }
}

fn inner(command: &Command) -> &Command {
    if let Command::By { command, .. } = command { command } else { command }
}

/// Whether the oracle knows what this token may do with the command. The node that takes a request
/// checks most rights, and the large simulation covers that.
fn may_send(grant: &Grant, command: &Command) -> bool {
    let Command::Write { op, .. } = command else { return true };
    match op {
        WriteOp::Put { .. } | WriteOp::GrantLease { .. } | WriteOp::RevokeLease { .. } => true,
        WriteOp::SetQuota { .. } => *grant == Grant::all(),
        WriteOp::Access(op) if matches!(**op, AccessOp::Create { .. } | AccessOp::Revoke(_)) => {
            true
        }
        _ => grant.prefixes.is_empty(),
    }
}
