//! Situations that the simulation must reach for its result to mean anything. A large campaign
//! fails if one of them never occurs.

use std::collections::BTreeSet;

use quorate_core::start::Decision;

pub mod limits_in_recovery;
pub mod start_decisions;

macro_rules! sometimes {
    ($($(#[doc = $doc:literal])+ $name:ident,)*) => {
        /// A situation that must occur at least once in a campaign.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Sometimes { $($(#[doc = $doc])+ $name,)* }

        impl Sometimes {
            /// All situations.
            pub const ALL: &'static [Sometimes] = &[$(Sometimes::$name,)*];

            /// The description shown in reports.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self { $(Sometimes::$name => concat!($($doc),+).trim_ascii(),)* }
            }
        }
    };
}

sometimes! {
    /// a leader was elected
    LeaderElected,
    /// the leader changed after entries had been committed
    LeaderChanged,
    /// two leaders of different terms were alive at once
    TwoLeadersAlive,
    /// a candidate campaigned again without having won
    ElectionRepeated,
    /// a pre-vote was refused
    PreVoteRefused,
    /// a vote was refused
    VoteRefused,
    /// a leader stepped down because it lost contact with a quorum
    NoQuorumStepDown,
    /// a leader stepped down because its disk hung
    DiskStalledStepDown,
    /// a leader stepped down because it saw a higher term
    HigherTermStepDown,
    /// a leader stepped down on request
    AskedStepDown,
    /// leadership was handed over
    LeadershipTransferred,
    /// a leader began to hand over to a voter of higher priority
    PriorityTransfer,
    /// a leader in trouble began to hand over
    SteppedAside,
    /// leadership was not handed over in time
    TransferFailed,
    /// writes ended as unknown at a leader that stepped down
    WritesEndedUnknown,
    /// an append was rejected
    AppendRejected,
    /// a conflicting tail was removed
    ConflictTruncated,
    /// a conflicting tail of several terms was removed
    SeveralTermsTruncated,
    /// a tail that was durable was removed
    DurableTailTruncated,
    /// an append carried the maximum number of entries
    BatchFull,
    /// an old message was delivered again
    OldMessageReplayed,
    /// an old message was delivered in a later term
    OldMessageOfAnOlderTerm,
    /// recovery cut off a torn tail
    TornTailCut,
    /// recovery found records that had not been reported as synced
    UnsyncedSurvived,
    /// a crash lost unsynced records
    UnsyncedLost,
    /// a log of several segments was recovered
    SegmentsRecovered,
    /// recovery detected corruption of synced data
    DamageNoticed,
    /// a failed sync stopped a node
    SyncErrorEnded,
    /// a failed write stopped a node
    WriteErrorEnded,
    /// a full disk stopped a node
    FullDiskEnded,
    /// a node crashed before acting on its core's output
    EndedDrained,
    /// a node crashed between sending two messages
    EndedBetweenMessages,
    /// a node crashed before staged records were written
    EndedHanded,
    /// a node crashed during a sync
    EndedInSync,
    /// a node crashed after a sync, before reporting it
    EndedSynced,
    /// a node crashed between two messages that had waited for a sync
    EndedBetweenPromises,
    /// a node crashed before its core was notified of a sync
    EndedPromised,
    /// a node crashed while applying entries
    EndedBetweenApplies,
    /// a node crashed after applying entries, before sending the results
    EndedApplied,
    /// a node crashed right after starting
    EndedStarted,
    /// a node crashed before a checkpoint was durable
    EndedCapturing,
    /// a node crashed after writing a checkpoint, before its core was notified
    EndedCaptured,
    /// a node crashed after accepting a snapshot, before storing it
    EndedAccepted,
    /// a node crashed right after storing a snapshot as its checkpoint
    EndedInstalled,
    /// a node crashed after loading a snapshot, before its core was notified
    EndedReplaced,
    /// a node crashed right after its log was trimmed
    EndedTrimmed,
    /// a node started from a checkpoint
    StartedFromACheckpoint,
    /// a node started from a checkpoint that made its log obsolete
    StartedBehindItsLog,
    /// a node started without the checkpoint that its log builds on
    StartedWithoutState,
    /// a node started from a checkpoint that is older than what it had served
    StartedBelowItsFloor,
    /// a node started without a record of what it had served
    StartedWithoutAFloor,
    /// a different write came under an id that was used
    IdUsedTwice,
    /// segments of a log were removed
    SegmentsTrimmed,
    /// a follower got entries that only the leader's disk held
    ServedFromDisk,
    /// a follower got a snapshot because it was smaller than the missing entries
    StateInsteadOfLog,
    /// a follower received a complete snapshot
    SnapshotSent,
    /// a snapshot was installed, and the log was kept
    InstallKeptTheLog,
    /// a snapshot was installed, and the log replaced
    InstallReplacedTheLog,
    /// a complete snapshot was rejected
    SnapshotRefused,
    /// a piece of a snapshot was sent again
    PieceRepeated,
    /// a node resumed a snapshot transfer that another node had begun
    SnapshotResumed,
    /// a snapshot transfer restarted from the beginning
    SnapshotRestarted,
    /// a snapshot was too old for a node that had lost its checkpoint
    SnapshotTooOld,
    /// a node lost its data directory for a while
    DirectoryLost,
    /// a follower answered a read
    FollowerRead,
    /// a read was answered under a read lease
    LeaseRead,
    /// read leases were enabled, but a read arrived while none was held
    LeaseNotHeld,
    /// a joint membership was committed
    JointCommitted,
    /// one leader began a membership change and another completed it
    ChangeCompletedByAnother,
    /// an uncommitted membership was overwritten
    MembershipOverwritten,
    /// a learner became a voter
    LearnerPromoted,
    /// a voter became a standby
    VoterDemoted,
    /// a leader that was removed stepped down
    LeaderRemovedItself,
    /// a leader stepped down because its state was wrong
    WrongStateStepDown,
    /// a snapshot replaced a wrong state
    WrongStateHealed,
    /// a node's state was wrong for the second time, and an operator let it heal
    WrongStateRepeated,
    /// a checkpoint was refused because of a flipped bit
    CheckpointMetABit,
    /// a snapshot was not completed because of a flipped bit
    SnapshotMetABit,
    /// a member rebuilt its state from its own checkpoint and log
    Rebuilt,
    /// the only member rebuilt its state
    RebuiltAlone,
    /// a node could not rebuild its state, because its checkpoint was damaged too
    RebuildNeededASnapshot,
    /// a full checkpoint replaced a damaged one
    CheckpointRepaired,
    /// a checkpoint replaced one of the same entry
    CheckpointRepeated,
    /// a snapshot replaced a state of the same entry
    SnapshotRepeated,
    /// a node finished a pass that repacks its memory
    Repacked,
    /// a node came back with a new disk
    NodeReplaced,
    /// a node that was added got everything in a snapshot
    AddedNodeGotASnapshot,
    /// a membership change was refused
    ChangeRefused,
    /// a membership change was refused because another was in progress
    ChangeUnderWay,
    /// a membership change had an unknown outcome
    ChangeEndedUnknown,
    /// a membership change was reported as done
    ChangeDone,
    /// a removed node was turned away
    RemovedTurnedAway,
    /// a node with a member's id but a different disk was turned away
    OtherDiskTurnedAway,
    /// a node with the old disk of a re-added member was turned away
    FormerDiskTurnedAway,
    /// a message of a removed node reached a member
    RemovedNodeSpoke,
    /// a call was answered while a node was down
    ServedWithoutAll,
    /// a read was refused by a leader that stepped down
    ReadRefusedOnStepDown,
    /// a write was refused because too much was uncommitted
    Overloaded,
    /// a write was refused because an earlier write had to be retried first
    HeldUp,
    /// a write that had blocked later ones was retried and accepted
    CameAgain,
    /// a repeated write was answered without a second entry
    RepeatRecalled,
    /// a heartbeat overtook the appends before it
    HeartbeatOvertook,
    /// a follower answered a request that it had relayed to the leader
    Relayed,
    /// a follower lost the leader while relayed requests were unanswered
    TunnelEnded,
    /// a relayed request got a short answer before the follower had its own result
    RelayedShortCameFirst,
    /// a relayed request got a short answer after the follower had answered it
    RelayedShortCameLate,
    /// a relayed `resolve` got a short answer
    RelayedResolveWasShort,
    /// a relayed retry got a short answer, and then its result from the follower's session
    RelayedShortRecalled,
    /// a client was redirected to the leader
    SentToLeader,
    /// a client resumed its session on another connection
    SessionResumed,
    /// a retried write was answered from its session
    RetryAnswered,
    /// a retried write was answered from its session in a later term
    RetryAnsweredInALaterTerm,
    /// a session expired
    SessionExpired,
    /// a session was refused because there were too many
    SessionsFull,
    /// a write whose outcome was unknown had happened
    UnknownHappened,
    /// a write whose outcome was unknown had not happened
    UnknownDidNotHappen,
    /// the comparison of a compare-and-swap failed
    SwapRefused,
    /// an append would have made a value too large
    AppendTooLarge,
    /// an increment found a value that is not a number
    NotANumber,
    /// a transaction's conditions held, and it wrote several keys
    TransactionDone,
    /// a transaction's conditions failed, and it took the failure branch
    TransactionRefused,
    /// a transaction was rolled back because one of its operations failed
    TransactionTakenBack,
    /// a transaction deleted a range and wrote it again
    RangeReplaced,
    /// one read returned all accounts of the bank workload
    BankSeen,
    /// a watch continued on another node or connection
    WatchWentOnElsewhere,
    /// a watch resent events that had not fitted into its client's queue
    WatchResumed,
    /// a watch caught up from the history in several parts
    WatchCaughtUpInParts,
    /// a watch asked for revisions that all nodes had compacted
    WatchCompacted,
    /// a program resumed another program's session
    SessionTakenOver,
    /// a client resolved a write with an unknown outcome
    UnknownResolved,
    /// a lease expired
    LeaseExpired,
    /// keys were deleted because their lease expired
    KeysWentWithTheirLease,
    /// a lease was renewed
    LeaseRenewed,
    /// a client tried to renew a lease that had ended
    LeaseRenewedTooLate,
    /// a delayed item of a queue became ready
    ItemBecameDue,
    /// an item was taken again
    ItemTakenAgain,
    /// an item was given back after its last attempt
    ItemDied,
    /// a worker had lost its claim
    ClaimLost,
    /// an item was acknowledged in a full store
    FullStoreDrained,
    /// an item was acknowledged in a restored store
    RestoredItemAcknowledged,
    /// a waiter was woken for an item
    WaiterWoken,
    /// a waiter's turn came in a lock's line
    LockHandedOver,
    /// a key was read as it had been at an old revision
    PastRead,
    /// a client asked for a compacted revision
    PastForgotten,
    /// the history was compacted
    HistoryCompacted,
    /// `resolve` reported another client's write as executed
    ResolvedAsExecuted,
    /// `resolve` reported another client's write as not executed
    ResolvedAsNotExecuted,
    /// a write arrived after `resolve` had reported it as not executed
    ResolvedWriteCameLate,
    /// a token was revoked
    TokenRevoked,
    /// a client with a revoked token was refused
    RevokedTokenRefused,
    /// a connection with watches ended because its rights had shrunk
    ShrunkRightsEndedWatches,
    /// a request waited for room at its connection
    WaitedForRoom,
    /// a token limited to some keys was not allowed to revoke a lease
    ForeignLeaseKept,
    /// a range between two keys was read at an old revision
    PastRangeRead,
    /// an idle client kept its connection for longer than a session's time to live
    IdleClientStayed,
    /// a client with short deadlines wrote again while its leader stayed frozen
    HurriedClientFailedOver,
    /// the store was recreated while its clients kept running
    StoreRecreated,
    /// the first leader of a restored store crashed before the revision was raised
    RestoreLostItsLeader,
    /// a client passed over a node of another cluster
    OtherClusterPassedOver,
    /// a watch ended because the store had been recreated
    WatchOutlivedItsStore,
    /// the whole cluster recovered after all faults were healed
    WholeAgain,
    /// a bare quorum served clients at the end of a run
    QuorumServedAlone,
    /// a leader refused a write because of the quota
    QuotaRefused,
    /// a full store had room again before an operator raised its quota
    QuotaHadRoomAgain,
    /// a leader barred a write that was out of space, before a later one passed it
    DeniedWriteBarred,
    /// a leader limited the bytes of the sessions' replies
    RepliesLimited,
    /// the log refused a write because of the quota of a prefix
    PrefixQuotaRefused,
    /// a leader refused a write because a member lacked memory
    MemoryRefused,
    /// a leader refused a write because its disk was low on space
    DiskRefused,
    /// a reply was dropped because of the limit on all replies
    ReplyDropped,
    /// a node restarted soon after the quota refused a write
    QuotaMetRestart,
    /// a snapshot was installed soon after the quota refused a write
    QuotaMetSnapshot,
    /// the leader changed soon after the quota refused a write
    QuotaMetElection,
    /// a node restarted soon after a prefix's quota refused a write
    PrefixMetRestart,
    /// a snapshot was installed soon after a prefix's quota refused a write
    PrefixMetSnapshot,
    /// the leader changed soon after a prefix's quota refused a write
    PrefixMetElection,
    /// a node restarted soon after a reply was dropped
    RepliesMetRestart,
    /// a snapshot was installed soon after a reply was dropped
    RepliesMetSnapshot,
    /// the leader changed soon after a reply was dropped
    RepliesMetElection,
    /// a node restarted soon after a write was refused for memory
    MemoryMetRestart,
    /// a snapshot was installed soon after a write was refused for memory
    MemoryMetSnapshot,
    /// the leader changed soon after a write was refused for memory
    MemoryMetElection,
    /// a node restarted soon after a write was refused for disk space
    DiskMetRestart,
    /// a snapshot was installed soon after a write was refused for disk space
    DiskMetSnapshot,
    /// the leader changed soon after a write was refused for disk space
    DiskMetElection,
    /// a request came and was answered while the cluster was well
    WaitJudged,
    /// a busy node made a checkpoint because of the time spent on applying
    CheckpointByTime,
    /// an idle node made a checkpoint early
    CheckpointWhileIdle,
    /// a node handed over and refused requests before it stopped
    StoppedInOrder,
    /// a leader got a read right after another node had committed more
    ReadAtAnOutdatedLeader,
    /// a leader proposed a retention after an upgrade
    RetainedAfterUpgrade,
    /// a retention let the history grow beyond its size
    HistoryGrewBeyondItsSize,
    /// replaced values left memory
    ValuesSpilled,
    /// the large values of a snapshot went to files as they arrived
    SnapshotValuesWentToFiles,
    /// a node started from a checkpoint that named places in files
    CheckpointNamedPlaces,
    /// a checkpoint moved its values out of retired files
    FilesRetired,
    /// a quiet watch began at a revision that the history no longer had
    WatchSkippedQuietRevisions,
    /// a quiet watch of etcd's API began at a revision that the history no longer had
    StreamSkippedQuietRevisions,
    /// a connection was asked to report the events that it had sent
    ReportAsked,
    /// a forwarded write was answered with its result
    ForwardExecuted,
    /// a forwarded write was answered as not executed
    ForwardRefused,
    /// a read with a maximum age could be answered without a confirmation
    RecentReadWasLocal,
    /// a forwarded write was answered as unknown
    ForwardUnknown,
    /// a forwarded write was answered while the voters were changing
    ForwardMetAChange,
    /// a forwarded write got a short answer before the follower had applied its entry
    ShortCameFirst,
    /// a forwarded write got a short answer after the follower had applied its entry
    ShortCameLate,
    /// a short answer came from a node that no longer led
    ShortOfAFormerLeader,
    /// a follower answered one of several equal writes without a session
    EqualWriteAnswered,
    /// a follower missed the entry of a short answer, and found the result in its session
    MissedEntryRecalled,
    /// a follower missed the entry of a short answer, and no session had the result
    MissedEntryUnknown,
    /// a snapshot skipped the entry of a short answer
    ShortMetASnapshot,
    /// a write of etcd's API was matched with its change of the store
    EtcdWriteExplained,
    /// a serializable read of etcd's API was answered from an old state
    EtcdReadWasStale,
    /// a call of etcd's API named a compacted revision
    EtcdRevisionCompacted,
    /// a call of etcd's API named a future revision
    EtcdRevisionInTheFuture,
    /// a node installed a snapshot while a stream of etcd's API had watches there
    StreamMetASnapshot,
    /// a watch of etcd's API ended because its events were compacted
    StreamWatchCompacted,
    /// a stream of etcd's API got the progress report that it had asked for
    StreamProgressAsked,
    /// a watch of etcd's API got its periodic progress report on time
    StreamProgressOnTime,
    /// a snapshot arrived after the log had overtaken it
    SnapshotOvertaken,
    /// one of three voters held its leader's report of an earlier term on a replaced entry
    OldReportOfTheLeader,
    /// one of five voters held another node's report of an earlier term on a replaced entry
    OldReportOfAPeer,
}

/// How often each situation occurred, and which decisions were taken at starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    counts: Vec<u64>,
    starts: BTreeSet<&'static str>,
}

impl Default for Coverage {
    fn default() -> Self {
        Self { counts: vec![0; Sometimes::ALL.len()], starts: BTreeSet::new() }
    }
}

impl Coverage {
    /// Counts one occurrence.
    pub fn hit(&mut self, what: Sometimes) {
        if let Some(count) = self.counts.get_mut(what as usize) {
            *count += 1;
        }
    }

    /// Notes a decision at a start.
    pub fn hit_start(&mut self, decision: &Decision) {
        self.starts.insert(start_decisions::kind(decision));
    }

    /// How often the situation occurred.
    #[must_use]
    pub fn count(&self, what: Sometimes) -> u64 {
        self.counts.get(what as usize).copied().unwrap_or(0)
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Coverage) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
        self.starts.extend(&other.starts);
    }

    /// The kinds of decision that no start has taken.
    #[must_use]
    pub fn missing_starts(&self) -> Vec<&'static str> {
        let kinds = start_decisions::KINDS.iter().map(|(name, _)| *name);
        kinds.filter(|name| !self.starts.contains(name)).collect()
    }

    /// The situations that never occurred.
    #[must_use]
    pub fn missing(&self) -> Vec<Sometimes> {
        Sometimes::ALL.iter().copied().filter(|what| self.count(*what) == 0).collect()
    }
}
