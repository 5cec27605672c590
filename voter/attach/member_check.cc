#include "voter/attach/member_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "common/auth/change.h"
#include "common/base/log.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr Micros kRecheckInterval = 250 * kMillisecond;
constexpr std::size_t kVersionBytesMax = 32;

using EtcdVersion = std::array<int, 3>;

// What does not parse is 0.
EtcdVersion ParseEtcdVersion(std::string_view text) {
  EtcdVersion version{};
  const char* at = text.data();
  const char* const end = at + text.size();
  for (int& part : version) {
    at = std::from_chars(at, end, part).ptr;
    if (at != end && *at == '.') ++at;
  }
  return version;
}

// etcd issue 20418.
bool MayReadStale(const EtcdVersion& version) {
  return version < EtcdVersion{3, 5, 28} ||
         (version >= EtcdVersion{3, 6, 0} && version < EtcdVersion{3, 6, 9});
}

}  // namespace

// Before 3.5.18 a watch can lose part of a revision without a gap (etcd issue 19179).
std::string WhyUnsupported(std::string_view version) {
  const EtcdVersion parsed = ParseEtcdVersion(version);
  if (parsed >= EtcdVersion{3, 5, 18} && parsed < EtcdVersion{3, 8, 0}) return {};
  return fmt::format("its version {} is too {}: Coppice attaches to etcd 3.5.18 to 3.7",
                     auth::Quoted(version), parsed < EtcdVersion{3, 8, 0} ? "old" : "new");
}

MemberCheck::MemberCheck(Context& context, Calls& calls, Barrier& barrier,
                         const Connection& connection, std::uint64_t own_cluster)
    : context_(context),
      calls_(calls),
      barrier_(barrier),
      own_cluster_(own_cluster),
      members_(connection.members.begin(), connection.members.end()) {
  calls_.TakeTokenOf(connection.calls);
  connection.ping.works ? CheckIdentity() : calls_.LogIn([this] { CheckIdentity(); });
}

void MemberCheck::CheckIdentity() {
  calls_.Ask<etcdserverpb::StatusResponse>(
      api::Method::kStatus, etcdserverpb::StatusRequest(), [this](auto& status) {
        cluster_ = status.header().cluster_id();
        const std::uint64_t known = context_.replica.state.etcd_cluster;
        if (std::string why = WhyUnsupported(status.version()); !why.empty()) {
          return calls_.Fail(std::move(why));
        }
        if (cluster_ == own_cluster_) return calls_.Fail("it is a node of this very cluster");
        if (status.islearner())
          return calls_.Fail("it is a Raft learner; list only voting members");
        foreign_ = known != 0 && known != cluster_;
        if (foreign_) {
          return calls_.Fail(fmt::format("its cluster ID is {:x}, not {:x}", cluster_, known));
        }
        version_ = Printable(status.version().substr(0, kVersionBytesMax));
        applied_index_ = status.raftappliedindex();
        CheckIsMember(status.header().member_id(), status.header().revision());
      });
}

// A gRPC proxy passes Status on, but lists only itself as a member.
void MemberCheck::CheckIsMember(std::uint64_t member, Revision revision) {
  if (std::ranges::count(members_, member) > 0) return CheckHistory(revision);
  calls_.Ask<etcdserverpb::MemberListResponse>(
      api::Method::kMemberList, etcdserverpb::MemberListRequest(),
      [this, member, revision](auto& list) {
        members_.clear();
        for (const auto& each : list.members()) members_.push_back(each.id());
        if (std::ranges::count(members_, member) > 0) return CheckHistory(revision);
        calls_.Fail("it is a gRPC proxy; list the members' own client URLs");
      });
}

// The index is read after the revision, also within one Status, which gives an upper bound of the
// lead. etcd raises the index just after the revision, hence the slack.
std::string MemberCheck::WhatIsBehind(Revision revision, std::uint64_t applied_index) const {
  const Replica& replica = context_.replica;
  if (replica.mode() == mvcc::AttachMode::kNone) return {};
  const Revision had =
      std::max({replica.revision, replica.state.staged_revision, replica.state.staged_compaction});
  if (revision < had) return fmt::format("etcd's revision went back from {} to {}", had, revision);
  const auto lead = static_cast<std::int64_t>(applied_index) - revision;
  return lead + 1 < replica.state.index_lead
             ? "etcd's applied index went back, as it does at a restore"
             : "";
}

// A member that is behind may only lag. It passes as soon as it has caught up, even if etcd is too
// slow to complete Decide.
void MemberCheck::CheckHistory(Revision revision) {
  if (passed_ || WhatIsBehind(revision, applied_index_).empty()) return Pass();
  if (!std::exchange(deciding_, true)) AwaitCurrent();
  calls_.After(kRecheckInterval, [this] {
    if (!passed_) CheckIdentity();
  });
}

// AuthStatus is a log entry. Once the member has applied it, neither its reads nor its applied
// index, which a Raft snapshot does not raise, can be out of date. The read before it waits out an
// election, which would lose the entry.
void MemberCheck::AwaitCurrent() {
  barrier_.Probe(0, /*serializable=*/false, [this](Revision /*revision*/) {
    if (passed_) return;
    calls_.Ask<etcdserverpb::AuthStatusResponse>(api::Method::kAuthStatus,
                                                 etcdserverpb::AuthStatusRequest(),
                                                 [this](auto& /*status*/) { Decide(); });
  });
}

void MemberCheck::Decide() {
  barrier_.Probe(0, /*serializable=*/false, [this](Revision revision) {
    calls_.Ask<etcdserverpb::StatusResponse>(
        api::Method::kStatus, etcdserverpb::StatusRequest(), [this, revision](auto& status) {
          if (passed_) return;  // the store may have overtaken `revision` since
          std::string behind = WhatIsBehind(revision, status.raftappliedindex());
          behind.empty() ? Pass() : calls_.Diverge(std::move(behind));
        });
  });
}

void MemberCheck::Pass() {
  if (std::exchange(passed_, true) || !MayReadStale(ParseEtcdVersion(version_))) return;
  COPPICE_LOG(kWarn,
              "attach: linearizable reads of etcd {} can be stale, and so can those "
              "through Coppice; upgrade it to 3.5.28, 3.6.9 or later",
              version_);
}

}  // namespace coppice::attach
