//! The list of planted bugs, and the switch that enables one of them.
//!
//! Planted bugs measure how good the tests are. `src/sim/bin/sim/plant.rs` adds this file and the
//! `.diff` files next to it to a copy of the sources. The real core never contains them.

use std::cell::Cell;

macro_rules! mutants {
    ($($(#[doc = $doc:literal])+ $name:ident,)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant { $($(#[doc = $doc])+ $name,)* }

        impl Mutant {
            /// All planted bugs.
            pub const ALL: &[Mutant] = &[$(Mutant::$name,)*];

            /// The name of the variant.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Mutant::$name => stringify!($name),)* }
            }

            /// A sentence that describes the bug.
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
    /// An empty node forgets at a restart that a listed node has refused it.
    FirstStartForgetsRefusals,
    /// Non-voting members are counted in the number of failures that the cluster can survive.
    HealthCountsStandbys,
    /// A member that answers heartbeats is reported as healthy even if it stores no entries.
    HealthGoesByHeartbeats,
    /// While the members change, a quorum of the new voters is enough.
    JointNeedsOneQuorum,
    /// Members are changed before the leader has committed an entry of its term.
    ChangeBeforeTheNoop,
    /// A membership change can start before the previous one is complete.
    ChangesOverlap,
    /// Messages from a removed node are accepted as if it were a member.
    RemovedNodesAreHeard,
    /// A new member gets log entries from before it was added, when another node may have had its
    /// id.
    ReplaysFromBeforeItWasAdded,
    /// A node with a new disk votes for a candidate that mistakes it for the node it replaced.
    BlankNodesVote,
    /// A node with a new disk accepts entries or a snapshot meant for the voter it replaced.
    BlankNodesAppend,
    /// A voter that lost its disk still counts as reachable and confirms a deposed leader's reads.
    LostDisksCount,
    /// After a lost connection, a follower with no known match is probed from the start of the log.
    ProbesFromTheBeginning,
    /// Changing only a member's peer address erases its client address.
    MovesTakeTheOtherAddress,
    /// An incremental checkpoint keeps deleted keys.
    CheckpointsKeepRemovedKeys,
    /// A leader does not treat its disk as stalled when log reads hang.
    UnansweredFetchesAreForgotten,
    /// A node whose removal is uncommitted does not campaign, even if no other node can win.
    RemovedNodesNeverCampaign,
    /// A node whose removal is pending forgets when it was added, so peers reject its disk as old.
    RemovedNodesForgetTheyWereAdded,
    /// A removed leader steps down before answering its pending requests.
    RemovedLeaderForgetsWhoWaits,
    // Read leases.
    /// A voter that sees a later term forgets its read lease promise to the previous leader.
    PromiseEndsWithTheTerm,
    // Upgrades.
    /// A member that has not connected since the leader started counts as upgraded.
    SilentMembersReadEverything,
    /// Operations in a nested transaction are assumed to be readable by every version.
    NestedTransactionsNeedNoLevel,
    /// A session that is resumed at a node of version 0.1.0 uses its last id again.
    OldNodesGetAUsedId,
    // Rights.
    /// A token may revoke a lease if it has access to just the lease's first key.
    FirstKeyOwnsTheLease,
    /// A token may renew a lease if it has access to just one of the lease's keys.
    OneOwnKeyRenewsALease,
    /// The failure branch of a transaction is not checked against the token.
    FailureBranchesNeedNoRights,
    // Ranges at old revisions.
    /// A range at an old revision includes its end, if that key has changed since.
    PastRangesIncludeTheirEnd,
    /// After a restart or a snapshot, reads at an old revision miss the keys removed since.
    LoadedHistoryForgetsRemovals,
    // Idle and distant clients.
    /// A client disconnects from a silent node even when no request is pending.
    IdleClientsLeave,
    /// A client pings only after its session has expired.
    PingsComeTooLate,
    /// A re-elected leader forgets which writes it refused as a follower.
    OrderEndsWithLeadership,
    /// A re-elected leader forgets which writes were pending when it lost leadership.
    OverwrittenWritesAreNotAwaited,
    /// A write refused near its deadline is reported as not executed, ignoring earlier attempts.
    LastChanceIgnoresEarlierSendings,
    /// A refusal that arrives after the deadline is applied to earlier attempts too.
    LateRefusalsSettleEarlierSendings,
    // Transfer.
    /// The target of a transfer is asked to campaign while the old leader has pending writes.
    TransferForgetsWhoWaits,
    /// The target of a transfer is asked to campaign before it has the leader's whole log.
    TransferDoesNotWait,
    /// A leader hands over to a preferred node that is stopping or short of space.
    HandsOverToUnfitNodes,
    /// Nodes of equal priority pass leadership back and forth.
    HandsOverToEqualPriorities,
    /// A preferred node takes over as soon as it is back.
    HandsOverWithoutWaiting,
    /// A preferred node never finishes its wait.
    EachBidRestartsTheWait,
    // Memberships in the log.
    /// A membership counts only once it is committed.
    MembershipTakesEffectOnCommit,
    /// A membership that a new leader removes from the log stays in effect.
    RemovedMembershipStays,
    /// A node keeps its old membership after installing a snapshot.
    SnapshotKeepsTheOldMembers,
    /// A change is completed before its joint membership is committed.
    JointIsLeftUncommitted,
    /// A removed leader keeps leading.
    RemovedLeaderStays,
    /// A leader keeps a member's replication progress after that member is removed.
    ProgressOutlivesItsIncarnation,
    // Read leases.
    /// A leader keeps using its read lease during and after a leadership transfer.
    LeaseSurvivesATransfer,
    /// The read lease has no margin for clock drift.
    LeaseIgnoresItsMargin,
    /// The read lease starts when a heartbeat is answered instead of when it was sent.
    LeaseCountsFromTheAnswer,
    /// A voter forgets its read lease promise when it restarts.
    PromiseEndsWithTheProcess,
    /// A voter forgets its read lease promise when it loses the connection to the leader.
    PromiseEndsWithTheConnection,
    // Trimming the log.
    /// Recovery ignores that the log was reset after a snapshot.
    WalResetIsNotReplayed,
    /// Reading the log for a follower returns entries that have since been overwritten.
    WalFetchesReplacedEntries,
    /// A segment is deleted although a later segment truncates the log back into it.
    WalTrimIgnoresTruncations,
    // Checkpoints and snapshots.
    /// Applied entries are trimmed from the log before a checkpoint covers them.
    TrimsBeyondTheCheckpoint,
    /// Committed entries are dropped from memory before they are applied.
    ForgetsWhatIsNotApplied,
    /// After a start, entries are read from the disk and applied before they are committed.
    LoadsBeyondTheCommit,
    /// A restart ignores membership entries in the part of the log that it does not load.
    UnloadedMembershipsAreLost,
    /// A leader trims entries that a member still needs, so the member needs repeated snapshots.
    ForgetsWhatAMemberLacks,
    /// A snapshot from before the commit index is installed.
    InstallsOldSnapshots,
    /// The log is kept although it does not hold the snapshot's last entry.
    InstallKeepsTheLog,
    // Watches.
    /// A watch silently skips the changes that a snapshot jumped over.
    WatchesGoOnBehindASnapshot,
    /// A revision that did not fit into a slow client's queue is never delivered.
    WatchSkipsWhatWasInTheWay,
    /// A watch that catches up in several parts misses the first revision of each later part.
    NextPartBeginsLate,
    /// A watch that moves to another node gets a progress report for an older revision.
    ProgressGoesBack,
    /// A requested progress report is sent while a watch of the connection is still behind.
    ProgressOvertakesEvents,
    /// After reconnecting, a client asks again for the last revision that it received.
    WatchIsToldTheLastAgain,
    /// An isolated node with old events keeps serving a watch that all other nodes refuse.
    CutOffNodeHoldsAWatch,
    // Elections.
    /// Votes are not written to disk.
    VoteIsNotPersisted,
    /// A voter votes for several candidates in one term.
    VotesTwiceInATerm,
    /// A candidate does not write down that it voted for itself.
    CandidateForgetsItsOwnVote,
    /// A node that becomes a follower without a new term forgets whom it voted for.
    VoteErasedOnStepDown,
    /// A vote is sent before it is durable.
    VoteLeavesBeforeItsSync,
    /// A candidate requests votes and counts its own before its term and vote are durable.
    CandidateDoesNotAwaitItsSync,
    /// Voters compare logs by last index only.
    ComparesLastIndexOnly,
    /// Voters compare logs by last term only.
    ComparesLastTermOnly,
    /// A vote that was given in an earlier term counts in this one.
    CountsVotesOfOlderTerms,
    /// A candidate counts a late pre-vote as a vote.
    PreVoteCountsAsVote,
    /// Half of the voters count as a majority.
    HalfIsAQuorum,

    // Replication and commits.
    /// A leader commits entries of earlier terms by counting copies.
    CommitsOldTermsByCounting,
    /// A leader counts its own copy before its sync.
    LeaderCountsItselfUnsynced,
    /// A leader treats sent entries as acknowledged.
    MatchIsWhatWasSent,
    /// A leader uses the hint in a rejection as the follower's match index.
    RejectionRaisesMatch,
    /// A leader counts acknowledgements of a term that it led before.
    AcksOfOlderTermsCount,
    /// The commit index in a heartbeat is not limited to the follower's match index.
    HeartbeatCommitIsUnclamped,
    /// A follower commits up to its own last entry instead of the last one that matches.
    FollowerCommitIsUnclamped,
    /// A follower acknowledges its whole log instead of only the matching part.
    AcksItsLastIndex,
    /// A follower acknowledges entries before they are durable.
    AcksBeforeItsSync,
    /// A follower checks the index of the previous entry but not its term.
    MatchesByIndexOnly,
    /// A follower truncates its log after the appended entries even if nothing conflicts.
    TruncatesAlways,
    /// A follower keeps entries that conflict with the leader's.
    KeepsConflictingEntries,
    /// The durable index is not lowered when the log is truncated.
    DurableSurvivesTruncation,
    /// A late sync of overwritten entries marks their replacements as durable.
    LateSyncSpeaksForReplacedEntries,
    /// When one sync completes, all pending syncs are treated as complete.
    AnySyncSpeaksForAll,
    /// The committed entries that did not fit into a batch are never applied.
    ApplySkipsWhatDidNotFit,

    // Reads and pending requests.
    /// A leader answers reads without asking anyone whether it still leads.
    ReadWithoutARound,
    /// A leader answers reads before an entry of its own term is committed.
    ReadBeforeTheNoop,
    /// A read is confirmed by a round of heartbeats that began before it arrived.
    ReadConfirmedByAnEarlierRound,
    /// A read is answered at the applied index although more is committed.
    ReadAtTheAppliedIndex,
    /// Heartbeat replies from an earlier term confirm reads in the current term.
    RoundsOfOlderTermsConfirm,
    /// A follower answers a deposed leader's heartbeat as if the old term were current.
    DeposedLeaderIsConfirmed,
    /// A node that does not lead answers reads from its own commit index.
    FollowerServesReads,
    /// A pending write gets the result of whichever entry is applied at its index.
    WaiterIsKnownByIndexOnly,
    /// A leader that steps down reports already appended writes as not executed.
    LostWritesAreRefused,
    /// A write is accepted before an earlier, refused write of its session has been retried.
    WritesPassRefusedOnes,

    // The log on disk.
    /// A sync reports success without doing anything.
    WalDoesNotSync,
    /// A new term and vote are staged but not synced until an entry comes.
    WalTermAloneIsNotSynced,
    /// The log ignores a disk error.
    WalSwallowsAnError,
    /// A new segment's name is not made durable.
    WalSegmentNameIsNotSynced,
    /// A segment's seal is not made durable before the next segment is.
    WalSealIsNotSynced,
    /// A new segment's header omits the vote, and recovery trusts the header.
    WalHeaderForgetsTheVote,
    /// A new segment's header describes state that is staged but not yet durable.
    WalHeaderTellsWhatIsStaged,
    /// Recovery ignores truncations.
    WalTruncationIsNotReplayed,
    /// A torn tail stays in the file, and records are not chained to their predecessors.
    WalOldTailComesBack,
    /// A torn tail is treated as corruption, so the node does not start.
    WalTornTailIsRefused,
    /// Corruption is treated as a torn tail, so synced records are discarded.
    WalDamageIsCut,
    /// A record's checksum does not cover its payload.
    WalPayloadIsNotChecked,
    /// Recovered records are treated as durable although they may be only in the page cache.
    WalTrustsWhatItReads,

    // The state machine and its sessions.
    /// A retried write is executed twice.
    DedupIsIgnored,
    /// A retried transaction is executed twice.
    RetriedTransactionsExecute,
    /// A transaction is not rolled back when one of its operations fails.
    FailedTransactionsKeepTheirWrites,
    /// A retry is answered with the session's newest reply instead of its own.
    RetryGetsAnothersReply,
    /// A late duplicate of an acknowledged write is executed again.
    ForgottenIdsRunAgain,
    /// A write of an expired session is executed.
    ExpiredSessionsExecute,
    /// A write acknowledges all lower ids: their replies are dropped and their retries refused.
    EachIdAcknowledgesThoseBelow,
    /// A compare-and-swap writes even if the comparison fails.
    FailedSwapWrites,
    /// Deleting a missing key increases the revision.
    DeleteOfNothingIsAWrite,
    /// The state's hash and size still include deleted keys.
    HashKeepsWhatIsDeleted,
    /// Session ids are log indexes and stores have no id, so sessions are valid in other stores.
    NumbersFitOtherStores,

    // Leases, old revisions and `resolve`.
    /// A lease that is renewed between two advances of the clock counts from the earlier one.
    RenewalsCountFromTheLastAdvance,
    /// A lease renewal is confirmed at once and never written to the log.
    RenewalsAreAnsweredAtOnce,
    /// A renewed lease still expires at its original deadline.
    RenewedLeasesEndAtTheirOldDeadline,
    /// A lease never expires if a snapshot is taken between its renewal and the next clock advance.
    SnapshotsForgetRenewals,
    /// A place in a lock's queue can be written without a lease.
    PlacesNeedNoLease,
    /// A nested transaction can write a place in a lock's queue without a lease.
    NestedPlacesNeedNoLease,
    /// A new leader counts time again that its predecessor counted in entries not yet applied.
    NewLeadersCountTimeAgain,
    /// A key that was moved to another lease is deleted when its first lease ends.
    KeysStayOnTheirFirstLease,
    /// The keys of a lease are deleted in separate revisions.
    KeysOfALeaseGoOneByOne,
    /// A key that a rolled-back transaction attached to a lease is deleted with that lease.
    LeaseLinksSurviveATakeBack,
    /// A node with watches splits its history into different chunks than other nodes.
    HistoryDependsOnWatchers,
    /// A read at an old revision returns the value from one revision earlier.
    PastIsOneRevisionEarly,
    /// A checkpoint does not update the newest chunk of the history.
    CheckpointsLackTheNewestHistory,
    /// After a snapshot, a slow client's watch cannot get the events that it missed.
    SnapshotsShowOnlyWhatIsNew,
    /// A write is executed after `resolve` reported that it never will be.
    ResolveDoesNotBar,
    /// A write that `resolve` has barred is answered as if it had been executed.
    BarredWritesSeemDone,

    // The writes of etcd's API.
    /// A put that should keep the key's lease detaches the key.
    UpdatesDropTheLease,
    /// Nested comparisons see earlier writes although they should be judged in advance.
    NestedComparisonsComeLate,
    /// A comparison of a range looks only at its first key.
    RangeComparisonsStopAtOneKey,
    /// The count of a whole range in a transaction ends at its limit.
    WholeRangesCountToTheLimit,
    /// A transaction that fails for an unavailable revision keeps its writes.
    AbortedTransactionsKeepTheirWrites,
    /// A comparison of a range needs no right to read it.
    RangeComparisonsNeedNoRights,
    /// A put that keeps the value can attach a key to another owner's lease.
    UpdatesUseForeignLeases,
    /// A comparison of a range enters the log while a member runs version 0.2.0.
    RangeComparisonsNeedNoUpgrade,

    // The client.
    /// A write is tried again under a new id.
    RetryTakesANewId,
    /// A write that was pending when its connection broke is treated as never sent.
    LossIsNoDoubt,
    /// After a refusal, the client forgets that an earlier attempt may have been executed.
    RefusalClearsTheDoubt,
    /// A final refusal is reported as not executed although an earlier attempt may have succeeded.
    RefusalSettlesEarlierSendings,
    /// An unanswered write is reported as not executed when its deadline passes.
    DeadlineSaysNotExecuted,
    /// A new session resends writes that may have been executed in the old session.
    NewSessionRepeatsDoubtfulWrites,
    /// A write without a session is sent again after an unknown outcome.
    SessionlessWritesAreRepeated,
    /// Ids that have no answer are acknowledged.
    AckedRunsAhead,
    /// A client that resumes another program's session continues from an outdated request id.
    ResumedSessionsRepeatIds,
    /// Two programs that resume a session one after the other use the same request ids.
    HeirsShareTheirIds,
    /// Resolving a write with an unknown outcome resends it under a new id.
    ResolvesUnderANewId,
    /// A client does not check that a node still has the same store.
    OtherStoresGoUnnoticed,
    /// A client accepts the welcome of a node of another cluster.
    OtherClustersAreUsed,
    /// A client gives up its session or its calls when a node of another cluster refuses it.
    RefusalsOfOtherClustersCount,
    /// Writes are sent again in the opposite order of their ids.
    ResendsBackwards,
    /// New writes are sent before pending retries.
    NewWritesGoFirst,

    // Forwarding.
    /// A node resends a forwarded write under a new id.
    ForwardsUnderANewId,
    /// A forwarded write that may have been executed starts over when its session expires.
    ForwardsMoveToANewSession,
    /// A follower answers a forwarded write before it has applied it.
    ForwardsAnswerBeforeApplying,
    /// A forwarded write without a session is resent although it may have been executed.
    ForwardsRepeatWithoutASession,
    /// A forwarded write that got no answer is reported as not executed.
    ForwardsForgetTheirDoubt,
    /// A node acknowledges a forwarded write whose answer it still needs.
    ForwardsAcknowledgeEarly,
    /// A node abandons its idle sessions without closing them.
    ForwardsLeakSessions,
    /// A node does not resend its forwarded writes when it learns of a new leader.
    ForwardsWaitForTheOldLeader,
    /// A follower commits the index of a forwarded write although it has another entry there.
    ForwardsCommitAnyTerm,
    /// A relayed connection goes on through the next tunnel, so writes overtake lost ones.
    RelaysOutliveTheirTunnel,
    /// A follower that loses the leader reports its relayed writes as not executed.
    RelaysDenyLostWrites,
    /// A follower answers a relayed request before it has applied the entry.
    RelaysAnswerBeforeApplying,

    // Liveness: no answer is wrong, but something that should happen does not.
    /// A leader keeps leading without contact to a quorum.
    NoCheckQuorum,
    /// A non-voter never campaigns, even if no other node can be elected.
    LearnersNeverCampaign,
    /// A leader keeps leading while its disk is stalled.
    LeadsWithAStalledDisk,
    /// A node grants pre-votes although it is in contact with a leader.
    PreVoteWhileTheLeaderLives,
    /// A higher term in a reply is ignored.
    HigherTermInRepliesIsIgnored,
    /// A new leader appends no entry of its own.
    NoNoop,
    /// An append that was lost while probing is never sent again.
    LostProbeIsNotRepeated,
    /// An append lost during replication is resent only when a later one is rejected.
    LostAppendIsNotRepeated,
    /// A leader sends nothing more to a follower that reconnects.
    ReturningPeerIsNotServed,
    /// The count of bytes in flight to a follower never decreases.
    InflightIsNeverFreed,
    /// The count of uncommitted bytes never decreases.
    UncommittedIsNeverReleased,
    /// The count of bytes waiting to be applied never decreases.
    ApplyRoomIsNeverFreed,
    /// A leader that steps down never answers its pending requests.
    WaitersAreForgotten,
    /// Client activity does not extend a session's deadline.
    SessionsAreNotRenewed,
    /// Sessions never expire, so new ones are eventually refused.
    SessionsNeverExpire,
    /// Sessions age during an outage, when their clients cannot renew them.
    OutageAgesSessions,
    /// A client waits for ever for a node that does not answer.
    HungNodeIsNeverLeft,
    /// The reply to an old term's heartbeat echoes its round and confirms reads of the new term.
    AnswersOldRounds,
    /// A client stays with an unresponsive node as long as it keeps sending requests.
    SendingCountsAsHearing,
    /// Writes accepted before their token was revoked are still executed after the revocation.
    RevokedTokensFinishTheirWrites,
    /// A user's rights are not checked again when its write is applied.
    UsersKeepTheRightsTheySentWith,
    /// Writes of a login are still executed after its password has changed.
    LoginsOutliveTheirPassword,
    /// A deleted role stays with its users, who get the rights of the next role of that name.
    DeletedRolesStayGranted,
    /// A user may use a whole range if it may use the first key.
    FirstKeyCoversARange,
    /// A user may add to a lease if it may write the lease's last key.
    LastKeyCoversALease,
    /// Abandoned writes keep their slots in the client's window.
    GivenUpWritesHoldTheWindow,
    /// A follower sleeps past its election timeout.
    SleepsPastTheElection,
    /// Reads that arrive during a heartbeat round join that round instead of the next one.
    LatecomersJoinTheRound,
    // Narrow links.
    /// A follower hears its leader only when a whole message has arrived.
    ArrivingBytesAreIgnored,
    /// A follower's report that bytes arrive confirms the newest reads.
    ArrivingBytesConfirmReads,
    /// An append counts as lost if it took an election timeout to arrive.
    SlowAppendsAreResent,
    /// An append counts as lost if a fast heartbeat has overtaken it.
    OvertakenAppendsAreResent,
    /// A fast heartbeat commits entries that may differ from the leader's.
    FastCommitIsUnclamped,
    /// A leader appends a write again while its first copy waits in the log.
    RepeatsAreAppended,
    /// A leader that steps down does not answer the repeated writes that wait.
    RepeatsAreForgotten,
    // Answers after a restart.
    /// A restarted node answers from its checkpoint.
    RestartsServeTheCheckpoint,
    /// A node without a record of its last applied entry takes that for a first start.
    MissingFloorsAreZero,
    /// A node without that record takes the last entry in its log for committed.
    GuessedFloorsAreCommitted,
    // Ids that are used twice.
    /// A different write under a used id gets the reply of the first.
    ReusedIdsAreAcknowledged,
    /// A checkpoint keeps the replies, but not which requests they belong to.
    CheckpointsForgetRequests,
    // The pace of the cluster's clock.
    /// The clock does not count the time that its advances take to commit.
    ClockSkipsItsCommits,
    /// A new leader counts from its own last advance, whatever other leaders have counted since.
    ClockIgnoresOtherLeaders,
    /// A leader does not advance the clock before a command, however old it is.
    CommandsMeetAnOldClock,
    /// A session ends only at the next periodic advance.
    SessionsEndWithTheInterval,
    // Followers that count a majority.
    /// A leader reads at its commit index although a follower may have committed more.
    ReadsIgnoreEarlyCommits,
    /// Followers commit early while the leader answers reads under its read lease.
    EarlyCommitsUnderAReadLease,
    /// A leader reports an entry as stored before its sync.
    LeaderReportsUnsynced,
    /// A follower counts its own copy of an entry before its sync.
    FollowerCountsItselfUnsynced,
    /// A follower commits a reported index even if its entry there is of another term.
    FollowerCountsAnyTerm,
    /// A follower commits what it and the leader have stored, however many members vote.
    TwoCopiesAlwaysCommit,
    /// A leader offers a read index before its first commit, or while the members change.
    UnsettledLeadersOffer,
    /// A follower's read ignores what another follower has committed early.
    OffersTheCommitIndex,
    /// A late reply of the leader answers a follower's newer question.
    OffersFitAnyQuestion,
    /// A follower reads on the leader's word alone, however many members vote.
    OffersNeedNoMajority,
    /// A follower counts what its leader reported as stored in an earlier term.
    OldLeaderReportsCount,
    /// A follower counts what a third node reported as stored in an earlier term.
    OldPeerReportsCount,
    // The translation of etcd's API.
    /// A linearizable range is read without asking the leader.
    RangesAskNoLeader,
    /// A node that lags calls an existing revision a future one.
    LaggingNodesReportTheFuture,
    /// A transaction without writes is read without asking the leader.
    ReadTransactionsAreSerializable,
    /// Each read of a transaction without writes sees the newest revision.
    ReadTransactionsSeeSeveralMoments,
    /// A nested comparison sees the writes of its own transaction.
    ComparisonsSeeOwnWrites,
    /// A write that timed out is reported as not executed.
    TimeoutsSeemRefused,
    /// Whether a transaction can read a revision is decided before it enters the log.
    RevisionsAreJudgedBeforeTheLog,
    /// The revisions that are joined into one response are out of order.
    JoinedRevisionsChangePlaces,
    /// The header of a replayed response names a revision whose events are still to come.
    ReplayedHeadersRunAhead,
    /// The events of one revision are sent in several responses.
    StreamsSplitRevisions,
    /// A watch whose events are compacted ends without a response.
    CompactedWatchesEndSilently,
    // Bounds in time.
    /// Election timeouts are slightly too short.
    ElectionsComeEarly,
    /// Election timeouts are slightly too long.
    ElectionsComeLate,
    /// A follower waits less than a heartbeat for a leader whose sockets have closed.
    DeadLeadersGetNoTime,
    /// A follower waits more than two heartbeats for a leader whose sockets have closed.
    DeadLeadersGetMoreTime,
    /// A leader without a quorum steps down slightly too early.
    CheckQuorumComesEarly,
    /// A leader without a quorum steps down slightly too late.
    CheckQuorumComesLate,
    /// The interval between heartbeats is slightly too long.
    HeartbeatsComeLate,
    /// A leadership transfer is given up slightly too early.
    TransfersEndEarly,
    /// A leadership transfer is given up slightly too late.
    TransfersEndLate,
    /// A learner is promoted after half of its wait.
    PromotionsComeEarly,
    /// A learner is promoted after four times its wait.
    PromotionsComeLate,
    /// A preferred node takes over after twice its wait.
    HandsOverLate,
    /// A forwarded call is given up slightly too early.
    ForwardsEndEarly,
    /// A forwarded call is given up slightly too late.
    ForwardsEndLate,
    /// A client gives a call up before its deadline.
    CallsEndEarly,
    /// A client gives a call up after its deadline.
    CallsEndLate,
    /// A watch of etcd's API gets its progress reports slightly too often.
    ProgressComesEarly,
    /// A watch of etcd's API gets its progress reports slightly too seldom.
    ProgressComesLate,
}

thread_local! {
    static ARMED: Cell<Option<Mutant>> = Cell::new(named());
}

/// The bug named in `QUORATE_MUTANT`. This lets ordinary tests run with a planted bug.
fn named() -> Option<Mutant> {
    let name = std::env::var("QUORATE_MUTANT").ok()?;
    Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name)
}

/// Enables one bug, or none, for all cores on this thread.
pub fn arm(mutant: Option<Mutant>) {
    ARMED.set(mutant);
}

/// Whether the bug is enabled.
#[must_use]
pub fn is_armed(mutant: Mutant) -> bool {
    ARMED.get() == Some(mutant)
}

/// Whether the bug with this name is enabled.
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::is_armed($crate::mutant::Mutant::$name)
    };
}
