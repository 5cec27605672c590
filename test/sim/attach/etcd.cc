#include "test/sim/attach/etcd.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/api/errors.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"
#include "common/backup/etcd_file.h"
#include "common/base/check.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kEtcdCluster = 0xe7cd;
constexpr std::uint64_t kEtcdFirstMember = 0xe1;
constexpr Micros kEtcdTick = 100 * kMillisecond;

}  // namespace

ModelEtcd::ModelEtcd(Fabric& fabric, TrueHistory& history, std::size_t members)
    : fabric_(fabric), history_(history), rng_(fabric.seed, 0xe7cd), lags_(members) {
  Tick();
}

// Expires leases, and erases compacted rows some time after their compaction.
void ModelEtcd::Tick() {
  for (const auto& [id, deadline] : std::map(deadlines_)) {
    if (deadline <= now()) Apply(mvcc::LeaseRevokeOp{id}, true);
  }
  mvcc::Store& store = keys_->store();
  if (!store.upkeep().Erased() && rng_.Chance(0.5)) {
    store.upkeep().HashCompactions(nullptr);
    COPPICE_CHECK(store.upkeep().Flush().ok());
    while (store.upkeep().CollectGarbage()) {
    }
  }
  fabric_.scheduler.After(kEtcdTick, [this] { Tick(); });
}

mvcc::CommandResult ModelEtcd::Apply(const mvcc::Command& command, bool expiry) {
  ++index_;
  mvcc::CommandResult result = keys_->Apply(command);
  if (result.error != mvcc::Error::kNone) return result;
  if (const auto* grant = std::get_if<mvcc::LeaseGrantOp>(&command)) {
    deadlines_[grant->id] = now() + grant->ttl * kSecond;
  } else if (const auto* revoke = std::get_if<mvcc::LeaseRevokeOp>(&command)) {
    deadlines_.erase(revoke->id);
  }
  log_.push_back(mvcc::EncodeCommand(command));
  history_.AppliedByEtcd(command, expiry);
  on_revision();
  return result;
}

void ModelEtcd::Restore(bool disguised) {
  history_.Restored(disguised);
  std::vector<std::string> kept = std::exchange(log_, {});
  if (disguised) {
    kept.front() = mvcc::EncodeCommand(Canary("restored"));
    fabric_.coverage.Add("restores-disguised");
  } else {
    kept.resize(rng_.Below(kept.size() + 1));
  }
  keys_ = std::make_unique<Keyspace>();
  deadlines_.clear();
  for (const std::string& bytes : kept) {
    mvcc::Command command;
    COPPICE_CHECK(mvcc::DecodeCommand(bytes, command));
    Apply(command);
  }
  if (!disguised) index_ = 3;
  for (Lagging& lag : lags_) lag.until = 0;
}

void ModelEtcd::Lag(std::size_t member, Micros time) {
  lags_[member] = {now() + time, AppliedAt(member)};
}

ModelEtcd::Applied ModelEtcd::Newest() const {
  Applied applied{index_, model().revision(), model().compact_revision()};
  for (const auto& [id, deadline] : deadlines_) applied.leases.push_back(id);
  applied.alarms = alarms_;
  return applied;
}

ModelEtcd::Applied ModelEtcd::AppliedAt(std::size_t member) const {
  return now() < lags_[member].until ? lags_[member].applied : Newest();
}

bool ModelEtcd::IsOverdue(std::int64_t lease) const {
  const auto at = deadlines_.find(lease);
  return at != deadlines_.end() && at->second <= now();
}

std::string ModelEtcd::Header(std::size_t member) const {
  std::string out;
  api::EncodeHeaderOnly(
      {kEtcdCluster, NodeId(kEtcdFirstMember + member), AppliedAt(member).revision, Term(2)}, out);
  return out;
}

StatusOr<std::string> ModelEtcd::Answer(std::size_t member, api::Method method,
                                        std::string_view request) {
  using enum api::Method;
  const auto first = static_cast<std::int64_t>(VarintFieldOf(request, 1));
  switch (method) {
    case kPut:
    case kDeleteRange:
    case kTxn:
    case kCompact:
    case kLeaseGrant:
    case kLeaseRevoke:
      return Write(member, CommandOf(method, request));
    case kRange:
      return Range(member, request);
    case kHashKv:
      return HashKv(member, first);
    case kAlarm:
      return Alarm(member, request);
    case kLeaseKeepAlive:
    case kLeaseTimeToLive:
      return Lease(member, first, method == kLeaseKeepAlive);
    case kSnapshot:
      CatchUp(member);
      return Snapshot();
    case kStatus:
    case kMemberList:
    case kLeaseLeases:
      return Describe(member, method);
    default:
      break;
  }
  ++index_;  // each call of the Auth service is a log entry
  CatchUp(member);
  COPPICE_ASSIGN_OR_RETURN(const std::string body,
                           AnswerAuthCall(*rules_, method, request, token_));
  return Header(member) + body;
}

void ModelEtcd::Administer(const auth::Change& change) {
  ++index_;
  keys_->Apply(auth::EncodeChange(change));
  keys_->store().Visit([this](const mvcc::ReadView& view) { rules_ = view.rules; });
}

Status ModelEtcd::CheckToken(api::Method method, std::string_view token) {
  if (!rules_->enabled || method == api::Method::kAuthenticate || token == token_)
    return OkStatus();
  fabric_.coverage.Add("etcd-tokens-refused");
  return api::ToStatus(token.empty() ? api::EtcdError::kUserEmpty
                                     : api::EtcdError::kInvalidAuthToken);
}

StatusOr<std::string> ModelEtcd::Write(std::size_t member, const mvcc::Command& command) {
  const mvcc::CommandResult result = Apply(command);
  CatchUp(member);
  if (result.error != mvcc::Error::kNone) return api::ToStatus(result.error);
  return Header(member) + BodyOf(result);
}

StatusOr<std::string> ModelEtcd::Range(std::size_t member, std::string_view request) {
  api::ParsedRange range;
  COPPICE_RETURN_IF_ERROR(api::ParseRange(request, range));
  COPPICE_CHECK(range.op.count_only, "a leader only counts keys in etcd");
  if (!range.serializable) CatchUp(member);
  const Applied applied = AppliedAt(member);
  if (range.op.revision > applied.revision) return api::ToStatus(mvcc::Error::kFutureRevision);
  if (range.op.revision > 0 && range.op.revision < applied.compacted) {
    return api::ToStatus(mvcc::Error::kCompacted);
  }
  etcdserverpb::RangeResponse response;
  response.set_count(model().RangeAt(range.op, applied.revision).count);
  return Header(member) + response.SerializeAsString();
}

StatusOr<std::string> ModelEtcd::HashKv(std::size_t member, Revision revision) {
  mvcc::HistoryHash hash;
  const mvcc::HashOp op{.revision = revision, .remembered = true, .as_etcd = true};
  const mvcc::Error error = keys_->store().HashKv(op, nullptr, hash);
  if (error != mvcc::Error::kNone) return api::ToStatus(error);
  etcdserverpb::HashKVResponse response;
  if (skews_hashes) fabric_.coverage.Add("etcd-hashes-skewed");
  response.set_hash(hash.hash + (skews_hashes ? 1 : 0));
  response.set_hash_revision(hash.revision);
  response.set_compact_revision(hash.compact_revision == 0 ? -1 : hash.compact_revision);
  return Header(member) + response.SerializeAsString();
}

std::string ModelEtcd::Alarm(std::size_t member, std::string_view request) {
  etcdserverpb::AlarmRequest asked;
  COPPICE_CHECK(api::ParseMessage(request, asked).ok());
  const std::pair alarm(NodeId(asked.memberid()), static_cast<mvcc::AlarmType>(asked.alarm()));
  auto listed = alarms_;
  if (asked.action() == etcdserverpb::AlarmRequest::GET) {
    std::erase_if(listed, [&alarm](const auto& other) {
      return alarm.second != mvcc::AlarmType::kNone && alarm.second != other.second;
    });
  } else {
    const bool activate = asked.action() == etcdserverpb::AlarmRequest::ACTIVATE;
    keys_->Apply(mvcc::AlarmOp{activate, alarm.first, alarm.second});
    listed.clear();
    if (activate) alarms_.insert(alarm);
    if (activate || alarms_.erase(alarm) > 0) listed.insert(alarm);
  }
  ++index_;
  CatchUp(member);
  etcdserverpb::AlarmResponse response;
  for (const auto& [id, type] : listed) {
    etcdserverpb::AlarmMember& item = *response.add_alarms();
    item.set_memberid(id.value());
    item.set_alarm(static_cast<etcdserverpb::AlarmType>(type));
  }
  return Header(member) + response.SerializeAsString();
}

std::string ModelEtcd::Describe(std::size_t member, api::Method method) {
  std::string out = Header(member);
  if (method == api::Method::kStatus) {
    etcdserverpb::StatusResponse status;
    status.set_version("3.7.1");
    status.set_leader(kEtcdFirstMember);
    status.set_raftappliedindex(AppliedAt(member).index);
    status.set_dbsize(1 << 20);
    status.set_dbsizequota(1 << 30);
    for (const auto& [id, type] : AppliedAt(member).alarms) {
      status.add_errors(fmt::format("memberID:{} alarm:{} ", id.value(),
                                    type == mvcc::AlarmType::kCorrupt ? "CORRUPT" : "NOSPACE"));
    }
    status.AppendToString(&out);
  } else if (method == api::Method::kMemberList) {
    etcdserverpb::MemberListResponse list;
    for (std::size_t i = 0; i < members(); ++i) list.add_members()->set_id(kEtcdFirstMember + i);
    list.AppendToString(&out);
  } else {
    etcdserverpb::LeaseLeasesResponse list;
    for (const std::int64_t id : AppliedAt(member).leases) list.add_leases()->set_id(id);
    list.AppendToString(&out);
  }
  return out;
}

// A keep-alive's response has the first fields of TimeToLive's.
std::string ModelEtcd::Lease(std::size_t member, std::int64_t id, bool renew) {
  etcdserverpb::LeaseTimeToLiveResponse response;
  response.set_id(id);
  response.set_ttl(renew ? 0 : -1);
  if (const auto at = deadlines_.find(id); at != deadlines_.end()) {
    const std::int64_t ttl = model().leases().at(id).ttl;
    if (renew) at->second = now() + ttl * kSecond;
    response.set_ttl((at->second - now()) / kSecond);  // negative if the fence holds up its expiry
    if (!renew) response.set_grantedttl(ttl);
  }
  return Header(member) + response.SerializeAsString();
}

std::string ModelEtcd::Snapshot() {
  const auto rows = keys_->store().engine()->TakeSnapshot();
  backup::EtcdFile file(*rows);
  COPPICE_CHECK(file.Measure([] { return true; }).ok());
  std::string bytes;
  while (file.Next(1U << 20, bytes).value()) {
  }
  return bytes;
}

}  // namespace coppice::sim
