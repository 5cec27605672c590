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
  const auto covered = [&base](const archive::Name& name) { return name.last <= base.last; };
  std::erase_if(segments_, covered);
  std::erase_if(rotated_, covered);
}

void Audit::Listed(const archive::Name& segment) {
  if (!segment.has_entries()) return;
  rotated_.push_back(segment);
  if (rotated_.size() > kRotatedMax) rotated_.pop_front();
}

bool Audit::Shipped(const archive::Name& segment) {
  if (segment.chain != chain_ || (base_ && segment.last <= base_->last)) return true;
  segments_.push_back(segment);
  return segments_.size() <= kSegmentsMax;
}

std::optional<Audit::Needs> Audit::Due(Time now) {
  if (!base_ || now < due_) return std::nullopt;
  due_ = now + kRecheck;
  // A listing that lags would always miss the newest segments, so a recheck adds none.
  if (missed_) return needs_;
  began_ = now;
  auto end = std::ranges::lower_bound(rotated_, page_end_, {}, &archive::Name::last);
  if (end == rotated_.begin()) end = rotated_.end();
  const auto begin = end - std::min<std::ptrdiff_t>(end - rotated_.begin(), kPageSegments);
  needs_ = {*base_, segments_, {begin, end}};
  return needs_;
}

void Audit::Found(const Needs& needs) {
  if (needs.base != base_) return;
  missed_ = false;
  due_ = began_ + kInterval;
  found_at_ = began_;
  if (!needs.page.empty()) page_end_ = needs.page.front().last;
  if (needs.segments.empty()) return;
  const auto last = std::ranges::find(segments_, needs.segments.back());
  if (last == segments_.end()) return;
  std::for_each(segments_.begin(), last, [this](const archive::Name& name) { Listed(name); });
  segments_.erase(segments_.begin(), last);
}

// Retention may have deleted what only an earlier base needed.
bool Audit::Missed(Time now, const archive::Name& name) {
  if (!base_) return false;
  const bool needed = name == *base_ || name == base_->Part(name.number) ||
                      std::ranges::count(segments_, name) > 0 ||
                      std::ranges::count(rotated_, name) > 0;
  if (!needed) return false;
  due_ = now + kRecheck;
  return std::exchange(missed_, true);
}

StatusOr<std::optional<archive::Name>> FindMissing(
    archive::Target& target, const Audit::Needs& needs,
    const std::function<bool(const archive::Name&)>& has_file) {
  std::vector<archive::Name> parts;
  for (std::uint64_t i = 0; i < needs.base.number; ++i) parts.push_back(needs.base.Part(i));
  for (const auto& names : {std::vector{needs.base}, parts, needs.segments, needs.page}) {
    if (names.empty() || (has_file && std::ranges::all_of(names, has_file))) continue;
    COPPICE_ASSIGN_OR_RETURN(auto missing, FirstUnlisted(target, names));
    if (missing) return missing;
  }
  return std::optional<archive::Name>();
}

}  // namespace coppice::learner
