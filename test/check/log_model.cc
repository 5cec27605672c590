#include "test/check/log_model.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "loadgen/generator/key_space.h"
#include "test/check/oracle.h"

namespace coppice::loadgen {
namespace {

// Histories keep of a value what makes it unique. They name no value of others, which may be large.
std::string NameOf(const mvcc::testing::Kv& kv) {
  constexpr std::size_t kOthersMax = 64;
  const std::string_view id = Values::IdOf(kv.value, kv.key);
  return id.empty() ? kv.value.substr(0, kOthersMax) : std::string(id);
}

}  // namespace

StatusOr<LogModel> LogModel::Replay(const SurvivingLog& log, Revision needed) {
  LogModel model;
  Oracle oracle;
  LogSummary& summary = model.summary_;
  Status status;
  COPPICE_RETURN_IF_ERROR(log([&](const EntryPtr& entry, Index commit) {
    ++summary.entries;
    summary.commit = commit;
    const bool known = entry->index() <= commit;
    if (!status.ok() || (!known && oracle.revision() >= needed)) return;
    const Revision before = oracle.revision();
    status = oracle.Apply(*entry);
    ++summary.counted;
    summary.past_commit += known ? 0 : 1;
    if (oracle.revision() > before) model.Add(oracle.revision(), oracle.model());
    oracle.ForgetPast();
  }));
  COPPICE_RETURN_IF_ERROR(status);
  summary.revision = oracle.revision();
  return model;
}

void LogModel::Add(Revision revision, const mvcc::testing::Model& state) {
  for (const auto& change : state.At(revision)) {
    const std::size_t place = changes_.size();
    Change& kept = changes_.emplace_back();
    kept.revision = revision;
    kept.key = change.kv.key;
    if (change.kv.version > 0) kept.value = NameOf(change.kv);
    by_key_[kept.key].push_back(place);
    if (kept.value) by_value_.emplace(*kept.value, place);
  }
}

const LogModel::Change* LogModel::StateAt(std::string_view key, Revision revision) const {
  const auto places = by_key_.find(key);
  if (places == by_key_.end()) return nullptr;
  const auto after =
      std::partition_point(places->second.begin(), places->second.end(),
                           [&](std::size_t place) { return changes_[place].revision <= revision; });
  return after == places->second.begin() ? nullptr : &changes_[*std::prev(after)];
}

const LogModel::Change* LogModel::ChangeAt(std::string_view key, Revision revision) const {
  const Change* change = StateAt(key, revision);
  return change != nullptr && change->revision == revision ? change : nullptr;
}

std::vector<Revision> LogModel::PutsOf(std::string_view key, std::string_view value) const {
  std::vector<Revision> revisions;
  const auto [begin, end] = by_value_.equal_range(std::string(value));
  for (auto at = begin; at != end; ++at) {
    if (changes_[at->second].key == key) revisions.push_back(changes_[at->second].revision);
  }
  std::sort(revisions.begin(), revisions.end());
  return revisions;
}

}  // namespace coppice::loadgen
