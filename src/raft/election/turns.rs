//! Spreads the voters' campaigns when elections are slow, so that they do not split every vote.

use std::time::Duration;

use crate::config::Config;
use crate::random::Random;
use crate::state::RaftState;
use crate::types::Term;

/// The longest time over which the voters' campaigns are spread, in election timeouts.
const WIDEST_SPREAD: u32 = 8;

/// For how many terms the voters take turns before they fall back on random waits.
const TERMS_WITH_TURNS: u64 = 2;

/// The time over which the voters' campaigns are spread, until a leader is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turns {
    spread: Duration,
    /// The term in which the spreading began.
    since: Term,
}

impl Turns {
    /// The turns after a refusal that took this long to arrive. The usual range of timeouts is too
    /// narrow then: the next candidates would again all campaign before they hear of each other
    /// (Raft §5.2).
    pub(super) fn after(
        earlier: Option<Self>,
        config: &Config,
        term: Term,
        took: Duration,
    ) -> Self {
        let spread = (took * 3).min(config.election_timeout * WIDEST_SPREAD);
        Self { spread, since: earlier.map_or(term, |it| it.since) }
    }

    /// How long this node waits before its usual election timeout begins.
    pub(super) fn wait(self, config: &Config, state: &RaftState, random: &mut Random) -> Duration {
        self.wait_for_winner(config) + self.wait_for_turn(state, random)
    }

    /// This node's part of the spread. Voters take turns, because with random parts, several slow
    /// elections in a row can be split. The order rotates with the term, because one slow disk can
    /// shift two turns onto each other. If a message takes longer than a turn, turns can split every
    /// vote, so the parts become random after a few terms.
    fn wait_for_turn(self, state: &RaftState, random: &mut Random) -> Duration {
        let spread = u64::try_from(self.spread.as_micros()).unwrap_or(u64::MAX / 4);
        let terms = state.term().0.saturating_sub(self.since.0);
        if terms >= TERMS_WITH_TURNS {
            return Duration::from_micros(random.below(spread));
        }
        let others = state.other_voters();
        let voters = others.len() as u64 + 1;
        let lower_ids = others.iter().filter(|id| **id < state.id()).count() as u64;
        let turn = (lower_ids + state.term().0 % voters) % voters + 1;
        Duration::from_micros(spread / voters * turn)
    }

    /// How long to wait before the turns begin. Without this wait, if an election outlasts even the
    /// widest spread, a new campaign would always begin before the winner is known, and depose the
    /// winner.
    fn wait_for_winner(self, config: &Config) -> Duration {
        let widest = config.election_timeout * WIDEST_SPREAD;
        if self.spread < widest { Duration::ZERO } else { widest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::rig::Solo;
    use crate::types::{Index, NodeId};

    #[test]
    fn after_a_slow_election_the_voters_take_turns_that_move_on_with_the_term() {
        let ms = Duration::from_millis;
        for (id, term, took, turn) in
            [(1, 3, 250, 250), (1, 4, 300, 600), (3, 3, 300, 900), (3, 5, 300, 600)]
        {
            let node = Solo::new(3, &[], term, None).node;
            let (config, hard_state) = (node.config(), node.state().hard_state());
            let state = RaftState::new(NodeId(id), hard_state, node.log().clone(), Index(0));
            let turns = Turns::after(None, config, Term(term), ms(took));
            assert_eq!(turns.wait(config, &state, &mut Random::new(1)), ms(turn));
            let turns = Turns::after(Some(turns), config, Term(term), ms(9_000));
            assert_eq!(turns.wait_for_winner(config), ms(4_000));
        }
    }
}
