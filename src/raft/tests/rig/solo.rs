//! Drives a single node.

use super::cluster::foreign;
use crate::types::{HardState, Index, Member, Membership, Moment, NodeId, Position, Term};
use crate::{AppendOutcome, Boot, Config, Effects, Input, Message, Node};

#[derive(Clone, Debug)]
pub(crate) struct Solo {
    pub(crate) node: Node,
    /// Virtual milliseconds.
    pub(crate) now: u64,
    /// The number of the last `Persist`.
    pub(crate) seq: u64,
}

/// A position, the way the paper's figures write it.
pub(crate) fn at(index: u64, term: u64) -> Position {
    Position { term: Term(term), index: Index(index) }
}

impl Solo {
    /// Starts a node from what its disk holds.
    pub(crate) fn start(config: Config, boot: Boot, now: u64) -> Self {
        Self { node: Node::new(config, boot, Moment(now * 1_000)), now, seq: 0 }
    }

    /// Node 1 of `size` nodes, with entries of these terms after the first entry.
    pub(crate) fn new(size: u64, terms: &[u64], term: u64, vote: Option<u64>) -> Self {
        let member = |id| Member::voter(NodeId(id), String::new(), String::new());
        let mut boot = Boot::first(Membership::of((1..=size).map(member).collect()));
        boot.entries.extend((2..).zip(terms).map(|(index, term)| foreign(index, *term)));
        boot.hard_state = HardState { term: Term(term), vote: vote.map(NodeId) };
        Self::start(Config::new(NodeId(1), 7), boot, 0)
    }

    /// A leader of three whose followers have just stored its whole log, and that moment.
    pub(crate) fn settled_leader() -> (Node, Moment) {
        Self::new(3, &[], 1, None).settle()
    }

    /// Makes this node such a leader.
    pub(crate) fn settle(mut self) -> (Node, Moment) {
        self.feed([2, 3].map(|id| Input::Connected { peer: NodeId(id) }));
        let term = self.lead();
        for from in [2, 3] {
            let outcome = AppendOutcome::Accepted(Index(2));
            self.hear(from, Message::AppendEntriesReply { term, prev: Index(1), outcome });
        }
        self.feed([Input::Applied { index: Index(2) }]);
        (self.node, Moment(self.now * 1_000))
    }

    /// Gives the node an input. Its effects wait for the next [`Self::feed`].
    pub(crate) fn step(&mut self, input: Input) {
        self.node.step(Moment(self.now * 1_000), input);
    }

    /// Steps through all inputs, then drains once.
    pub(crate) fn feed(&mut self, inputs: impl IntoIterator<Item = Input>) -> Effects {
        for input in inputs {
            self.step(input);
        }
        let effects = self.node.drain(Moment(self.now * 1_000));
        if let Some(persist) = &effects.persist {
            assert_eq!(persist.seq, self.seq + 1, "persists are numbered one by one");
            self.seq = persist.seq;
        }
        effects
    }

    pub(crate) fn hear(&mut self, from: u64, message: Message) -> Effects {
        self.feed([received(from, message)])
    }

    /// Reports everything that was handed out so far as durable.
    pub(crate) fn sync(&mut self) -> Effects {
        self.feed([Input::Persisted { seq: self.seq }])
    }

    /// Advances the clock by `ms` milliseconds and ticks.
    pub(crate) fn wait(&mut self, ms: u64) -> Effects {
        self.now += ms;
        self.feed([Input::Tick])
    }

    /// Ticks until the election timeout has passed, and returns the effects.
    pub(crate) fn time_out(&mut self) -> Effects {
        for _ in 0..200 {
            let effects = self.wait(10);
            if !effects.is_empty() {
                return effects;
            }
        }
        panic!("no election timeout");
    }

    /// Makes this pre-candidate a candidate of the next term, with its own vote durable.
    pub(crate) fn win_pre_vote(&mut self) -> Term {
        let term = self.node.state().term().next();
        for from in 2..=self.node.state().membership().members.len() as u64 {
            self.hear(from, Message::PreVoteReply { term, granted: true });
        }
        self.sync();
        term
    }

    /// Makes this node the leader of the next term, with its no-op durable. No follower has
    /// accepted the no-op yet.
    pub(crate) fn lead(&mut self) -> Term {
        self.time_out();
        let term = self.win_pre_vote();
        for from in 2..=self.node.state().membership().members.len() as u64 {
            self.hear(from, Message::RequestVoteReply { term, granted: true });
        }
        self.sync();
        term
    }
}

pub(crate) fn received(from: u64, message: Message) -> Input {
    Input::Received { from: NodeId(from), message }
}

/// The messages that are sent at once, and those sent after the sync.
pub(crate) fn messages(effects: &Effects) -> (Vec<&Message>, Vec<&Message>) {
    let then = effects.persist.iter().flat_map(|persist| &persist.then);
    (effects.messages.iter().map(|(_, m)| m).collect(), then.map(|(_, m)| m).collect())
}
