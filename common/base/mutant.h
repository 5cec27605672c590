#pragma once

#include <cstdint>
#ifdef COPPICE_MUTANTS
#include <optional>
#endif

namespace coppice {

// Switches that each break one rule, at the place where the rule is kept. They show that the
// simulator's checkers would find such a mistake (docs/internals/simulator.md, Mutants). Each is
// false at compile time, except in the preset `mutants`.
enum class Mutant : std::uint8_t {
  kCountLearnerAck,       // a Raft learner's acknowledgement counts for commit
  kCommitOldTerm,         // an older term's entry is committed by counting
  kSkipOwnTermCheck,      // reads are confirmed before an entry of the leader's term is committed
  kRoundBeforeReceipt,    // a read is confirmed by a round that began before it came
  kReuseReadId,           // a retried round keeps its id
  kServeBeforeApplied,    // a batch of reads is served before its index is applied
  kStampAfterProbe,       // freshness counts from the answer, not from the question
  kTakeRelaysStamp,       // a relay answers its children's rounds from its own freshness
  kAckBeforeFsync,        // the log is acknowledged before it is synced
  kSyncCoversLater,       // a sync counts for what was to be written after it began
  kReplyBeforeCommit,     // what is durable here is applied, committed or not
  kVoteBeforeSave,        // a vote leaves before it is saved
  kDropDirectoryFsync,    // a new log segment's name is not synced
  kCutDamagedLog,         // damage in the middle of the log is taken for a torn tail
  kResumeWatchLate,       // a lost subscription goes on one revision late
  kResumeWatchEarly,      // ...and one early
  kProgressAhead,         // progress is reported ahead of events
  kSplitRevision,         // a revision's events are delivered one by one
  kJoinSeesPastTwice,     // a watch that joins a subscription gets all that it remembers
  kHalfTransaction,       // a large transaction becomes two revisions
  kCompactWrongBoundary,  // a compaction keeps the versions of one revision later
  kRewriteHeader,         // a proxy raises the header's revision to what it has seen
  kAdmitByEarlierClock,   // a bounded read is admitted by a clock read before it arrived
  kServePastBound,        // a bounded read is routed to, and served by, who misses the bound
  kApplyPastDisk,         // entries are applied that are not in this node's own log
  kSendTwice,             // a mutation whose outcome is unknown is sent again
  kAdmitByAnotherView,    // a read is admitted by a newer view than it is served from
  kHeaderOfStream,        // a watch's header is the highest that its stream has sent
  kJoinSentRead,          // a read shares the answer to one that was sent before it came
  kWaitForSlowest,        // events wait for a watcher that is full, for all of its range
  kListenToAmnesiac,      // a voter that lost its disk is listened to like a new one
  kForgetCompaction,      // a proxy opens a watch without what its admission knew to be compacted
  kServeBesideApply,      // reads are served while the command they wait for is being applied
  kLongReadOfThePast,     // a read beside the loop is served from a view older than its round
  kImpatient,             // a voter gives its leader up after one missed heartbeat
  kGrantWhileHearing,     // a voter grants a pre-vote though it hears its leader
  kDropHeldRead,          // a read that waits at a proxy for room is forgotten
  kSpillWithoutRound,     // a linearizable read that goes to a voter is served without a round
  kRepeatAtNewLeader,     // a write that a silent leader has is sent to the next one as well
  kJoinWiderAhead,        // a watched range joins a wider one without what that one had before
  kInnerMarkAhead,        // an inner range is told of the wider one's watermark before its events
  kResumeInnerNow,        // an inner range misses what comes until its own stream is open
  kKeyOutlivesLease,      // one key of a lease that ends is left behind
  kRenewWithoutQuorum,    // a leader renews leases that no quorum has confirmed
  kRevokeByOldDeadline,   // ...or revokes them by what it knew when it led before
  kElectionEndsLeases,    // a new leader gives leases less time than they had
  kCutUnflushedLog,       // log entries go that the store has not on its disk
  kForgetVoteAtSnapshot,  // a snapshot replaces the log, and with it what this voter has promised
  kLoseStateRow,          // a row of another node's state is not taken over
  kKeepOldLog,            // after a crash a log stays that a snapshot was to replace
  kForgetPredecessor,     // an event comes without prev_kv if that is not in memory
  kUnflushedState,        // another node's state is the store's before it is on the disk
  kHalfState,             // what a source gave before it forgot its snapshot is taken for all of it
  kMixedStates,           // ...or is completed from a later snapshot
  kStateWithoutMembers,   // a snapshot brings no configuration
  kJointNewHalf,          // a joint configuration needs no quorum of the old voters
  kChangeWithinChange,    // a configuration is changed before the last change is committed
  kOverwrittenMembers,    // a configuration stays in force though its entry was overwritten
  kUncommittedMembers,    // a client hears of a change of the members before it is committed
  kVoteBeforeJoining,     // a voter that is added has a vote before it runs
  kSecondDirectory,       // a member may come with another data directory
  kHearRemoved,           // voters that were removed are heard
  kEndStreamAtElection,   // a `hasleader` stream ends as soon as no leader is known
  kKeepLeaderlessStream,  // ...or never
  kNoKeepAliveRetry,      // a keep-alive that a leader change interrupts ends its stream
  kCompactedPrevKv,       // a proxy sends the prev_kv of a compacted revision from its ring
  kCheckBeforeRound,      // a read is checked against the rules of before its ReadIndex round
  kShareUnchecked,        // a proxy gives a shared read's answer to a client without checking it
  kKeepRevokedWatch,      // a watcher is not checked again when the rules change
  kCheckWiderRange,       // a watcher is checked against the wider subscription that feeds it
  kRulesAfterEvents,      // a proxy learns of new rules only after the events that follow them
  kNoCheckAtApply,        // a write is checked only before it is proposed
  kNoWaitAtNewLeader,     // a new leader does not wait for its predecessor's read leases
  kLeaseFromReceipt,      // a read lease counts from the grant's arrival, not from the request
  kNoRecallAtExpiry,      // an expiring key lease deletes its keys without recalling read leases
  kAcceptLateGrant,       // a grant for an earlier request is taken for the newest one's
  kReleaseBeforeChildren,  // a relay releases a read lease that its children still use
  kRejoinUnderOldId,       // a voter that lost its volume gets its old member back
  kReplaceAtOnce,          // a member is replaced before it has been silent for long enough
  kForgetReturned,         // `created` ignores the revisions that its process has returned
  kServeLastFlush,         // a crashed node serves its last flush at once
  kLearnerIgnoresHistory,  // a learner uses a node without comparing their lineages
  kProxyIgnoresHistory,    // ...or a proxy does
  kNoBarrier,              // an attached cluster releases read rounds without asking etcd
  kEarlyBarrier,           // ...or with a barrier that was sent before the round arrived
  kNoRaftConfirmation,     // ...or on the barrier alone
  kIgnoreGap,              // a revision that etcd's watch has left out is skipped
  kNoSpaceFence,           // the cutover fences etcd with NOSPACE
  kLateKeepAlive,          // a keep-alive is answered although its round is no longer valid
  kServeAtHandOver,        // an entry counts as applied once the pipeline has it
  kReadPastQueue,          // reads of the engine miss the rows that are queued for it
  kFlushPastQueue,         // ...or a flush does
  kSendPastQueue,          // a frame overtakes those that wait for the send stage
  kKeepOlderAnswer,        // a proxy returns a read that is older than its connection's last one
  kWithdrawHeldKey,        // a canceled Lock withdraws a key that another call may have returned
  kObserveByReading,       // Observe sends the newest leader after an event, not the event's
  kArchiveByClusterId,     // an archive's chains are one history if their cluster IDs are equal
  kExportWholeSegment,     // an export at a time applies all of the segment that has that time
  kExportPastEnd,          // ...or takes a chain that ends before its goal
  kResumeAnyChain,         // a restarted learner continues its chain with another history
  kSlowVoterUncounted,     // a voter that applies slowly stops acknowledging entries
  kReleaseReadsLocally,    // Unlock and Resign wait until their own node has applied the key
  kNewestLoginFirst,       // logins that have waited long go behind newer ones
  kStartCanceledCall,      // a LeaseRevoke starts although its client has canceled it
  kTrustNewConnection,     // an attached cluster serves from a new connection without a comparison
  kForgetDelete,           // a sweep erases a tombstone without recording it
  kMergeToOlderDelete,     // ...or joins two ranges of its table at the older revision
  kSkipDeleteFloor,        // ...or a store trusts a table that lacks deletes
  kFullFollowerIsDeaf,     // a follower fills its disk instead of skipping, then drops heartbeats
  kCacheTrustsProgress,    // a client's cache takes any progress for a proof of its freshness
  kCacheForgetsOwnWrite,   // ...or serves a read before it has its session's write
  kEnd,
};

#ifdef COPPICE_MUTANTS
// Of this thread's simulation.
inline thread_local std::optional<Mutant> t_active_mutant;
#define COPPICE_MUTANT(name) (::coppice::t_active_mutant == ::coppice::Mutant::name)
#else
#define COPPICE_MUTANT(name) false
#endif

}  // namespace coppice
