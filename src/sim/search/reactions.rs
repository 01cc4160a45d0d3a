//! One step of the search: applies a choice to a state, and describes it.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use quorate_raft::Message;

use super::Bounds;
use super::checks::{Happened, check};
use super::fingerprint::{Print, print_all};
use super::machine::{Event, Machine, Outcome};
use super::packet::{Packet, is_followed};
use super::reduce::{is_refusal, reduce};
use super::state::{Choice, State};
use crate::invariants::Violation;
use crate::run_log::message_words;

/// A cache of each machine's reaction to each event. Reactions are deterministic.
#[derive(Default)]
pub(super) struct Reactions {
    machines: BTreeMap<Print, Rc<Machine>>,
    known: BTreeMap<Print, Result<Rc<Reaction>, String>>,
}

/// The result of an event.
pub(super) struct Reaction {
    pub(super) after: Rc<Machine>,
    pub(super) outcome: Outcome,
    /// Whether there is anything to check.
    matters: bool,
    /// The sent messages that the search follows.
    pub(super) packets: Vec<Rc<Packet>>,
}

impl Reactions {
    /// The number of distinct machine states seen.
    pub(super) fn machines(&self) -> usize {
        self.machines.len()
    }

    /// Returns the shared copy of a machine state.
    pub(super) fn intern(&mut self, machine: Machine) -> Rc<Machine> {
        Rc::clone(self.machines.entry(machine.print).or_insert_with(|| Rc::new(machine)))
    }

    /// A machine's reaction to an event.
    ///
    /// # Errors
    /// The core's panic message.
    pub(super) fn react(
        &mut self,
        machine: &Machine,
        event: &Event<'_>,
        syncs_at_once: bool,
    ) -> Result<Rc<Reaction>, String> {
        let key = print_all([machine.print, event.print(), Print::from(syncs_at_once)]);
        if let Some(known) = self.known.get(&key) {
            return known.clone();
        }
        let happened = catch_unwind(AssertUnwindSafe(|| machine.after(event, syncs_at_once)));
        let reaction = match happened {
            Ok((after, outcome)) => Ok(Rc::new(self.reaction(machine, after, outcome))),
            Err(panic) => {
                Err(format!("n{} panics: {}", machine.id, Violation::of_panic(&*panic).what))
            }
        };
        self.known.insert(key, reaction.clone());
        reaction
    }

    fn reaction(&mut self, before: &Machine, after: Machine, outcome: Outcome) -> Reaction {
        let after = self.intern(after);
        let followed = outcome.left.iter().filter(|(_, message)| is_followed(message));
        let packet = |(to, message): &(_, Message)| Packet::new(after.id, *to, message.clone());
        let packets = followed.map(packet).map(Rc::new).collect();
        let alone = Happened { before, after: &after, outcome: &outcome, machines: &[] };
        let matters = alone.matters();
        Reaction { after, outcome, matters, packets }
    }

    /// The state after a choice, or the rule that it breaks.
    pub(super) fn take(
        &mut self,
        state: &State,
        choice: Choice,
        bounds: &Bounds,
    ) -> Result<State, String> {
        let place = state.place_of(choice);
        let before = &state.machines[place];
        let mut next = state.clone();
        next.pay(choice, bounds);
        let at_once = next.syncs_at_once(before.id, bounds);
        let reaction = self.react(before, &state.event(choice, bounds), at_once)?;
        next.machines[place] = Rc::clone(&reaction.after);
        if reaction.matters {
            let happened = Happened {
                before,
                after: &reaction.after,
                outcome: &reaction.outcome,
                machines: &next.machines,
            };
            check(&mut next.history, &happened)?;
        }
        for packet in &reaction.packets {
            next.send(packet);
        }
        next.forget_connections();
        if bounds.reduced {
            reduce(&mut next, |packet, receiver| self.changes_nothing(packet, receiver));
        }
        Ok(next)
    }

    /// Whether the receiver ignores or refuses a message.
    fn changes_nothing(&mut self, packet: &Packet, receiver: &Machine) -> bool {
        self.react(receiver, &Event::Receive(packet), true).is_ok_and(|reaction| {
            reaction.after.print == receiver.print
                && reaction.packets.iter().all(|answer| is_refusal(&answer.message))
        })
    }

    /// Describes a step.
    pub(super) fn words(&mut self, state: &State, choice: Choice, bounds: &Bounds) -> String {
        let place = state.place_of(choice);
        let machine = &state.machines[place];
        let event = state.event(choice, bounds);
        let what = match (&event, choice) {
            (Event::Receive(packet), choice) => {
                let copy = matches!(choice, Choice::DeliverCopy(_));
                let copy = if copy { " (a copy)" } else { "" };
                format!(" <- n{} {}{copy}", packet.from, message_words(&packet.message))
            }
            (Event::Elapse, _) => ": its timeout fires".to_owned(),
            (Event::Sync, _) => ": its oldest write reaches the disk".to_owned(),
            (Event::Crash, _) => format!(" crashes, losing {} writes", machine.writes.len()),
            (Event::Propose(number), _) => format!(": a client proposes command {number}"),
            (Event::Forward(number), _) => format!(": a member forwards command {number}"),
            (Event::Read, _) => ": a client reads".to_owned(),
            (Event::Change(change), _) => format!(": an operator asks for {change:?}"),
            (Event::Beat, _) => ": a heartbeat".to_owned(),
            (Event::Reconnect(peer), _) => format!(": its connection to n{peer} is back"),
        };
        let notes =
            self.react(machine, &event, state.syncs_at_once(machine.id, bounds)).map_or_else(
                |_| vec![],
                |reaction| reaction.outcome.notes.iter().map(ToString::to_string).collect(),
            );
        let notes =
            if notes.is_empty() { String::new() } else { format!("  [{}]", notes.join("; ")) };
        format!("n{}{what}{notes}", machine.id)
    }
}
