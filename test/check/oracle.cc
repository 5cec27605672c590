#include "test/check/oracle.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/coding.h"
#include "common/base/crc32c.h"

namespace coppice::loadgen {

bool PrefixList::Apply(const mvcc::ReadLeaseOp& op) {
  if (op.kind == mvcc::ReadLeaseOp::Kind::kRemove) return prefixes.erase(op.prefix) > 0;
  if (op.kind == mvcc::ReadLeaseOp::Kind::kSetDuration) {
    if (op.duration_us < 500'000 || op.duration_us > 4'000'000) return false;
    return std::exchange(duration_us, op.duration_us) != op.duration_us;
  }
  if (op.prefix.empty() || op.prefix.size() > 1024 || prefixes.size() == 64) return false;
  const auto overlaps = [&op](const std::string& listed) {
    return listed.starts_with(op.prefix) || op.prefix.starts_with(listed);
  };
  return std::none_of(prefixes.begin(), prefixes.end(), overlaps) &&
         prefixes.insert(op.prefix).second;
}

bool PrefixList::Holds(const mvcc::KeyRange& range) const {
  return std::any_of(prefixes.begin(), prefixes.end(), [&range](const std::string& prefix) {
    if (!range.begin.starts_with(prefix)) return false;
    std::string end = prefix.substr(0, prefix.find_last_not_of('\xff') + 1);
    if (end.empty()) return true;
    ++end.back();
    return !range.unbounded && range.end <= end;
  });
}

Oracle::Oracle() : auth_states_(1), prefix_lists_(1) {}

// A mark may also be a length or a part of a number: only what looks like a tag is one.
std::string_view Oracle::TagOf(std::string_view command) {
  std::size_t begin = command.find(kTagMark);
  while (begin != std::string_view::npos) {
    const std::size_t end = command.find_first_not_of("0123456789.", begin + 1);
    if (end == std::string_view::npos) return {};
    if (command[end] == kTagMark && end > begin + 1) {
      return command.substr(begin + 1, end - begin - 1);
    }
    begin = command.find(kTagMark, begin + 1);
  }
  return {};
}

StatusOr<Oracle> Oracle::Replay(const std::vector<EntryPtr>& log) {
  Oracle oracle;
  for (const EntryPtr& entry : log) COPPICE_RETURN_IF_ERROR(oracle.Apply(*entry));
  return oracle;
}

Status Oracle::Apply(const Entry& entry) {
  if (entry.index() != last_ + 1) {
    return MakeStatus(StatusCode::kDataLoss, fmt::format("entry {} follows entry {} in the log",
                                                         entry.index().value(), last_.value()));
  }
  last_ = entry.index();
  if (entry.kind() != coppice::RecordKind::kCommand) return OkStatus();
  mvcc::Command command;
  mvcc::Actor actor;
  if (!mvcc::DecodeCommand(entry.payload(), command, &actor)) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("entry {} is no command", entry.index().value()));
  }
  const mvcc::Error refusal = Judge(command, actor);
  if (const auto* op = std::get_if<mvcc::AuthOp>(&command)) {
    return refusal == mvcc::Error::kNone ? ChangeAuth(*op) : OkStatus();
  }
  if (const auto* op = std::get_if<mvcc::ReadLeaseOp>(&command)) {  // no alarm refuses it
    PrefixList next = prefix_lists_.back();
    next.index = last_;
    if (refusal == mvcc::Error::kNone && next.Apply(*op)) prefix_lists_.push_back(std::move(next));
    return OkStatus();
  }
  Mutation mutation;
  mutation.index = entry.index();
  mutation.before = model_.revision();
  mutation.auth_state = auth_states_.size() - 1;
  mutation.denied = refusal != mvcc::Error::kNone;
  mutation.result.error = refusal;
  if (!mutation.denied) mutation.result = model_.Apply(command, entry.index());
  mutation.after = model_.revision();
  if (!mutation.denied) NoteLease(command, mutation);
  if (const auto* compact = std::get_if<mvcc::CompactOp>(&command)) {
    if (mutation.result.error == mvcc::Error::kNone) {
      compactions_.push_back({entry.index(), compact->revision});
    }
  } else if (const std::string_view tag = TagOf(entry.payload()); !tag.empty()) {
    tagged_[std::string(tag)].push_back(mutations_.size());
  }
  mutations_.push_back(std::move(mutation));
  return OkStatus();
}

mvcc::Error Oracle::Judge(const mvcc::Command& command, const mvcc::Actor& actor) const {
  const AuthState& state = auth_states_.back();
  if (!state.enabled || actor.kind == mvcc::Actor::Kind::kCluster) return mvcc::Error::kNone;
  Needs needs = NeedsOf(command);
  if (actor.kind == mvcc::Actor::Kind::kAnonymous) {
    // A leader's own expiries, checkpoints, compactions and alarms name no actor.
    const auto* revoke = std::get_if<mvcc::LeaseRevokeOp>(&command);
    const bool expiry = revoke != nullptr && revoke->granted != Index();
    const bool upkeep = needs.root && !std::holds_alternative<mvcc::AuthOp>(command) &&
                        !std::holds_alternative<mvcc::ReadLeaseOp>(command);
    if (expiry || upkeep) return mvcc::Error::kNone;
  }
  for (const std::int64_t lease : needs.leases) {
    const mvcc::RangeOp all{.range = {.begin = {}, .end = {}, .unbounded = true}};
    for (const mvcc::testing::Kv& kv : model_.RangeAt(all, model_.revision()).kvs) {
      if (kv.lease == lease) needs.write.push_back(mvcc::KeyRange::FromWire(kv.key, ""));
    }
  }
  return state.Judge(actor.user, actor.epoch, needs);
}

Status Oracle::ChangeAuth(const mvcc::AuthOp& op) {
  auth::Change change;
  if (!auth::DecodeChange(op, change)) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("entry {} is a malformed auth change", last_.value()));
  }
  AuthState next = auth_states_.back();
  next.index = last_;
  next.revision = model_.revision();
  if (next.Apply(change)) auth_states_.push_back(std::move(next));
  return OkStatus();
}

void Oracle::NoteLease(const mvcc::Command& command, const Mutation& done) {
  if (const auto* grant = std::get_if<mvcc::LeaseGrantOp>(&command)) {
    granted_.insert(grant->id);
  } else if (const auto* revoke = std::get_if<mvcc::LeaseRevokeOp>(&command)) {
    if (done.result.error != mvcc::Error::kNone) return;
    lease_ends_.push_back(
        {revoke->id, done.changed() ? done.after : 0, revoke->granted != coppice::Index(0)});
  } else if (const auto* checkpoint = std::get_if<mvcc::LeaseCheckpointOp>(&command)) {
    for (const auto& item : checkpoint->items) {
      ++(item.remaining == 0 ? checkpoints_taken_back_ : checkpoints_);
    }
  }
}

void Oracle::ForgetPast() {
  model_.ForgetPast();
  mutations_.clear();
  auth_states_.erase(auth_states_.begin(), auth_states_.end() - 1);
  prefix_lists_.erase(prefix_lists_.begin(), prefix_lists_.end() - 1);
  tagged_.clear();
  compactions_.clear();
  granted_.clear();
  lease_ends_.clear();
}

const std::vector<std::size_t>& Oracle::Tagged(std::string_view tag) const {
  static const std::vector<std::size_t> kNone;
  const auto at = tagged_.find(tag);
  return at == tagged_.end() ? kNone : at->second;
}

namespace {

// As etcd stores it: the revision and the place in it, then the message's fields by their numbers.
std::uint32_t HashRow(std::uint32_t hash, const mvcc::testing::Kv& kv, std::size_t place) {
  const bool deleted = kv.version == 0;
  std::string row;
  PutBe64(row, static_cast<std::uint64_t>(kv.mod));
  row += '_';
  PutBe64(row, place);
  if (deleted) row += 't';
  PutBytesField(row, 1, kv.key);
  if (!deleted) {
    PutIntField(row, 2, static_cast<std::uint64_t>(kv.create));
    PutIntField(row, 3, static_cast<std::uint64_t>(kv.mod));
    PutIntField(row, 4, static_cast<std::uint64_t>(kv.version));
    PutBytesField(row, 5, kv.value);
    PutIntField(row, 6, static_cast<std::uint64_t>(kv.lease));
  }
  return Crc32c(hash, row);
}

}  // namespace

std::uint32_t Oracle::Hash(Revision revision, Revision compacted) const {
  mvcc::RangeOp all;
  all.range.unbounded = true;
  all.revision = revision;
  const bool empty = model_.RangeAt(all, model_.revision()).kvs.empty();
  std::uint32_t hash = Crc32c(0, "key");
  for (Revision at = 2; at <= revision; ++at) {
    const auto& changes = model_.At(at);
    for (std::size_t place = 0; place < changes.size(); ++place) {
      const mvcc::testing::Kv& kv = changes[place].kv;
      const auto shown = model_.GetAt(kv.key, empty ? compacted : revision);
      if (at > compacted || shown == kv) hash = HashRow(hash, kv, place);
    }
  }
  return hash;
}

}  // namespace coppice::loadgen
