#include "client/ctl/history/space_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <limits>
#include <thread>

#include "client/ctl/text.h"
#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

constexpr Micros kSizeReadInterval = 25 * kMillisecond;
constexpr Micros kSilentMemberPause = 30 * kSecond;
constexpr Micros kSizeWaitMax = 10 * kSecond;
constexpr Micros kEtcdCommitWait = 250 * kMillisecond;  // By default it commits every 100 ms.
constexpr std::int64_t kAmpleHeadroom = 256 << 20;
// A voter reports that it is low on disk only 32 MiB before the alarm, and stores each byte twice.
constexpr std::uint64_t kBytesPerReading = 2U << 20;

Failure SpaceFailure(const SpaceProbe& probe, std::string_view cause) {
  return Error(
      fmt::format("stopped to avoid the NOSPACE alarm: {} {}", Printable(probe.address()), cause));
}

std::string DescribeShortage(const SpaceReading& reading) {
  const std::string size = HumanBytes(static_cast<std::uint64_t>(reading.size));
  const std::string limit = HumanBytes(static_cast<std::uint64_t>(reading.limit));
  if (reading.kind == SpaceKind::kCoppiceMemory) {
    return fmt::format("needs {} of its --memory-limit of {}. Raise that limit", size, limit);
  }
  const bool etcd = reading.kind == SpaceKind::kEtcdQuota;
  return fmt::format(
      "reports {} of {} quota of {} used. Raise the quota, or compact{}; a compaction discards old "
      "values, so run `snapshot save` first",
      size, etcd ? "etcd's" : "its", limit, etcd ? " and defragment" : "");
}

}  // namespace

void SpaceGuard::Start(SpaceProbes probes, std::span<const KeyRepair> plan) {
  leaf_bytes_ = LargestLeafBytes(plan);
  Micros pause = 0;
  for (auto& probe : probes) {
    members_.push_back({.probe = std::move(probe)});
    Observe(members_.back(), client::Now());
    for (const auto& [kind, budget] : members_.back().budgets) {
      if (budget.Headroom() - budget.Cost(plan) >= kAmpleHeadroom) continue;
      pause = std::max(pause, budget.reading().lag.value_or(kEtcdCommitWait));
    }
  }
  if (pause == 0) return;
  // The first readings may omit recent writes, such as those of an interrupted run.
  std::this_thread::sleep_for(std::chrono::microseconds(pause));
  Refresh({});
}

void SpaceGuard::Observe(Member& member, Time now) const {
  for (const SpaceReading& reading : member.probe->readings()) {
    member.budgets.try_emplace(reading.kind, leaf_bytes_).first->second.Observe(now, reading);
  }
}

void SpaceGuard::Refresh(std::span<const KeyRepair> batch) {
  for (Member& member : members_) {
    bool close = member.admitted_bytes >= kBytesPerReading;
    bool full = false;
    for (const auto& [kind, budget] : member.budgets) {
      close |= budget.unreported() + budget.Cost(batch) > budget.Headroom() / 8;
      full |= !budget.Fits(batch);
    }
    const Time now = client::Now();
    if (now < member.read_at && !(member.silent ? full : close)) continue;
    const bool scrape = full || now >= member.scrape_at;
    member.silent = !member.probe->Read(scrape);
    member.admitted_bytes = 0;
    const Time done = client::Now();
    if (!member.silent) Observe(member, done);
    member.read_at = done + (member.silent ? kSilentMemberPause : kSizeReadInterval);
    if (scrape) member.scrape_at = done + kSecond;
  }
}

std::int64_t SpaceGuard::QuotaLeft() const {
  std::int64_t left = std::numeric_limits<std::int64_t>::max();
  for (const Member& member : members_) {
    for (const auto& [kind, budget] : member.budgets) {
      if (kind == SpaceKind::kCoppiceMemory) continue;
      left = std::min(left, budget.reading().limit - budget.reading().in_use);
    }
  }
  return std::max<std::int64_t>(left, 0);
}

bool SpaceGuard::Fits(std::span<const KeyRepair> repairs) const {
  return !Refusal(repairs, false);
}

Outcome SpaceGuard::Refusal(std::span<const KeyRepair> batch, bool patient) const {
  for (const Member& member : members_) {
    // Once the alarm is raised, the servers refuse puts themselves, and deletes are the way out.
    if (!member.silent && member.probe->ReportsError("NOSPACE")) return {};
  }
  for (const Member& member : members_) {
    const SpaceProbe& probe = *member.probe;
    if (probe.ReportsError("low on disk")) {
      return SpaceFailure(probe, "is low on disk space. Free some");
    }
    for (const auto& [kind, budget] : member.budgets) {
      if (budget.Cost(batch) > budget.Headroom()) {
        return SpaceFailure(probe, DescribeShortage(budget.reading()));
      }
      if (!patient && !budget.Fits(batch)) {
        return SpaceFailure(probe, "may not have counted the last writes yet, and " +
                                       DescribeShortage(budget.reading()));
      }
    }
  }
  return {};
}

Outcome SpaceGuard::Admit(std::span<KeyRepair>& batch, bool atomic) {
  admitted_.clear();
  auto ops = static_cast<std::size_t>(std::ranges::count_if(batch, &KeyRepair::pending));
  if (ops == 0) return {};
  const auto first = [&](std::size_t count) { return NextBatch(batch, {count, SIZE_MAX}); };
  const std::span<KeyRepair> least = atomic ? batch : first(1);
  const Time deadline = client::Now() + kSizeWaitMax;
  for (Refresh(batch); !Fits(least); Refresh(batch)) {
    if (Outcome failed = Refusal(least, client::Now() < deadline)) return failed;
    std::this_thread::sleep_for(std::chrono::microseconds(kSizeReadInterval));
  }
  while (!Fits(batch)) batch = first(ops /= 2);
  for (Member& member : members_) {
    for (auto& [kind, budget] : member.budgets) admitted_.emplace_back(&budget, budget.Cost(batch));
    for (const KeyRepair& repair : batch) {
      if (repair.pending()) member.admitted_bytes += repair.key.size() + repair.value.bytes;
    }
  }
  return {};
}

void SpaceGuard::Charge(Revision revision) {
  for (const auto& [budget, cost] : admitted_) budget->Charge(cost, revision);
}

}  // namespace coppice::ctl
