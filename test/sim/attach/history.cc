#include "test/sim/attach/history.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"
#include "common/auth/rules.h"
#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/mvcc/memory_engine.h"

namespace coppice::sim {
namespace {

constexpr std::size_t kViolationsMax = 5;
// A keep-alive's answer that reaches its client so soon after etcd's reached a voter is that one.
constexpr Micros kRelayMax = 100 * kMillisecond;

std::unique_ptr<mvcc::Store> OpenMemoryStore(std::size_t compaction_hashes) {
  auto store = mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(),
                                 {.ring_bytes = 0, .compaction_hashes = compaction_hashes});
  COPPICE_CHECK(store.ok(), "an empty store opens");
  (*store)->Quiesce(0, true);
  return *std::move(store);
}

void ApplyEntry(mvcc::Store& store, const EntryPtr& entry) {
  mvcc::ApplyOutput output;
  COPPICE_CHECK(store.Apply({.entries = {&entry, 1}}, output).ok(), "a store takes the entry");
}

// Of the users, only root may write, and only with a login that has not ended.
bool MayWriteAttached(const auth::Rules& rules, const mvcc::Actor& actor) {
  return actor.kind != mvcc::Actor::Kind::kUser ||
         (actor.user == auth::kRoot && actor.epoch == rules.EpochOf(*rules.FindUser(auth::kRoot)));
}

}  // namespace

mvcc::Command CommandOf(api::Method method, std::string_view request) {
  const auto number = [request](std::uint32_t field) {
    return static_cast<std::int64_t>(VarintFieldOf(request, field));
  };
  if (method == api::Method::kCompact) return mvcc::CompactOp{number(1)};
  if (method == api::Method::kLeaseGrant) return mvcc::LeaseGrantOp{number(2), number(1)};
  if (method == api::Method::kLeaseRevoke) return mvcc::LeaseRevokeOp{number(1)};
  mvcc::Command command;
  const Status status = method == api::Method::kPut
                            ? api::ParsePut(request, command.emplace<mvcc::PutOp>())
                        : method == api::Method::kDeleteRange
                            ? api::ParseDelete(request, command.emplace<mvcc::DeleteOp>())
                            : api::ParseTxn(request, {}, command.emplace<mvcc::TxnOp>());
  COPPICE_CHECK(status.ok(), "a write is valid");
  return command;
}

std::string BodyOf(const mvcc::CommandResult& result) {
  std::string out;
  if (const auto* put = std::get_if<mvcc::PutResult>(&result.value)) {
    api::EncodePut({}, *put, out);
  } else if (const auto* erased = std::get_if<mvcc::DeleteResult>(&result.value)) {
    api::EncodeDelete({}, *erased, out);
  } else if (const auto* txn = std::get_if<mvcc::TxnResult>(&result.value)) {
    api::EncodeTxn({}, *txn, out);
  } else if (const auto* lease = std::get_if<mvcc::LeaseResult>(&result.value)) {
    api::EncodeLease({}, lease->id, lease->ttl, out);
  }
  return out.erase(0, 2);  // the empty header
}

Keyspace::Keyspace() : store_(OpenMemoryStore(10)) {}

mvcc::CommandResult Keyspace::Apply(const mvcc::Command& command) {
  index_ = index_ + 1;
  ApplyEntry(*store_, Entry::Make(Term(1), index_, RecordKind::kCommand,
                                  mvcc::EncodeCommand(command, {mvcc::Actor::Kind::kCluster})));
  return model_.Apply(command, index_);
}

TrueHistory::TrueHistory(Fabric& fabric, std::vector<Violation>& violations)
    : fabric_(fabric), violations_(violations), replicas_{OpenMemoryStore(0), OpenMemoryStore(0)} {}

void TrueHistory::Violated(std::string property, std::string_view what) {
  if (violations_.size() >= kViolationsMax) return;
  const double seconds = static_cast<double>(now()) / kSecond;
  violations_.push_back({std::move(property), fmt::format("at {:.6f}: {}", seconds, what)});
}

Revision TrueHistory::RevisionAt(Time time) const {
  return 1 + (std::lower_bound(made_at_.begin(), made_at_.end(), time) - made_at_.begin());
}

Revision TrueHistory::WatchHeaderMax(bool confirms_resume) const {
  return std::max(model().revision(), confirms_resume ? restored_revision_ : 0);
}

void TrueHistory::AppliedByEtcd(const mvcc::Command& command, bool expiry) {
  if (restored_at_ != kNever) return;
  if (taken_over()) return Violated("fence", "etcd changed after the cutover");
  Apply(command, expiry);
}

void TrueHistory::Committed(const EntryPtr& entry, int cluster) {
  const bool own = mode(cluster) == mvcc::AttachMode::kOwn;
  const auto at = static_cast<std::size_t>(cluster);
  ApplyEntry(*replicas_.at(at), entry);
  Revision revision = 0;
  auth::RulesPtr rules;
  replicas_.at(at)->Visit([&](const mvcc::ReadView& view) {
    if (view.attachment != nullptr) states_.at(at) = *view.attachment;
    revision = view.revision;
    rules = view.rules;
  });
  mvcc::Command command;
  mvcc::Actor actor;
  if (own && entry->kind() == RecordKind::kCommand &&
      mvcc::DecodeCommand(entry->payload(), command, &actor) &&
      !std::holds_alternative<mvcc::AuthOp>(command) && MayWriteAttached(*rules, actor)) {
    auto* const revoke = std::get_if<mvcc::LeaseRevokeOp>(&command);
    // IDs are never reused, and the model has other indexes.
    Apply(command, revoke != nullptr && std::exchange(revoke->granted, Index()) != Index());
  }
  if (mode(cluster) == mvcc::AttachMode::kDiverged && restored_at_ == kNever) {
    Violated("diverged", "etcd was not restored, and yet: " + state(cluster).reason);
  }
  if (mode() == mvcc::AttachMode::kFencing && mode(kRival) == mode())
    fabric_.coverage.Add("cutovers-raced");
  if (mode(cluster) != mvcc::AttachMode::kOwn) return;
  if (mode() == mode(kRival)) return Violated("rival", "both clusters have taken over");
  if (!own) taken_over_at_ = now();
  if (restored_at_ != kNever) return Violated("diverged", "a restored etcd was taken over");
  if (revision == model().revision()) return;
  Violated("fence", fmt::format("entry {} leaves the cluster at revision {} instead of {}",
                                entry->index().value(), revision, model().revision()));
}

void TrueHistory::Apply(const mvcc::Command& command, bool expiry) {
  const mvcc::CommandResult result = keys_.Apply(command);
  made_at_.resize(static_cast<std::size_t>(result.revision - 1), now());
  if (result.error != mvcc::Error::kNone || result.value.index() == 0) return;
  if (const auto* revoke = std::get_if<mvcc::LeaseRevokeOp>(&command)) {
    LeaseLife& life = leases_[revoke->id];
    life.ended_at = now();
    life.expired = expiry;
    life.ended_own = taken_over();
    if (expiry && life.ended_own) fabric_.coverage.Add("leases-expired-after-a-cutover");
    CheckLease(revoke->id);
  }
  const Written written{result.revision, BodyOf(result)};
  if (written_.emplace(mvcc::EncodeCommand(command), written).second) return;
  Violated("once", fmt::format("revision {} repeats a write", result.revision));
}

void TrueHistory::Acknowledged(const mvcc::Command& command, Revision revision,
                               std::string_view body) {
  const auto at = written_.find(mvcc::EncodeCommand(command));
  if (at == written_.end() && disguised_) return;
  if (at == written_.end()) {
    return Violated("U2", fmt::format("a write acknowledged at revision {} is lost", revision));
  }
  // A physical compaction is answered later than it is applied.
  if (std::holds_alternative<mvcc::CompactOp>(command)) return;
  if (at->second.revision == revision && at->second.body == body) return;
  Violated("U1", fmt::format("the write of revision {} got another answer, with revision {}",
                             at->second.revision, revision));
}

void TrueHistory::Relayed(std::int64_t lease) {
  leases_[lease].relayed_at.push_back(now());
}

void TrueHistory::Answered(Revision revision) {
  if (restored_at_ != kNever) restored_revision_ = std::max(restored_revision_, revision);
}

void TrueHistory::Renewed(std::int64_t lease, Time sent, std::int64_t ttl) {
  // Until the divergence is found, the restored etcd answers, and its leases are not recorded here.
  if (restored_at_ != kNever) return;
  LeaseLife& life = leases_[lease];
  if (ttl <= 0) {
    if (life.ended_at == kNever) Violated("E1", fmt::format("lease {} is said to be gone", lease));
    return;
  }
  if (life.ended_at < sent) return Violated("E2", fmt::format("lease {} lives again", lease));
  const Micros lives = ttl * kSecond * 100 / (100 + kSkew);
  life.promised = std::max(life.promised, sent + lives);
  // Later responses may be to hedged copies, which arrive while the voter holds the first.
  const auto first = std::ranges::upper_bound(life.relayed_at, sent);
  if (first != life.relayed_at.end() && now() - *first < kRelayMax) {
    life.promised_if_own = *first - kRelayMax + lives;
  }
  CheckLease(lease);
}

void TrueHistory::CheckLease(std::int64_t id) {
  const LeaseLife& life = leases_[id];
  const Time until = std::max(life.promised, life.ended_own ? life.promised_if_own : 0);
  if (!life.expired || life.ended_at >= until) return;
  Violated("E1", fmt::format("lease {} expired {} us early", id, until - life.ended_at));
}

}  // namespace coppice::sim
