#include "voter/attach/inspector.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <memory>

#include "common/auth/change.h"
#include "common/base/log.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr Micros kStatusInterval = 5 * kSecond;
constexpr Micros kLogLeadInterval = 60 * kSecond;
constexpr Micros kComparisonInterval = 24 * (3600 * kSecond);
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

Inspector::Inspector(Context& context, Calls& calls, Barrier& barrier, const mvcc::Store& store,
                     std::uint64_t own_cluster)
    : context_(context),
      calls_(calls),
      barrier_(barrier),
      store_(store),
      own_cluster_(own_cluster) {
  calls_.LogIn([this] { CheckMember(); });
}

void Inspector::CheckMember() {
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
        CheckIsMember(status.header().member_id(), status.raftappliedindex());
      });
}

// A gRPC proxy passes Status on, but lists only itself as a member.
void Inspector::CheckIsMember(std::uint64_t member, std::uint64_t applied_index) {
  calls_.Ask<etcdserverpb::MemberListResponse>(
      api::Method::kMemberList, etcdserverpb::MemberListRequest(),
      [this, member, applied_index](auto& list) {
        for (const auto& each : list.members()) members_.push_back(each.id());
        if (std::ranges::count(members_, member) == 0) {
          return calls_.Fail("it is a gRPC proxy; list the members' own client URLs");
        }
        // A new cluster has no history to check, which saves four round trips.
        if (context_.replica.mode() == mvcc::AttachMode::kNone) return Pass(applied_index);
        AwaitCurrent(applied_index);
      });
}

// AuthStatus is a log entry. Once the member has applied it, neither its reads nor its applied
// index, which a Raft snapshot does not raise, can be out of date. The read before it waits out an
// election, which would lose the entry.
void Inspector::AwaitCurrent(std::uint64_t applied_index) {
  barrier_.Probe(0, /*serializable=*/false, [this, applied_index](Revision /*revision*/) {
    calls_.Ask<etcdserverpb::AuthStatusResponse>(
        api::Method::kAuthStatus, etcdserverpb::AuthStatusRequest(),
        [this, applied_index](auto& /*status*/) { CheckHistory(applied_index); });
  });
}

// An index that is read before a revision gives a lower bound of the lead, and one that is read
// after it an upper bound. etcd raises the index just after the revision, hence the slack.
void Inspector::CheckHistory(std::uint64_t applied_index) {
  barrier_.Probe(0, /*serializable=*/false, [this, applied_index](Revision revision) {
    const Replica& replica = context_.replica;
    const Revision had = std::max(
        {replica.revision, replica.state.staged_revision, replica.state.staged_compaction});
    if (revision < had) {
      return calls_.Diverge(fmt::format("etcd's revision went back from {} to {}", had, revision));
    }
    calls_.Ask<etcdserverpb::StatusResponse>(
        api::Method::kStatus, etcdserverpb::StatusRequest(),
        [this, revision, applied_index](auto& status) {
          const mvcc::Attachment& state = context_.replica.state;
          const auto lead = static_cast<std::int64_t>(status.raftappliedindex()) - revision;
          if (lead + 1 < state.index_lead) {
            return calls_.Diverge("etcd's applied index went back, as it does at a restore");
          }
          Pass(applied_index);
        });
  });
}

void Inspector::Pass(std::uint64_t applied_index) {
  if (MayReadStale(ParseEtcdVersion(version_))) {
    COPPICE_LOG(kWarn,
                "attach: linearizable reads of etcd {} can be stale, and so can those "
                "through Coppice; upgrade it to 3.5.28, 3.6.9 or later",
                version_);
  }
  barrier_.Ask([this, applied_index](const Mark& mark) {
    index_lead_ = static_cast<std::int64_t>(applied_index) - mark.revision;
    passed_ = true;
    MeasureLead();
  });
}

void Inspector::MeasureLead() {
  if (context_.replica.mode() == mvcc::AttachMode::kOwn) return;
  calls_.Ask<etcdserverpb::StatusResponse>(
      api::Method::kStatus, etcdserverpb::StatusRequest(), [this](auto& status) {
        alarm_hint_ = status.errors_size() > 0;
        error_ = alarm_hint_ ? auth::Quoted(status.errors(0)) : "";
        const auto index = static_cast<std::int64_t>(status.raftappliedindex());
        barrier_.Ask([this, index](const Mark& mark) {
          index_lead_ = std::max(index_lead_, index - mark.revision);
          calls_.After(kStatusInterval, [this] { MeasureLead(); });
        });
      });
}

// etcd remembers the hash of a superseded compaction, or refuses it. For any other revision it
// would scan all keys, and block its writes meanwhile.
void Inspector::CompareHash(Revision compaction) {
  compared_ = compaction;
  etcdserverpb::HashKVRequest request;
  request.set_revision(compaction);
  const auto compare = [this, compaction](etcdserverpb::HashKVResponse& theirs) {
    const auto ours = std::make_shared<std::optional<mvcc::HistoryHash>>();
    const auto hash = [ours, compaction, &store = store_] {
      mvcc::HistoryHash found;
      const mvcc::HashOp op{.revision = compaction, .remembered = true, .as_etcd = true};
      if (store.HashKv(op, nullptr, found) == mvcc::Error::kNone) *ours = found;
    };
    calls_.Run(hash, [this, ours, theirs] {
      if (!*ours || (*ours)->compact_revision != std::max<Revision>(theirs.compact_revision(), 0)) {
        return;  // hashes are comparable only after the same compaction
      }
      mismatch_ = (*ours)->hash != theirs.hash();
      if (!mismatch_) verified_ = *ours;
    });
  };
  calls_.Ask<etcdserverpb::HashKVResponse>(api::Method::kHashKv, request, compare,
                                           [](const Status& /*status*/) { return true; });
}

// A restore with --bump-revision leaves a row without a key, which is in all of etcd's later
// hashes. A snapshot after each compaction would burden etcd, and a restore ends the connection
// anyway.
void Inspector::ConfirmMismatch() {
  if (mismatch_ && !comparison_ && !resting_) {
    COPPICE_LOG(kInfo, "attach: etcd's hash differs from this cluster's; comparing all keys");
    comparison_.emplace(calls_, store_);
  }
  const auto failure = comparison_ ? comparison_->Step(context_.replica) : std::nullopt;
  if (!failure) return;
  comparison_.reset();
  mismatch_ = !failure->empty();
  resting_ = true;
  calls_.After(mismatch_ ? rest_ : kComparisonInterval, [this] { resting_ = false; });
  if (mismatch_) {
    COPPICE_LOG(kWarn, "attach: the hash mismatch is unexplained; comparing again in {} s: {}",
                rest_ / kSecond, Printable(*failure));
    rest_ = std::min(4 * rest_, kComparisonInterval);
  } else {
    COPPICE_LOG(kInfo,
                "attach: all keys equal etcd's; its hashes differ if it was ever restored with "
                "--bump-revision");
  }
}

void Inspector::Step(Proposer& log) {
  const Replica& replica = context_.replica;
  const Revision previous = barrier_.previous_compaction();
  if (previous > compared_ && replica.compaction > previous) CompareHash(previous);
  ConfirmMismatch();
  const bool first = replica.mode() == mvcc::AttachMode::kNone;
  const bool lead_due = context_.now >= log_lead_at_ && index_lead_ > replica.state.index_lead;
  if (!log.idle() || !(first || lead_due || verified_)) return;
  mvcc::Attachment state = replica.state;
  state.index_lead = first ? index_lead_ : std::max(state.index_lead, index_lead_);
  log_lead_at_ = context_.now + kLogLeadInterval;
  if (first) {
    state.mode = mvcc::AttachMode::kLoading;
    state.etcd_cluster = cluster_;
  }
  if (const auto verified = std::exchange(verified_, std::nullopt)) {
    state.verified_revision = verified->revision;
    state.verified_hash = verified->hash;
  }
  log.Propose(std::move(state));
}

}  // namespace coppice::attach
