//! The claims that must hold after every fact, one per file. The [crate] docs explain how to add
//! one.

use quorate_protocol::types::NodeId;

use crate::facts::Fact;
use crate::global_state::GlobalState;

mod heartbeat_rounds;
mod i01_election_safety;
mod i02_log_matching;
mod i03_leader_completeness;
mod i04_state_machine_safety;
mod i05_committed_on_a_quorum;
mod i06_monotonic_state;
mod i07_index_order;
mod i08_promises_are_durable;
mod i09_one_vote;
mod i10_equal_replicas;
mod i11_at_most_once;
mod i12_client_outcomes;
mod i13_reads;
mod i14_no_waiter_left;
mod i15_read_leases;
mod i16_membership;
mod i17_disk_recovery;
mod i18_elected_by_a_quorum;
mod i19_reads_are_confirmed;
mod i20_match_index;
mod i21_client_protocol;
mod i22_atomic_transactions;
mod i23_watch_delivery;
mod i24_store_isolation;
mod i25_writes_in_order;
mod i26_no_lease_ends_early;
mod i27_reads_at_a_revision;
mod i28_resolve_is_final;
mod i29_revoked_tokens;
mod i30_health_reports;
mod i31_lock_places_expire;
mod i33_token_prefixes;
mod i34_no_id_is_used_twice;
mod i35_time_is_counted_once;
mod i36_progress_on_demand;
mod i37_followers_count;
mod i38_priorities;
mod i39_appended_once;
mod i40_slow_is_not_lost;
mod i41_nothing_ends_late;
mod i42_no_going_back;
mod i43_no_session_ends_early;
mod i44_transfers_wait;
mod i45_no_revision_twice;
mod i46_quota;
mod i47_retention;
mod i48_slow_is_not_dead;
mod i49_leading_needs_applying;
mod i50_wrong_states;
mod i55_changes_take_effect;
mod renewals;

/// A claim that is checked with every fact.
pub trait Invariant {
    /// The claim's id, such as `I1`.
    fn id(&self) -> &'static str;

    /// The claim as a sentence, for reports and docs.
    fn claim(&self) -> &'static str;

    /// Checks a fact. `known` already includes it.
    ///
    /// # Errors
    /// A description of the violation.
    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String>;

    /// Whether the invariant keeps its state when the store is recreated.
    fn outlives_stores(&self) -> bool {
        false
    }

    /// A final check after the nodes in `whole` have healed. Anything still pending by then will
    /// never complete.
    ///
    /// # Errors
    /// A description of the violation.
    fn at_end(&mut self, known: &GlobalState, whole: &[NodeId]) -> Result<(), String> {
        let _ = (known, whole);
        Ok(())
    }
}

/// A claim that did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's short name.
    pub invariant: String,
    /// A description of the violation.
    pub what: String,
}

impl Violation {
    /// A failed assertion, given the payload of its panic.
    #[must_use]
    pub fn of_panic(panic: &dyn std::any::Any) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
        Self { invariant: "ASSERT".to_owned(), what: text.to_owned() }
    }
}

/// All claims, and what is known of the run.
pub struct Invariants {
    known: GlobalState,
    list: Vec<Box<dyn Invariant>>,
    /// The only claim that is checked, if not all are.
    pub(crate) sole: Option<String>,
}

impl Default for Invariants {
    fn default() -> Self {
        Self::new()
    }
}

impl Invariants {
    /// All invariants in their initial state.
    #[must_use]
    pub fn new() -> Self {
        Self { known: GlobalState::default(), list: all(), sole: None }
    }

    /// Records a fact that happened at the true time `now`, and checks every claim.
    ///
    /// # Errors
    /// The first claim that does not hold.
    pub fn observe(&mut self, now: u64, fact: &Fact<'_>) -> Result<(), Violation> {
        self.known.now = now;
        self.known.absorb(fact);
        for invariant in self.list.iter_mut().filter(|it| is_checked(self.sole.as_ref(), it.id())) {
            let checked = invariant.check(&self.known, fact);
            checked.map_err(|what| violation(&**invariant, what))?;
        }
        Ok(())
    }

    /// Runs the final checks. `whole` lists the nodes that have healed.
    ///
    /// # Errors
    /// The first claim that does not hold.
    pub fn end(&mut self, whole: &[NodeId]) -> Result<(), Violation> {
        for invariant in self.list.iter_mut().filter(|it| is_checked(self.sole.as_ref(), it.id())) {
            let checked = invariant.at_end(&self.known, whole);
            checked.map_err(|what| violation(&**invariant, what))?;
        }
        Ok(())
    }

    /// Resets all state for a recreated store, except for the invariants that outlive stores.
    pub fn reset(&mut self) {
        let outlives = std::mem::take(&mut self.list).into_iter().filter(|it| it.outlives_stores());
        let outlives: Vec<_> = outlives.collect();
        let new = all().into_iter().filter(|it| !it.outlives_stores());
        self.known = GlobalState::default();
        self.list = new.chain(outlives).collect();
    }

    /// Drops the invariants that rely on a log from index 1, or on the oracle that executes it.
    pub fn keep_those_for_restored_stores(&mut self) {
        self.list.retain(|it| it.outlives_stores() || ["I1", "I9", "I10"].contains(&it.id()));
    }

    pub(crate) fn ignore(&mut self, ids: &[&str]) {
        self.list.retain(|it| !ids.contains(&it.id()));
    }

    /// What is known of the run.
    #[must_use]
    pub fn known(&self) -> &GlobalState {
        &self.known
    }
}

pub(crate) fn is_checked(sole: Option<&String>, claim: &str) -> bool {
    sole.is_none_or(|sole| sole == claim)
}

fn violation(invariant: &dyn Invariant, what: String) -> Violation {
    Violation { invariant: invariant.id().to_owned(), what }
}

/// Creates every invariant in its initial state.
#[must_use]
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(i01_election_safety::ElectionSafety::default()),
        Box::new(i02_log_matching::LogMatching::default()),
        Box::new(i03_leader_completeness::LeaderCompleteness::default()),
        Box::new(i04_state_machine_safety::StateMachineSafety::default()),
        Box::new(i05_committed_on_a_quorum::CommittedOnAQuorum),
        Box::new(i06_monotonic_state::Monotone::default()),
        Box::new(i07_index_order::Order),
        Box::new(i08_promises_are_durable::PromisesAreDurable),
        Box::new(i09_one_vote::OneVote::default()),
        Box::new(i10_equal_replicas::EqualReplicas::default()),
        Box::new(i11_at_most_once::AtMostOnce::default()),
        Box::new(i12_client_outcomes::ClientOutcomes::default()),
        Box::new(i13_reads::Reads::default()),
        Box::new(i14_no_waiter_left::NoWaiterLeft::default()),
        Box::new(i15_read_leases::LeasesExclude::default()),
        Box::new(i16_membership::MembershipOfTheLog::default()),
        Box::new(i17_disk_recovery::DiskRecovery),
        Box::new(i18_elected_by_a_quorum::ElectedByAQuorum::default()),
        Box::new(i19_reads_are_confirmed::ReadsAreConfirmed::default()),
        Box::new(i20_match_index::MatchIndex),
        Box::new(i21_client_protocol::ClientProtocol::default()),
        Box::new(i22_atomic_transactions::AtomicTransactions::default()),
        Box::new(i23_watch_delivery::WatchDelivery::default()),
        Box::new(i24_store_isolation::StoreIsolation::default()),
        Box::new(i25_writes_in_order::WritesInOrder::default()),
        Box::new(i26_no_lease_ends_early::NoLeaseEndsEarly::default()),
        Box::new(i27_reads_at_a_revision::ReadsAtARevision::default()),
        Box::new(i28_resolve_is_final::ResolveIsFinal::default()),
        Box::new(i29_revoked_tokens::RevokedTokens::default()),
        Box::new(i30_health_reports::HealthReports::default()),
        Box::new(i31_lock_places_expire::LockPlacesExpire::default()),
        Box::new(i33_token_prefixes::TokenPrefixes::default()),
        Box::new(i34_no_id_is_used_twice::NoIdIsUsedTwice::default()),
        Box::new(i35_time_is_counted_once::TimeIsCountedOnce::default()),
        Box::new(i36_progress_on_demand::ProgressOnDemand::default()),
        Box::new(i37_followers_count::FollowersCount::default()),
        Box::new(i38_priorities::Priorities::default()),
        Box::new(i39_appended_once::AppendedOnce::default()),
        Box::new(i40_slow_is_not_lost::SlowIsNotLost::default()),
        Box::new(i41_nothing_ends_late::NothingEndsLate::default()),
        Box::new(i42_no_going_back::NoGoingBack::default()),
        Box::new(i43_no_session_ends_early::NoSessionEndsEarly::default()),
        Box::new(i44_transfers_wait::TransfersWait::default()),
        Box::new(i45_no_revision_twice::NoRevisionTwice::default()),
        Box::new(i46_quota::Quota::default()),
        Box::new(i47_retention::Retention::default()),
        Box::new(i48_slow_is_not_dead::SlowIsNotDead::default()),
        Box::new(i49_leading_needs_applying::LeadingNeedsApplying::default()),
        Box::new(i50_wrong_states::WrongStates::default()),
        Box::new(i55_changes_take_effect::ChangesTakeEffect),
    ]
}
