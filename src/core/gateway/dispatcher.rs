//! Gathers the admitted requests of one thread's clients, and holds each read until it may be
//! answered. DispatchActor and the simulator run it.
//!
//! * **Writes** and renewals go to Raft together, in the order of their arrival.
//! * **Reads** stay here. Those that arrive together form a *round*, and wait for one confirmation
//!   that the node has caught up. They are then answered from the applied state, which may be newer
//!   than the confirmed one. A read never joins a round that has left, whose read index may be older
//!   than the read (dissertation §6.4).

use std::collections::BTreeMap;

use quorate_protocol::wire::client::Failure;

use super::{Batching, ReadRoute};
use crate::replica::{Asked, Proposal, Shared};

/// Call [`submit`](Self::submit) and [`confirmed`](Self::confirmed) any number of times, then
/// [`drain`](Self::drain), and carry out all effects. `R` answers a command, and `Q` is a question
/// with the means to answer it.
pub struct Dispatcher<R, Q> {
    /// The new questions, by their route.
    routes: Vec<(ReadRoute, Vec<Q>)>,
    unconfirmed: BTreeMap<Round, Vec<Q>>,
    last_round: Round,
    batching: Batching,
    /// How many requests were answered since the last drain.
    finished: usize,
    out: Dispatched<R, Q>,
}

/// Names the reads that wait for one confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Round(u64);

/// The requests of one client that arrived together.
pub struct Submission<R, Q> {
    /// Commands for this node's log, in order.
    pub proposals: Vec<Proposal<R>>,
    /// Leases to renew, each with the question that is answered afterwards.
    pub renewals: Vec<(u64, Q)>,
    /// Questions for the state.
    pub questions: Vec<(ReadRoute, Q)>,
}

/// Who confirms that the node has caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmer {
    /// Raft, which asks a quorum.
    Quorum,
    /// Raft, which asks nobody if it has a read lease.
    Lease,
    /// The [forwarder](crate::forward), which asks Raft until there is a leader.
    Forwarder,
}

/// What the caller must do, in this order.
pub struct Dispatched<R, Q> {
    /// For [`Input::Propose`](crate::replica::Input::Propose).
    pub proposals: Vec<Proposal<R>>,
    /// For [`Input::Renew`](crate::replica::Input::Renew).
    pub renewals: Vec<(u64, Q)>,
    /// Get a read index for each, and call [`Dispatcher::confirmed`] once it is applied.
    pub rounds: Vec<(Round, Confirmer)>,
    /// Questions that need a newer state, for [`Reads::ask`](crate::replica::Reads::ask).
    pub waiting: Vec<Q>,
    /// Questions to answer from the applied state.
    pub ready: Vec<Q>,
    /// Questions to answer with [`Shared::not_leader`].
    pub redirected: Vec<Q>,
    /// Questions to answer with a failure.
    pub refused: Vec<(Vec<Q>, Failure)>,
}

impl<R, Q: Asked> Dispatcher<R, Q> {
    /// Takes requests. Returns whether the drain should wait for more, for at most
    /// [`LONGEST_WAIT`](super::LONGEST_WAIT).
    pub fn submit(&mut self, new: Submission<R, Q>) -> bool {
        let Submission { proposals, renewals, questions } = new;
        let local = questions.iter().filter(|(route, _)| *route == ReadRoute::Here).count();
        self.batching.arrived(proposals.len() + renewals.len() + questions.len() - local);
        join(&mut self.out.proposals, proposals);
        join(&mut self.out.renewals, renewals);
        for (route, question) in questions {
            match self.routes.iter_mut().find(|(known, _)| *known == route) {
                Some((_, questions)) => questions.push(question),
                None => self.routes.push((route, vec![question])),
            }
        }
        local == 0 && self.batching.should_wait()
    }

    /// Counts the answers to this many commands and renewals.
    pub fn answered(&mut self, count: usize) {
        self.finished += count;
    }

    /// The read index of a round is applied, or there will be none.
    pub fn confirmed(&mut self, round: Round, result: Result<(), Failure>) {
        let Some(questions) = self.unconfirmed.remove(&round) else { return };
        self.finished += questions.len();
        match result {
            Ok(()) => join(&mut self.out.ready, questions),
            Err(failure) => self.out.refused.push((questions, failure)),
        }
    }

    /// Returns the effects of all calls since the last drain. `stuck` is the refusal of a node with
    /// a stuck thread, which might never confirm a round.
    pub fn drain(&mut self, shared: &Shared, stuck: Option<&Failure>) -> Dispatched<R, Q> {
        let mut routes = std::mem::take(&mut self.routes);
        for (route, questions) in routes.drain(..) {
            match (route, stuck) {
                (ReadRoute::Here, _) => self.release_if_applied(shared, questions),
                (ReadRoute::Elsewhere, _) => {
                    self.finished += questions.len();
                    self.out.redirected = questions;
                }
                (_, Some(refusal)) => {
                    self.finished += questions.len();
                    self.out.refused.push((questions, refusal.clone()));
                }
                (ReadRoute::Confirmed, None) => self.begin_round(Confirmer::Quorum, questions),
                (ReadRoute::Leased, None) => self.begin_round(Confirmer::Lease, questions),
                (ReadRoute::Retried, None) => self.begin_round(Confirmer::Forwarder, questions),
            }
        }
        self.routes = routes;
        self.batching.drained(std::mem::take(&mut self.finished));
        std::mem::take(&mut self.out)
    }

    fn begin_round(&mut self, confirmer: Confirmer, questions: Vec<Q>) {
        self.last_round.0 += 1;
        self.unconfirmed.insert(self.last_round, questions);
        self.out.rounds.push((self.last_round, confirmer));
    }

    fn release_if_applied(&mut self, shared: &Shared, mut questions: Vec<Q>) {
        let applied = shared.applied_summary();
        let must_wait = |question: &mut Q| {
            let index = question.read().map(|op| shared.index_for(op, applied.summary.revision));
            !applied.is_above_watermark || index > Some(applied.answerable)
        };
        self.out.waiting.extend(questions.extract_if(.., must_wait));
        join(&mut self.out.ready, questions);
    }
}

/// Appends a list, and reuses its memory if it is the first.
fn join<T>(all: &mut Vec<T>, mut new: Vec<T>) {
    if all.is_empty() {
        *all = new;
    } else {
        all.append(&mut new);
    }
}

impl<R, Q> Default for Dispatcher<R, Q> {
    fn default() -> Self {
        Self {
            routes: Vec::new(),
            unconfirmed: BTreeMap::new(),
            last_round: Round(0),
            batching: Batching::default(),
            finished: 0,
            out: Dispatched::default(),
        }
    }
}

impl<R, Q> Default for Submission<R, Q> {
    fn default() -> Self {
        Self { proposals: Vec::new(), renewals: Vec::new(), questions: Vec::new() }
    }
}

impl<R, Q> Default for Dispatched<R, Q> {
    fn default() -> Self {
        Self {
            proposals: Vec::new(),
            renewals: Vec::new(),
            rounds: Vec::new(),
            waiting: Vec::new(),
            ready: Vec::new(),
            redirected: Vec::new(),
            refused: Vec::new(),
        }
    }
}
