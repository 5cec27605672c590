#include "learner/archive/audit.h"

#include <algorithm>
#include <set>
#include <utility>

namespace coppice::learner {
namespace {

// `names` are of one kind and chain. Only the range that they span is listed.
StatusOr<std::optional<archive::Name>> FirstUnlisted(archive::Target& target,
                                                     const std::vector<archive::Name>& names) {
  std::set<std::string> unlisted;
  for (const archive::Name& name : names) unlisted.insert(name.ToString());
  std::string after = *unlisted.begin();
  after.pop_back();
  const auto visit = [&unlisted](const archive::Name& name) {
    const std::string text = name.ToString();
    unlisted.erase(text);
    return !unlisted.empty() && text < *unlisted.begin();
  };
  COPPICE_RETURN_IF_ERROR(
      target.List(archive::FolderOf(names.front().kind, names.front().chain), after, visit));
  return unlisted.empty() ? std::nullopt : archive::Name::Parse(*unlisted.begin());
}

}  // namespace

void Audit::Begin(std::string chain) {
  *this = Audit();
  chain_ = std::move(chain);
}

void Audit::Based(const archive::Name& base) {
  if (base.chain != chain_) return;
  base_ = base;
  due_ = 0;
  missed_ = false;
  std::erase_if(segments_, [&base](const archive::Name& name) { return name.last <= base.last; });
}

bool Audit::Shipped(const archive::Name& segment) {
  if (segment.chain != chain_ || (base_ && segment.last <= base_->last)) return true;
  segments_.push_back(segment);
  return segments_.size() <= kSegmentsMax;
}

std::optional<Audit::Needs> Audit::Due(Time now) {
  if (!base_ || now < due_) return std::nullopt;
  began_ = now;
  due_ = now + kRecheck;
  return Needs{*base_, segments_};
}

void Audit::Found(const Needs& needs) {
  if (needs.base != base_) return;
  missed_ = false;
  due_ = began_ + kInterval;
  found_at_ = began_;
  if (needs.segments.empty()) return;
  const auto last = std::ranges::find(segments_, needs.segments.back());
  if (last != segments_.end()) segments_.erase(segments_.begin(), last);
}

// Retention may have deleted what only an earlier base needed.
bool Audit::Missed(Time now, const archive::Name& name) {
  if (!base_) return false;
  const bool needed =
      name == *base_ || name == base_->Part(name.number) || std::ranges::count(segments_, name) > 0;
  if (!needed) return false;
  due_ = now + kRecheck;
  return std::exchange(missed_, true);
}

StatusOr<std::optional<archive::Name>> FindMissing(
    archive::Target& target, const Audit::Needs& needs,
    const std::function<bool(const archive::Name&)>& has_file) {
  std::vector<archive::Name> parts;
  for (std::uint64_t i = 0; i < needs.base.number; ++i) parts.push_back(needs.base.Part(i));
  for (const auto& names : {std::vector{needs.base}, parts, needs.segments}) {
    if (names.empty() || (has_file && std::ranges::all_of(names, has_file))) continue;
    COPPICE_ASSIGN_OR_RETURN(auto missing, FirstUnlisted(target, names));
    if (missing) return missing;
  }
  return std::optional<archive::Name>();
}

}  // namespace coppice::learner
