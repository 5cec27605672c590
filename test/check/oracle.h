#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/entry.h"
#include "common/base/status.h"
#include "common/mvcc/testing/model.h"
#include "common/mvcc_types/ops.h"
#include "test/check/rights.h"

namespace coppice::loadgen {

// PrefixList is the read lease prefixes after one entry of the log. It shares no code with
// common/replica/read_lease.
struct PrefixList {
  // Returns whether the list changed. An invalid operation changes nothing.
  bool Apply(const mvcc::ReadLeaseOp& op);
  // Returns whether all keys of the range start with one of the prefixes.
  bool Holds(const mvcc::KeyRange& range) const;

  Index index{};  // of the entry; 0: the start of the log
  std::int64_t duration_us = 2'000'000;
  std::set<std::string> prefixes{};
};

// What must be: the state at every revision, replayed from a committed log by the reference model,
// which shares no code with the store. Nothing is forgotten at a compaction.
// A command whose actor lacks the right at its place in the log changes nothing.
//
// A mutation is found in the log by its tag: the first row of digits and dots between two kTagMark
// characters in its encoded command. Workloads put one, never used twice, into each mutation's own
// key, range end or value, and never into a key that they name before it.
class Oracle {
 public:
  static constexpr char kTagMark = '@';

  struct Mutation {
    Index index;
    Revision before = 0;  // the store's revision before it and after it
    Revision after = 0;
    mvcc::CommandResult result;
    bool denied = false;         // result.error refuses its actor
    std::size_t auth_state = 0;  // the place in auth_states() of the state that judged it
    bool changed() const { return after > before; }
  };
  struct Compaction {
    Index index;
    Revision revision = 0;
  };

  struct LeaseEnd {
    std::int64_t id = 0;
    Revision revision = 0;  // that deleted its keys; 0: it had none
    bool expired = false;   // else a client revoked it
  };

  Oracle();
  // The whole log from index 1 on. DataLoss: it has a gap, or a command that cannot be read.
  static StatusOr<Oracle> Replay(const std::vector<EntryPtr>& log);
  Status Apply(const Entry& entry);
  // For a log larger than memory, after each entry: keeps only what the entries that follow need.
  void ForgetPast();

  Revision revision() const { return model_.revision(); }
  const mvcc::testing::Model& model() const { return model_; }
  const std::vector<Mutation>& mutations() const { return mutations_; }
  // Places in mutations() with this tag; more than one: it was executed twice.
  const std::vector<std::size_t>& Tagged(std::string_view tag) const;
  // Ascending by both index and revision; those that were refused are left out.
  const std::vector<Compaction>& compactions() const { return compactions_; }
  // The state before the first entry, and after each entry that changed it.
  const std::vector<AuthState>& auth_states() const { return auth_states_; }
  // Likewise.
  const std::vector<PrefixList>& prefix_lists() const { return prefix_lists_; }
  bool Granted(std::int64_t lease) const { return granted_.contains(lease); }
  const std::vector<LeaseEnd>& lease_ends() const { return lease_ends_; }  // in the log's order
  std::uint64_t checkpoints() const { return checkpoints_; }  // of leases' remaining time...
  std::uint64_t checkpoints_taken_back() const { return checkpoints_taken_back_; }
  Index last() const { return last_; }  // of the log
  Revision compact_revision() const { return model_.compact_revision(); }
  // What HashKV says of the history through `revision` in a store that is compacted at `compacted`
  // (0: never).
  std::uint32_t Hash(Revision revision, Revision compacted) const;

  static std::string_view TagOf(std::string_view command);  // empty: none

 private:
  mvcc::Error Judge(const mvcc::Command& command, const mvcc::Actor& actor) const;
  Status ChangeAuth(const mvcc::AuthOp& op);
  void NoteLease(const mvcc::Command& command, const Mutation& done);

  mvcc::testing::Model model_;
  std::vector<Mutation> mutations_;
  std::vector<AuthState> auth_states_;
  std::vector<PrefixList> prefix_lists_;
  std::map<std::string, std::vector<std::size_t>, std::less<>> tagged_;
  std::vector<Compaction> compactions_;
  std::set<std::int64_t> granted_;  // ids of leases
  std::vector<LeaseEnd> lease_ends_;
  std::uint64_t checkpoints_ = 0;
  std::uint64_t checkpoints_taken_back_ = 0;
  Index last_;
};

}  // namespace coppice::loadgen
