#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "voter/attach/barrier.h"
#include "voter/attach/connections.h"

namespace coppice::attach {

// Returns why that etcd version cannot be followed, or an empty string.
std::string WhyUnsupported(std::string_view version);

// MemberCheck verifies, at the start of a session, that its connection leads to a voting member of
// the etcd with the store's cluster ID. It also finds most restores before any write is passed on:
// a restored etcd can keep its IDs and overtake the store, but its applied index then tends to lead
// its revision by less than before. Only Connection::continuous excludes a restore.
//
// Neither the revision nor that lead falls otherwise, so one Status can pass a member, without
// etcd's log. Only a divergence needs proof that the member is up to date. Failures go to `calls`.
// Pure.
class MemberCheck {
 public:
  MemberCheck(Context& context, Calls& calls, Barrier& barrier, const Connection& connection,
              std::uint64_t own_cluster);

  bool passed() const { return passed_; }
  // It has failed because the member belongs to another cluster.
  bool foreign() const { return foreign_; }
  // These are valid once it has passed.
  const std::string& version() const { return version_; }
  std::uint64_t cluster() const { return cluster_; }
  const std::vector<std::uint64_t>& members() const { return members_; }
  std::uint64_t applied_index() const { return applied_index_; }

 private:
  void CheckIdentity();
  void CheckIsMember(std::uint64_t member, Revision revision);
  std::string WhatIsBehind(Revision revision, std::uint64_t applied_index) const;
  void CheckHistory(Revision revision);
  void AwaitCurrent();
  void Decide();
  void Pass();

  Context& context_;
  Calls& calls_;
  Barrier& barrier_;
  const std::uint64_t own_cluster_;
  std::vector<std::uint64_t> members_;
  std::string version_;
  std::uint64_t cluster_ = 0;
  std::uint64_t applied_index_ = 0;
  bool deciding_ = false;
  bool passed_ = false;
  bool foreign_ = false;
};

}  // namespace coppice::attach
