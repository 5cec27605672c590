#include "test/sim/coverage.h"

#include <algorithm>

#include "common/base/check.h"

namespace coppice::sim {
namespace {

constexpr CoverageLine kLines[] = {
    // Of the world (world.cc, safety.cc, faults.cc, network.cc, transport.cc).
    {"elections", "a voter became leader"},
    {"leader-changes", "another voter became leader"},
    {"leader-changes-with-reads-in-flight", "... while a read round was out"},
    {"streams-outlived-a-leader", "a hasleader stream stayed open until a leader was known again"},
    {"streams-ended-without-a-leader", "... or was ended because none was"},
    {"processes-killed", "a process was killed"},
    {"processes-stopped-in-order", "a process was told to end"},
    {"processes-paused", "a process stood still"},
    {"processes-stuttered", "a process was paused for most of every period"},
    {"processes-slowed", "a process took up all its input late"},
    {"runs-in-several-regions", "the hosts were in regions 30 to 150 ms apart"},
    {"runs-with-zones", "... and each node had its region as its zone"},
    {"leaders-in-a-far-region", "... and a voter outside the first one became leader"},
    {"power-losses", "a machine lost its power"},
    {"power-losses-that-lost-writes", "... and something on its disk that was not synced"},
    {"crashes-inside-a-disk-operation", "a process ended within a write, a sync or a rename"},
    {"stores-fell-back-to-their-last-flush", "a state store restarted behind where it was"},
    {"stores-in-rocksdb", "a state store was opened in the real RocksDB"},
    {"torn-tails", "a log's torn tail was cut at a start"},
    {"bits-flipped-in-a-log", "a voter's log was damaged"},
    {"damaged-logs-refused", "a voter named the damage and did not start"},
    {"disks-full", "a disk had no space left"},
    {"disk-operations-made-to-fail", "a write, sync or rename returned an error"},
    {"slow-disks", "syncs took long"},
    {"stores-stalled", "a state store took nothing for a while"},
    {"entries-left-in-the-log", "turns of voters with committed entries in their log alone"},
    {"log-syncs-beside-the-loops", "a voter synced its log on the thread for it"},
    {"commands-applied-beside-the-loops", "a worker thread applied a long command or a batch"},
    {"rows-written-behind", "a view was published before the engine had its rows"},
    {"sends-handed-over", "the send stage encoded and wrote frames for a peer"},
    {"reads-beside-the-loops", "a long read, or old history for a watch, had a thread for it"},
    {"keys-compared-by-a-leader", "a leader hashed its keys, to compare them with all voters'"},
    {"values-read-from-disk", "a newest value was needed that was not in memory"},
    {"turns-under-an-alarm", "a voter ran under a NOSPACE alarm, which must clear itself"},
    {"learners-wiped", "a learner lost its data directory"},
    {"voters-wiped", "a voter that had taken part lost its data directory"},
    {"wiped-voters-refused", "... and was told so by another, and did not start"},
    {"members-added", "a voter, or Raft learner, became a member of the running cluster"},
    {"members-promoted", "a Raft learner was given a vote, as a client asked"},
    {"members-moved", "a member got another address"},
    {"members-removed", "a member was removed"},
    {"removed-voters-refused", "... and did not start again"},
    {"voters-replaced", "one with an empty disk had the vote of one that had lost its own"},
    {"volumes-lost", "a voter with --rejoin lost its data directory"},
    {"volumes-lost-while-rejoining", "... again, before it had its vote back"},
    {"volumes-lost-together", "... while another voter had yet to rejoin"},
    {"members-replaced-for-a-rejoin", "a leader logged a new member in the place of such a voter"},
    {"voters-rejoined", "... which caught up and got its vote"},
    {"quorums-lost-with-their-volumes", "too many voters lost their volumes, and all waited"},
    {"member-changes-ended-by-the-next-leader", "a change was committed in a later term"},
    {"partitions", "the hosts fell into two groups"},
    {"one-way-partitions", "a host did not reach another that reached it"},
    {"hosts-isolated", "a host was cut off"},
    {"slow-links", "a host's ways became slow and narrow"},
    {"packets-lost", "a packet had to be sent again"},
    {"connections-reset", "a connection broke"},
    {"half-open-connections-found", "a peer learned late that its peer had lost power"},
    {"clock-jumps", "a clock jumped forward"},
    {"clocks-run-fast-or-slow", "a clock ran at another rate for a while"},
    {"tail-subscriptions", "a learner subscribed to the log"},
    {"tail-behind", "an upstream answered Behind"},
    {"logs-cut", "a voter had dropped the oldest part of its log"},
    {"snapshots-taken-by-learners", "a learner took over the state of another node"},
    {"snapshots-taken-by-voters", "... and a voter did"},
    {"snapshots-resumed", "... and went on with it where a connection had been lost"},
    {"snapshots-of-files", "a snapshot arrived as the files of a checkpoint"},
    {"spooled-entries-replayed", "an entry was applied to a snapshot before its installation"},
    {"snapshots-whose-source-was-lost", "a source gave a part of its state, and not the rest"},
    {"snapshots-stopped-by-a-full-disk", "a node had no room for the state that it fetched"},
    {"snapshots-soon-after-another", "a node took over a state twice within 3 s"},
    {"snapshots-completed-at-a-start", "a crash had left the new store with the old log"},
    {"tail-refused", "an upstream refused a subscriber"},
    {"relay-switches", "a learner went to another upstream"},
    {"read-rounds", "read rounds between processes"},
    {"read-rounds-refused", "... refused by one that does not lead"},
    {"requests-forwarded", "requests from process to process"},
    {"requests-not-proposed", "a process refused a mutation without doing it"},
    {"watches-shared", "watch subscriptions of proxies"},
    {"joined-a-wider-subscription",
     "a watched range of a proxy was fed by a wider one from then on"},
    {"events-paused-by-a-proxy", "a proxy closed a subscription until it had memory"},
    {"watches-upstream-canceled", "a subscription of a proxy was canceled"},
    {"watch-streams-full", "a process held for a watch stream as much as it may"},
    {"registry-changes", "a proxy was sent the registry, or what changed"},
    {"registry-followed-elsewhere", "... and went on from there at another node"},
    {"learners-dialed-for-watches", "a proxy connected to a learner as a range is watched there"},
    {"learners-let-go", "a proxy closed the connection to a learner that it did not use"},
    {"reads-coalesced-by-a-proxy", "a read shared the upstream read of an identical one"},
    {"reads-spilled", "reads went past the first node in order, as that had no room"},
    {"reads-came-back", "... and went to it again"},
    {"reads-held-by-a-proxy", "a read waited as no node had room"},
    {"reads-hedged", "a late read was sent to a second backend"},
    {"hedges-won", "... which answered first"},
    {"backends-ejected", "a proxy ejected a backend for its latency"},
    {"backends-readmitted", "... and readmitted it after probes"},
    {"silent-leaders-replaced", "a voter gave up a leader for its silence, and was elected"},
    {"requests-retried-by-a-proxy", "a request was sent to another backend"},
    {"outcomes-unknown-to-a-proxy", "a mutation's backend was lost before it answered"},
    // Of the clients (clients/workload.cc).
    {"operations", "requests that succeeded"},
    {"reads-repeated", "a read was sent again after it failed"},
    {"outcomes-unknown", "a mutation whose client does not know whether it was done"},
    {"reads-bounded", "bounded reads answered"},
    {"reads-in-session", "reads with a session revision answered"},
    {"refused-future", "a read of a revision that is not there yet was refused"},
    {"refused-compacted", "a read of a compacted revision was refused"},
    {"watches-resumed", "a watch went on over another stream"},
    {"watches-without-a-round",
     "a watch with a start revision opened with the default consistency"},
    {"watches-compacted", "a watch was canceled because of a compaction"},
    {"watch-events", "events that watches saw"},
    {"watch-progress", "progress responses"},
    {"watch-fragments", "responses that said that more of the revision follows"},
    {"slow-readers", "a watch stream that was not read for a while"},
    {"leases-renewed", "a keep-alive was answered"},
    {"leases-gone", "a client heard that its lease had ended"},
    {"leases-expired", "a lease with a key ended by itself"},
    {"lease-checkpoints", "the log was told how much time a lease has left"},
    {"lease-checkpoints-taken-back", "... and that it was renewed after all"},
    {"events-beside-a-full-watcher", "events that were due, and came, past one that was full"},
    // Of runs with authentication (checks/check_auth.cc, process.cc).
    {"auth-enabled", "authentication was enabled"},
    {"auth-disabled", "... and disabled again"},
    {"auth-changes", "a role, permission or password changed while it was enabled"},
    {"users-deleted", "a user was deleted while it was enabled"},
    {"passwords-hashed", "a worker thread ran bcrypt"},
    {"logins", "a client got a token"},
    {"logins-refused", "a login had an old password or a deleted user"},
    {"tokens-revoked", "a token was refused after its password, user or auth had changed"},
    {"tokens-expired", "a token was refused after its TTL"},
    {"reads-denied", "a read was refused for its caller"},
    {"reads-by-older-rules", "a read was answered by rules that a revocation had replaced"},
    {"writes-denied", "a write was refused for its caller"},
    {"writes-denied-at-apply", "... after it had been committed"},
    {"watches-denied", "the creation of a watch was refused for its caller"},
    {"watches-revoked", "an open watch was canceled when it lost its right"},
    {"watch-streams-logged-out", "a watch stream was ended when its login became invalid"},
    // Of runs with read leases (checks/check_read_leases.cc, read_lease_faults.cc, transport.cc).
    {"read-lease-prefixes-added", "a prefix was listed for read leases"},
    {"read-lease-prefixes-removed", "... or removed from the list"},
    {"read-lease-durations-changed", "the duration of read leases changed"},
    {"read-lease-grants", "a node received a grant"},
    {"read-lease-recalls", "... or a recall"},
    {"read-lease-grants-delayed", "grants took a good part of the duration to reach a holder"},
    {"read-lease-recalls-lost", "a holder was cut off just as a recall was sent to it"},
    {"leaders-moved", "a leader handed over at a client's request"},
    {"leased-reads-served-by-a-lease", "a client's read was served by a read lease"},
    {"leased-transactions", "... and was a transaction"},
    {"leased-reads-through-a-proxy", "... and went through a proxy"},
    {"leased-reads-behind-other-keys", "... and its header lagged behind writes to other keys"},
    {"leased-reads-served-as-linearizable", "a leased read fell back to a ReadIndex round"},
    {"leased-reads-at-a-leader", "a leader admitted a read by its lease"},
    {"leased-reads-at-a-follower", "... a follower did"},
    {"leased-reads-at-a-learner", "... a learner that follows a voter did"},
    {"leased-reads-below-a-relay", "... a learner that follows another learner did"},
    {"writes-under-a-prefix", "a revision changed a key under a listed prefix"},
    {"key-leases-revoked-under-a-prefix", "... because a client revoked its key lease"},
    {"key-leases-expired-under-a-prefix", "... because its key lease expired"},
    {"auth-changes-with-read-leases", "users or roles changed while prefixes were listed"},
};

constexpr CoverageLine kAttachLines[] = {
    {"cutovers-completed", "a run ended in mode own"},
    {"restores-detected", "... or diverged, after etcd was restored"},
    {"struck-filling-a-gap",
     "the leader was killed, paused or cut off as it watched old revisions"},
    {"struck-downloading", "... as it asked for a snapshot to load"},
    {"struck-staging", "... between the entries of a load"},
    {"struck-after-a-load", "... after the last of them"},
    {"struck-comparing", "... as it asked for a cutover's snapshot"},
    {"struck-after-logging-fencing", "... as mode fencing was committed"},
    {"struck-raising-the-alarm", "... as it fenced etcd"},
    {"struck-listing-leases", "... as it listed etcd's leases"},
    {"struck-reading-ttls", "... as it asked for a lease's TTL"},
    {"struck-after-logging-own", "... as mode own was committed"},
    {"struck-after-an-abort", "... as an abort was committed"},
    {"struck-clearing-the-alarm", "... as it unfenced etcd"},
    {"leaders-deposed-unawares", "a leader handed over, and did not hear of its successor"},
    {"etcd-revisions-skipped", "etcd left a revision out of a watch"},
    {"etcd-watches-compacted", "etcd ended the leader's watch as compacted"},
    {"etcd-hashes-requested", "the leader asked for the hash of a compaction"},
    {"attached-watches-compacted", "a client's watch ended as compacted"},
    {"watches-across-a-cutover", "a client's watch went on after the cutover"},
    {"leases-expired-after-a-cutover", "the cluster itself expired a lease"},
    {"attached-rights-revoked", "a read was denied after a revocation in etcd"},
    {"logins-after-a-cutover", "the cluster itself checked a password of etcd's"},
    {"etcd-tokens-refused", "etcd refused a voter's token"},
    {"slow-etcd-endured", "no request could fail while all of etcd's calls were slow"},
    {"etcd-hashes-skewed", "etcd's hash differed although its keys did not"},
    {"cutovers-raced", "two clusters were in mode fencing at once"},
    {"rivals-took-over", "the second attached cluster completed its cutover"},
    {"rivals-stopped", "... or was left at the first's fence"},
    {"rivals-resumed", "... or served again after the first had aborted"},
};

constexpr CoverageLine kReplaceLines[] = {
    {"voters-recreated", "all voters were wiped, and started with the same flags"},
    {"voters-rolled-back", "all voters returned to an earlier disk image"},
    {"voters-restarted", "all voters restarted with their data, which began a term"},
    {"voters-stray", "one voter led an empty cluster of its own, while survivors restarted"},
    {"voters-unformed", "empty voters waited for another founder in vain"},
    {"voters-returning", "lost voters returned after --force-new-cluster"},
    {"new-histories-longer", "absent survivors returned to a higher index and revision"},
    {"new-histories-shorter", "... or to a lower one"},
    {"histories-with-auth", "a history enabled authentication, with a new password"},
    {"histories-without-auth", "... or disabled it"},
    {"learners-below-relays", "a learner's upstream was another learner"},
    {"survivors-undisturbed", "a learner or proxy ran on during a replacement"},
    {"survivors-down", "... or was down"},
    {"survivors-cut-off", "... or reached no voter"},
    {"survivors-paused", "... or was paused"},
    {"survivors-back-early", "they returned before the new voters had a leader"},
    {"survivors-crashed", "a learner or proxy crashed around the time of its switch"},
    {"learners-switched", "a learner set its store aside to follow a new history"},
    {"proxies-switched", "a proxy did so"},
    {"old-watches-ended", "a watch of an old history ended with an error"},
    {"old-tokens-refused", "a node that had switched refused a token of an old history"},
};

}  // namespace

std::span<const CoverageLine> CoverageLines(bool attach, bool replace) {
  if (attach) return kAttachLines;
  if (replace) return kReplaceLines;
  return kLines;
}

void Coverage::Add(std::string_view name, std::uint64_t count) {
  if (count == 0) return;
  if (const auto at = counts_.find(name); at != counts_.end()) {
    at->second += count;
    return;
  }
  const auto named = [name](const CoverageLine& line) { return line.name == name; };
  COPPICE_CHECK(std::ranges::any_of(kLines, named) || std::ranges::any_of(kAttachLines, named) ||
                    std::ranges::any_of(kReplaceLines, named),
                "coverage lines are declared in coverage.cc");
  counts_.emplace(name, count);
}

std::uint64_t Coverage::Get(std::string_view name) const {
  const auto at = counts_.find(name);
  return at == counts_.end() ? 0 : at->second;
}

void Coverage::Merge(const Coverage& other) {
  for (const auto& [name, count] : other.counts_) counts_[name] += count;
}

}  // namespace coppice::sim
