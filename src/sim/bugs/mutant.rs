//! Bugs on purpose: their names, and the switch that puts one in.
//!
//! A suite is worth what it finds when known bugs are put back. This file and the lines of the `.diff` files
//! beside it are planted into a copy of the sources (`plant.rs`), never into the core itself.

use std::cell::Cell;

macro_rules! mutants {
    ($($(#[doc = $doc:literal])+ $name:ident,)*) => {
        /// The bugs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant { $($(#[doc = $doc])+ $name,)* }

        impl Mutant {
            /// Every one.
            pub const ALL: &[Mutant] = &[$(Mutant::$name,)*];

            /// Its name, as in the code.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Mutant::$name => stringify!($name),)* }
            }

            /// What is wrong, in a sentence.
            #[must_use]
            pub fn sentence(self) -> &'static str {
                match self { $(Mutant::$name => concat!($($doc),+).trim_ascii(),)* }
            }
        }
    };
}

mutants! {
    // Members.
    /// Learners count in quorums.
    LearnersCount,
    /// Members without a vote count among those that may fail.
    HealthCountsStandbys,
    /// A member that answers heartbeats is reported as well, though it stores nothing.
    HealthGoesByHeartbeats,
    /// While the members change, a quorum of the new voters is enough.
    JointNeedsOneQuorum,
    /// Members are changed before the leader has committed an entry of its term.
    ChangeBeforeTheNoop,
    /// A change may follow one that is not complete.
    ChangesOverlap,
    /// Whoever was removed is heard like a member.
    RemovedNodesAreHeard,
    /// A member gets the log from before it was added, in which its id may be another's.
    ReplaysFromBeforeItWasAdded,
    /// A node with a new disk votes for whoever takes it for the one that it replaces.
    BlankNodesVote,
    /// A node with a new disk takes a log, or a state that names it as a voter, from such a leader.
    BlankNodesAppend,
    /// A voter whose disk was lost counts as heard, and confirms reads of a leader of the past.
    LostDisksCount,
    /// A lost connection to whom nothing is known of yet makes it need the log from its beginning.
    ProbesFromTheBeginning,
    /// Whoever moves a member without naming its client address takes that away.
    MovesTakeTheOtherAddress,
    /// A checkpoint of what changed keeps the keys that were removed.
    CheckpointsKeepRemovedKeys,
    /// A disk that does not answer a leader's reads of its log does not count as stalled.
    UnansweredFetchesAreForgotten,
    /// A node whose removal is in its log only does not campaign, though nobody else may win.
    RemovedNodesNeverCampaign,
    /// A node whose removal is pending says that nothing added it: it is taken for a former disk.
    RemovedNodesForgetTheyWereAdded,
    /// A leader that was removed goes before those who wait on it are answered.
    RemovedLeaderForgetsWhoWaits,
    // Leases.
    /// A voter that learns of a later term forgets what it promised to the leader before.
    PromiseEndsWithTheTerm,
    // Upgrades.
    /// A member that has not connected since the leader started counts as upgraded.
    SilentMembersReadEverything,
    /// What is in a transaction within a transaction counts as readable by every version.
    NestedTransactionsNeedNoLevel,
    /// A session that is resumed at a node of version 0.1.0 uses its last id again.
    OldNodesGetAUsedId,
    // Rights.
    /// A token may revoke a lease whose first key is its own.
    FirstKeyOwnsTheLease,
    /// A token may renew a lease of which any key is its own.
    OneOwnKeyRenewsALease,
    /// The failure branch of a transaction is not checked against the token.
    FailureBranchesNeedNoRights,
    // Ranges of the past.
    /// A range at an old revision includes its end, if that key has changed since.
    PastRangesIncludeTheirEnd,
    // Idle and distant clients.
    /// A client leaves a node that is silent although it owes no answer.
    IdleClientsLeave,
    /// A client pings only after its session has expired.
    PingsComeTooLate,
    /// A node that leads again forgets which writes it refused while it did not lead.
    OrderEndsWithLeadership,
    /// A node that leads again forgets which writes were open when it lost leadership.
    OverwrittenWritesAreNotAwaited,
    /// A refused write is reported as not executed near its deadline, although an earlier sending may have been.
    LastChanceIgnoresEarlierSendings,
    /// A refusal that comes after the deadline counts for earlier sendings too.
    LateRefusalsSettleEarlierSendings,
    // Transfer.
    /// The target is told to campaign while writes still wait on the old leader.
    TransferForgetsWhoWaits,
    /// The target is told to campaign before it holds the leader's log.
    TransferDoesNotWait,
    // Memberships in the log.
    /// A membership counts only once it is committed.
    MembershipTakesEffectOnCommit,
    /// A membership that a new leader removes from the log stays in effect.
    RemovedMembershipStays,
    /// After a snapshot the members are those of the log that it replaced.
    SnapshotKeepsTheOldMembers,
    /// A change is completed before its joint membership is committed.
    JointIsLeftUncommitted,
    /// A leader that was removed leads on.
    RemovedLeaderStays,
    /// What a leader knows of a member's log outlives the member's removal.
    ProgressOutlivesItsIncarnation,
    // Leases.
    /// A leader answers under its lease while and after it hands leadership over.
    LeaseSurvivesATransfer,
    /// A lease is as long as nobody is elected by the leader's own clock.
    LeaseIgnoresItsMargin,
    /// A lease counts from when its round was answered.
    LeaseCountsFromTheAnswer,
    /// A voter that starts again has forgotten that it promised to elect nobody.
    PromiseEndsWithTheProcess,
    /// A voter that loses its leader's connection forgets what it promised.
    PromiseEndsWithTheConnection,
    // Trimming the log.
    /// A log that began anew behind a snapshot is read as if it had not.
    WalResetIsNotReplayed,
    /// What is read back for a follower is the first entry of its index, though a later one replaced it.
    WalFetchesReplacedEntries,
    /// A segment goes although a later one removes entries from before its own beginning.
    WalTrimIgnoresTruncations,
    // Checkpoints and snapshots.
    /// The log lets go of what is applied, though no checkpoint holds it yet.
    TrimsBeyondTheCheckpoint,
    /// Memory lets go of what is committed and not applied yet.
    ForgetsWhatIsNotApplied,
    /// After a start, entries are read from the disk and applied before they are committed.
    LoadsBeyondTheCommit,
    /// A start ignores the memberships among the entries that it leaves on disk.
    UnloadedMembershipsAreLost,
    /// The disk lets go of what a member still lacks: it needs one snapshot after the other.
    ForgetsWhatAMemberLacks,
    /// A snapshot from before the commit index is installed.
    InstallsOldSnapshots,
    /// The log is kept although it does not hold the snapshot's last entry.
    InstallKeepsTheLog,
    // Watches.
    /// Whoever watches hears nothing of what a snapshot has skipped, and goes on.
    WatchesGoOnBehindASnapshot,
    /// A revision that a slow client had no room for is not told it later.
    WatchSkipsWhatWasInTheWay,
    /// Whoever is far behind misses the first revision of each further part of the history.
    NextPartBeginsLate,
    /// Whoever comes from another node is told of progress up to where it was long ago.
    ProgressGoesBack,
    /// On its next connection a client asks again for the last revision that it was told.
    WatchIsToldTheLastAgain,
    /// A node that is cut off and keeps old events holds a watch for ever that no other node takes.
    CutOffNodeHoldsAWatch,
    // Elections.
    /// A vote is not part of what is made durable.
    VoteIsNotPersisted,
    /// A voter gives its vote to everyone who asks within a term.
    VotesTwiceInATerm,
    /// A candidate does not write down that it voted for itself.
    CandidateForgetsItsOwnVote,
    /// A node that becomes a follower without a new term forgets whom it voted for.
    VoteErasedOnStepDown,
    /// A vote is sent before it is durable.
    VoteLeavesBeforeItsSync,
    /// A candidate asks, and counts itself, before its term and vote are durable.
    CandidateDoesNotAwaitItsSync,
    /// Of two logs the one with the higher last index passes for newer.
    ComparesLastIndexOnly,
    /// Two logs pass for equally new when their last terms are equal.
    ComparesLastTermOnly,
    /// A vote that was given in an earlier term counts in this one.
    CountsVotesOfOlderTerms,
    /// A candidate counts a late pre-vote as a vote.
    PreVoteCountsAsVote,
    /// Half of the voters pass for a majority.
    HalfIsAQuorum,

    // Replication and commits.
    /// A leader commits entries of earlier terms by counting copies.
    CommitsOldTermsByCounting,
    /// A leader counts its own copy before its sync.
    LeaderCountsItselfUnsynced,
    /// A leader takes what it has sent for what the follower has acknowledged.
    MatchIsWhatWasSent,
    /// A leader takes a rejection's hint for a match.
    RejectionRaisesMatch,
    /// A leader counts acknowledgements of a term that it led before.
    AcksOfOlderTermsCount,
    /// A leader's heartbeats bear its commit index also where it exceeds what matches.
    HeartbeatCommitIsUnclamped,
    /// A follower commits up to its own last entry instead of the last one that matches.
    FollowerCommitIsUnclamped,
    /// A follower acknowledges its whole log instead of what matches.
    AcksItsLastIndex,
    /// A follower acknowledges entries before they are durable.
    AcksBeforeItsSync,
    /// A follower looks at the index of the entry before, not at its term.
    MatchesByIndexOnly,
    /// A follower cuts what lies behind an append, also where nothing conflicts.
    TruncatesAlways,
    /// A follower keeps its own entry where the leader's has another term.
    KeepsConflictingEntries,
    /// The log stays durable up to where it was when its tail is replaced.
    DurableSurvivesTruncation,
    /// A late sync makes durable what has since replaced the entries that were synced.
    LateSyncSpeaksForReplacedEntries,
    /// The end of one sync passes for the end of all that were asked for.
    AnySyncSpeaksForAll,
    /// The committed entries that did not fit into a batch are never applied.
    ApplySkipsWhatDidNotFit,

    // Reads, and who waits.
    /// A leader answers reads without asking anyone whether it still leads.
    ReadWithoutARound,
    /// A leader answers reads before an entry of its own term is committed.
    ReadBeforeTheNoop,
    /// A read is confirmed by a round of heartbeats that began before it arrived.
    ReadConfirmedByAnEarlierRound,
    /// A read is answered at the applied index although more is committed.
    ReadAtTheAppliedIndex,
    /// Answers to the heartbeats of an earlier leadership confirm this one's reads.
    RoundsOfOlderTermsConfirm,
    /// A follower confirms a heartbeat of an older term in that term.
    DeposedLeaderIsConfirmed,
    /// A node that does not lead answers reads from its own commit index.
    FollowerServesReads,
    /// Who waits for an index is answered by whatever entry is applied there.
    WaiterIsKnownByIndexOnly,
    /// A leader that loses its leadership says that the appended writes never happen.
    LostWritesAreRefused,
    /// A write is taken although one before it was refused and has not come again.
    WritesPassRefusedOnes,

    // The log on disk.
    /// A sync says that it is done, and does nothing.
    WalDoesNotSync,
    /// A new term and vote are staged but not synced until an entry comes.
    WalTermAloneIsNotSynced,
    /// The disk's error is swallowed and the log goes on.
    WalSwallowsAnError,
    /// A new segment's name is not made durable.
    WalSegmentNameIsNotSynced,
    /// A segment's seal is not made durable before the next segment is.
    WalSealIsNotSynced,
    /// A new segment's header does not bear the vote, and the header is believed.
    WalHeaderForgetsTheVote,
    /// A new segment's header tells of what is only staged.
    WalHeaderTellsWhatIsStaged,
    /// Recovery passes over truncations.
    WalTruncationIsNotReplayed,
    /// A torn tail is left in the file, and its records are not tied to the ones before.
    WalOldTailComesBack,
    /// A torn tail passes for damage, so that the node does not start.
    WalTornTailIsRefused,
    /// Damage passes for a torn tail, so that what was synced is cut.
    WalDamageIsCut,
    /// A record's checksum does not cover its payload.
    WalPayloadIsNotChecked,
    /// What was read back passes for durable although it may be only in memory.
    WalTrustsWhatItReads,

    // The state machine and its sessions.
    /// A write that comes twice is executed twice.
    DedupIsIgnored,
    /// A transaction that comes twice is executed twice.
    RetriedTransactionsExecute,
    /// A transaction of which an operation fails keeps what those before it wrote.
    FailedTransactionsKeepTheirWrites,
    /// A retry is answered with the session's newest reply instead of its own.
    RetryGetsAnothersReply,
    /// A write that was acknowledged long ago is executed again when it comes again.
    ForgottenIdsRunAgain,
    /// A write of an expired session is executed.
    ExpiredSessionsExecute,
    /// A write lets all replies go, and refuses all writes, with ids below its own.
    EachIdAcknowledgesThoseBelow,
    /// A compare-and-swap writes although something else was expected.
    FailedSwapWrites,
    /// The delete of a missing key raises the revision.
    DeleteOfNothingIsAWrite,
    /// The state's hash and bytes keep what was deleted.
    HashKeepsWhatIsDeleted,
    /// Sessions are numbered by their entries and stores have no number, so that each fits others.
    NumbersFitOtherStores,

    // Leases, the past, and what became of a write.
    /// A lease that is renewed between two advances of the clock counts from the earlier one.
    RenewalsCountFromTheLastAdvance,
    /// Who renews a lease is told so before that is in the log, and nothing of it comes there.
    RenewalsAreAnsweredAtOnce,
    /// A lease ends when it would have without its renewals.
    RenewedLeasesEndAtTheirOldDeadline,
    /// A lease that waits for the clock's next advance, in a snapshot, never ends.
    SnapshotsForgetRenewals,
    /// A place in a line can be written without a lease.
    PlacesNeedNoLease,
    /// A transaction within a transaction can write a place in a line without a lease.
    NestedPlacesNeedNoLease,
    /// A new leader counts the time that the one before has counted, in entries that it has not applied.
    NewLeadersCountTimeAgain,
    /// A key that is put on another lease goes with the first one.
    KeysStayOnTheirFirstLease,
    /// The keys of a lease are removed at a revision each.
    KeysOfALeaseGoOneByOne,
    /// What a transaction that failed had hung on a lease goes with that.
    LeaseLinksSurviveATakeBack,
    /// A node on which somebody watches cuts its history into other parts.
    HistoryDependsOnWatchers,
    /// A key at an old revision is what it was before that.
    PastIsOneRevisionEarly,
    /// A checkpoint has the newest part of the history as it was in the one before.
    CheckpointsLackTheNewestHistory,
    /// After a snapshot a slow client's watch cannot be told what it had no room for.
    SnapshotsShowOnlyWhatIsNew,
    /// A write of which somebody was told that it never will be executed is executed.
    ResolveDoesNotBar,
    /// Such a write is answered as if it had been executed.
    BarredWritesSeemDone,

    // The client.
    /// A write is tried again under a new id.
    RetryTakesANewId,
    /// A write that waited when its connection broke passes for one that was never sent.
    LossIsNoDoubt,
    /// A refusal makes forget that an earlier sending may have been executed.
    RefusalClearsTheDoubt,
    /// A refusal for good is believed although an earlier sending may have been executed.
    RefusalSettlesEarlierSendings,
    /// A write without an answer ends at its deadline as not executed.
    DeadlineSaysNotExecuted,
    /// A new session sends what may have been executed in the old one.
    NewSessionRepeatsDoubtfulWrites,
    /// A write without a session is sent again after an unknown outcome.
    SessionlessWritesAreRepeated,
    /// Ids that have no answer are acknowledged.
    AckedRunsAhead,
    /// A client that takes up another's session goes on with the id that it was given, however old.
    ResumedSessionsRepeatIds,
    /// Two programs that take up a session one after the other use the same ids.
    HeirsShareTheirIds,
    /// A write whose outcome was unknown is sent again under another id when its client asks.
    ResolvesUnderANewId,
    /// A client does not look whether a node has the store that it knows.
    OtherStoresGoUnnoticed,
    /// Writes are sent again in the opposite order of their ids.
    ResendsBackwards,
    /// New writes go before those that are to be sent again.
    NewWritesGoFirst,

    // Progress: nothing false is said, but something that should happen does not.
    /// A leader that hears no quorum goes on to lead.
    NoCheckQuorum,
    /// A node without a vote never campaigns, also where nobody can be elected without it.
    LearnersNeverCampaign,
    /// A leader whose disk does not sync goes on to lead.
    LeadsWithAStalledDisk,
    /// A node says yes to pre-votes although it hears a live leader.
    PreVoteWhileTheLeaderLives,
    /// A higher term in an answer changes nothing.
    HigherTermInRepliesIsIgnored,
    /// A new leader appends no entry of its own.
    NoNoop,
    /// An append that was lost while probing is never sent again.
    LostProbeIsNotRepeated,
    /// An append that was lost while replicating is sent again only when a later one is rejected
    ///.
    LostAppendIsNotRepeated,
    /// A follower whose connection comes back is sent nothing more.
    ReturningPeerIsNotServed,
    /// The bytes in flight to a follower only grow.
    InflightIsNeverFreed,
    /// The bytes that are not committed only grow.
    UncommittedIsNeverReleased,
    /// The bytes that are handed out to be applied only grow.
    ApplyRoomIsNeverFreed,
    /// Who waits on a leader that steps down is never answered.
    WaitersAreForgotten,
    /// Nothing that a session's client does moves its deadline.
    SessionsAreNotRenewed,
    /// Sessions stay for ever, until no further one is let in.
    SessionsNeverExpire,
    /// The time of an outage counts against sessions that could not be kept alive in it.
    OutageAgesSessions,
    /// A client waits for ever for a node that does not answer.
    HungNodeIsNeverLeft,
    /// A heartbeat of an older term is answered with its round, and confirms reads of this one.
    AnswersOldRounds,
    /// A node that owes an answer is not left while it is sent more.
    SendingCountsAsHearing,
    /// Writes that a node took before their token was revoked are executed after it.
    RevokedTokensFinishTheirWrites,
    /// Writes that were given up hold their places in the client's window.
    GivenUpWritesHoldTheWindow,
    /// A follower sleeps past its election timeout.
    SleepsPastTheElection,
    /// Reads that come while a round of heartbeats is on its way join it, instead of the next one.
    LatecomersJoinTheRound,
}

thread_local! {
    static ARMED: Cell<Option<Mutant>> = Cell::new(named());
}

/// The bug that `QUORATE_MUTANT` names, for tests that know nothing of bugs on purpose.
fn named() -> Option<Mutant> {
    let name = std::env::var("QUORATE_MUTANT").ok()?;
    Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name)
}

/// Puts one bug, or none, into the cores of this thread.
pub fn arm(mutant: Option<Mutant>) {
    ARMED.set(mutant);
}

/// Whether that bug is in.
#[must_use]
pub fn is_armed(mutant: Mutant) -> bool {
    ARMED.get() == Some(mutant)
}

/// Whether the bug of that name is in.
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::is_armed($crate::mutant::Mutant::$name)
    };
}
