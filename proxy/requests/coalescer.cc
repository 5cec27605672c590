#include "proxy/requests/coalescer.h"

#include <absl/hash/hash.h>

#include <algorithm>
#include <bit>
#include <functional>
#include <utility>

#include "common/base/check.h"
#include "common/base/flatten.h"
#include "common/base/free_memory.h"
#include "common/base/mutant.h"
#include "common/base/rng.h"
#include "common/trace/active_span.h"

namespace coppice::proxy {
namespace {

constexpr std::size_t kFirstTableSize = 256;
// Of a group's buffers between requests; those that only a burst uses keep nothing.
constexpr std::size_t kKeptBytesMax = 4096;
constexpr std::uint32_t kKeepingGroups = 1024;
constexpr std::size_t kLookedAtOnceMax = 4096;

bool ReadsKeys(const api::Request& request) {
  return request.method == api::Method::kRange || request.method == api::Method::kTxn;
}

bool IsPacedRead(const api::Request& request) {
  return ReadsKeys(request) && request.consistency.mode == ReadMode::kLinearizable;
}

Revision AwaitedBy(const api::Request& request) {
  return request.own_reached ? -1 : request.own.revision;
}

std::uint64_t ConnectionOf(const api::Request& request) {
  return request.origin.high ^ request.origin.low ^ request.origin.port;
}

// An upstream read belongs to the trace of its first traced client. Later ones link to that.
void ShareSpan(const trace::SpanRef& joining, trace::SpanRef& of_group) {
  if (of_group) return joining->SetLink(of_group->context());
  of_group = joining;
}

}  // namespace

Coalescer::Coalescer(const Options& options) : options_(options), table_(kFirstTableSize, kNone) {
  paced_keep_alives_.pacer.SetLatency(replica::kReadPauseMax);
}

Coalescer::~Coalescer() {
  for (Waiter& waiter : waiters_) {
    if (waiter.replier) {
      waiter.replier->Fail(MakeStatus(StatusCode::kUnavailable, "etcdserver: server stopped"));
    }
  }
}

std::uint64_t Coalescer::HashOf(const api::Request& request) {
  const absl::Hash<std::string_view> hash;  // its seed is the process's own: no client knows it
  std::uint64_t h = hash(request.bytes);
  h ^= static_cast<std::uint64_t>(request.method) << 2 |
       static_cast<std::uint64_t>(request.consistency.mode);
  if (!ReadsKeys(request)) h = Mix64(h ^ hash(request.principal.token));
  return request.own.revision == 0 ? h : Mix64(h ^ static_cast<std::uint64_t>(AwaitedBy(request)));
}

bool Coalescer::Same(const Group& group, const api::Request& request) {
  return group.request.method == request.method && AwaitedBy(group.request) == AwaitedBy(request) &&
         group.request.consistency == request.consistency && group.request.bytes == request.bytes &&
         (ReadsKeys(request) || (group.request.principal == request.principal &&
                                 group.request.listener_default == request.listener_default));
}

COPPICE_FLATTEN GroupId Coalescer::Add(Time now, const api::Request& request,
                                       std::unique_ptr<api::Replier> replier, bool shareable) {
  if (!shareable) return AddAlone(now, request, std::move(replier));
  const std::uint64_t hash = HashOf(request);
  const std::uint32_t found = Lookup(hash, request);
  const bool written = found != kNone && groups_[found]->state == Group::State::kWritten;
  if (found != kNone && (!written || COPPICE_MUTANT(kJoinSentRead)) &&
      groups_[found]->sharers < kSharersMax) {
    Group& group = *groups_[found];
    group.request.deadline = std::max(group.request.deadline, request.deadline);
    group.request.hops = std::max(group.request.hops, request.hops);
    if (request.own.revision > group.request.own.revision) group.request.own = request.own;
    if (request.seen.revision > group.request.seen.revision) group.request.seen = request.seen;
    group.request.last_write = std::max(group.request.last_write, request.last_write);
    if (request.span) ShareSpan(request.span, group.request.span);
    AddWaiter(now, found, request, std::move(replier));
    return {found, group.generation};
  }
  const std::uint32_t slot = NewGroup(now, request, IsPacedRead(request) ? &paced_reads_ : nullptr);
  Group& group = *groups_[slot];
  group.hash = hash;
  if (found != kNone) {
    if (written) group.behind = {found, groups_[found]->generation};
    Leave(found);
  }
  Enter(slot);
  AddWaiter(now, slot, request, std::move(replier));
  return {slot, group.generation};
}

void Coalescer::Take(Time now, std::size_t outstanding, std::vector<GroupId>& out) {
  for (Paced* const paced : {&paced_keep_alives_, &paced_reads_}) {
    if (paced->slots.empty() || now < paced->pacer.Due()) continue;
    paced->pacer.Sent(now);
    for (const std::uint32_t slot : paced->slots) groups_[slot]->paced = nullptr;
    gathering_.insert(gathering_.end(), paced->slots.begin(), paced->slots.end());
    paced->slots.clear();
  }
  std::size_t kept = 0;
  for (const std::uint32_t slot : gathering_) {
    Group& group = *groups_[slot];
    if (group.state != Group::State::kGathering) continue;  // its waiters gave up
    if (outstanding > options_.share_above && Alive(group.behind) &&
        now < group.began + options_.gather_max) {
      gathering_[kept++] = slot;
      continue;
    }
    if (IsPacedRead(group.request)) {
      const Micros paused = group.began <= taken_at_ ? replica::PausedFor(group.began, now) : 0;
      group.request.pacing = {static_cast<std::uint16_t>(paused), leader_busy_};
    }
    group.state = Group::State::kWritten;
    out.push_back({slot, group.generation});
  }
  taken_at_ = now;
  gathering_.resize(kept);
}

void Coalescer::Hold(GroupId id) {
  if (Alive(id)) groups_[id.slot]->state = Group::State::kHeld;
}

void Coalescer::Sent(GroupId id) {
  if (Alive(id)) groups_[id.slot]->state = Group::State::kWritten;
}

Time Coalescer::NextDeadline() const {
  Time next = kNever;
  for (const Paced* const paced : {&paced_keep_alives_, &paced_reads_}) {
    if (!paced->slots.empty()) next = std::min(next, paced->pacer.Due());
  }
  for (const std::uint32_t slot : gathering_) {
    next = std::min(next, groups_[slot]->began + options_.gather_max);
  }
  return next;
}

std::size_t Coalescer::waiters(GroupId id) const {
  std::size_t count = 0;
  if (!Alive(id)) return count;
  for (std::uint32_t i = groups_[id.slot]->first; i != kNone; i = waiters_[i].next) ++count;
  return count;
}

const Trip* Coalescer::LastTrip(GroupId id) const {
  if (id.slot >= groups_.size()) return nullptr;
  const Group& group = *groups_[id.slot];
  const std::uint32_t last = group.generation - (group.state == Group::State::kFree ? 1 : 0);
  return last == id.generation ? &group.trip : nullptr;
}

bool Coalescer::IsAwaited(GroupId id) const {
  if (!Alive(id)) return false;
  for (std::uint32_t i = groups_[id.slot]->first; i != kNone; i = waiters_[i].next) {
    if (waiters_[i].replier->IsAwaited()) return true;
  }
  return false;
}

void Coalescer::OnHeld(GroupId id) {
  if (!Alive(id) || groups_[id.slot]->first == kNone) return;
  waiters_[groups_[id.slot]->first].replier->OnHeld();
}

COPPICE_FLATTEN void Coalescer::Ok(GroupId id, std::span<const std::string_view> pieces,
                                   const api::Served& served) {
  std::uint32_t next = TakeWaiters(id);
  while (next != kNone) FreeWaiter(next, next)->Ok(pieces, served);
}

std::unique_ptr<api::Replier> Coalescer::TakeFirst(GroupId id) {
  if (!Alive(id)) return nullptr;
  auto replier = LeaveGroup(groups_[id.slot]->first);
  if (groups_[id.slot]->first == kNone) TakeWaiters(id);
  return replier;
}

void Coalescer::ExtendDeadlines(GroupId id) {
  if (!Alive(id)) return;
  Group& group = *groups_[id.slot];
  for (std::uint32_t i = group.first; i != kNone; i = waiters_[i].next) {
    const Time deadline = waiters_[i].replier->ExtendDeadline();
    if (deadline <= waiters_[i].deadline) continue;
    waiters_[i].deadline = deadline;
    due_.Remove(i);
    due_.Add(i, deadline);
    group.request.deadline = std::max(group.request.deadline, deadline);
  }
}

std::vector<GroupId> Coalescer::Scatter(Time now, GroupId id, std::uint64_t bytes) {
  std::vector<GroupId> scattered;
  if (waiters(id) < 2) return scattered;
  Group& group = *groups_[id.slot];
  std::uint32_t next = std::exchange(waiters_[group.first].next, kNone);
  group.last = group.first;
  while (next != kNone) {
    const api::Request request = RequestOf(next);
    auto replier = FreeWaiter(next, next);
    if (!replier->Postpone(bytes)) scattered.push_back(AddAlone(now, request, std::move(replier)));
  }
  return scattered;
}

std::vector<GroupId> Coalescer::Detach(Time now, GroupId id,
                                       absl::FunctionRef<bool(const api::Principal&)> stays) {
  std::vector<GroupId> detached;
  if (!Alive(id)) return detached;
  const Group& group = *groups_[id.slot];
  for (std::uint32_t next = group.first; next != kNone;) {
    const std::uint32_t index = std::exchange(next, waiters_[next].next);
    const api::Principal& principal = waiters_[index].principal;
    if (principal == group.request.principal || stays(principal)) continue;
    const api::Request request = RequestOf(index);
    detached.push_back(AddAlone(now, request, LeaveGroup(index)));
  }
  if (group.first == kNone) TakeWaiters(id);
  return detached;
}

void Coalescer::TakeAhead(
    GroupId id, absl::FunctionRef<bool(const OwnRevision&, Revision)> ahead,
    absl::FunctionRef<void(api::Request&, std::unique_ptr<api::Replier>)> take) {
  if (!Alive(id)) return;
  const Group& group = *groups_[id.slot];
  for (std::uint32_t next = group.first; next != kNone;) {
    const std::uint32_t index = std::exchange(next, waiters_[next].next);
    if (!ahead(waiters_[index].seen, waiters_[index].last_write)) continue;
    api::Request request = RequestOf(index);
    take(request, LeaveGroup(index));
  }
  if (group.first == kNone) TakeWaiters(id);
}

api::Request Coalescer::RequestOf(std::uint32_t waiter) const {
  api::Request request = groups_[waiters_[waiter].group]->request;
  request.principal = waiters_[waiter].principal;
  request.origin = waiters_[waiter].origin;
  request.deadline = waiters_[waiter].deadline;
  request.seen = waiters_[waiter].seen;
  request.last_write = waiters_[waiter].last_write;
  request.span = {};  // the group's may be another client's
  return request;
}

GroupId Coalescer::AddAlone(Time now, const api::Request& request,
                            std::unique_ptr<api::Replier> replier) {
  const bool paced = request.method == api::Method::kLeaseKeepAlive;
  const std::uint32_t slot = NewGroup(now, request, paced ? &paced_keep_alives_ : nullptr);
  AddWaiter(now, slot, request, std::move(replier));
  return {slot, groups_[slot]->generation};
}

void Coalescer::Parts(GroupId id, std::uint64_t total, std::unique_ptr<api::PartSource> source) {
  std::uint32_t next = TakeWaiters(id);
  if (next == kNone) return;
  COPPICE_CHECK(waiters_[next].next == kNone, "parts are taken once");
  FreeWaiter(next, next)->Parts(total, std::move(source));
}

void Coalescer::Fail(GroupId id, const Status& status, bool not_proposed) {
  std::uint32_t next = TakeWaiters(id);
  while (next != kNone) {
    const auto replier = FreeWaiter(next, next);
    not_proposed ? replier->FailNotProposed(status) : replier->Fail(status);
  }
}

std::uint32_t Coalescer::NewGroup(Time now, const api::Request& request, Paced* paced) {
  std::uint32_t slot = 0;
  if (free_groups_.empty()) {
    slot = static_cast<std::uint32_t>(groups_.size());
    groups_.push_back(std::make_unique<Group>());
  } else {
    slot = free_groups_.back();
    free_groups_.pop_back();
  }
  Group& group = *groups_[slot];
  group.state = Group::State::kGathering;
  group.behind = {};
  group.began = now;
  group.sharers = 0;
  group.request = request;
  group.request.CopyTo(group.kept);
  group.paced = paced;
  (paced != nullptr ? paced->slots : gathering_).push_back(slot);
  return slot;
}

void Coalescer::AddWaiter(Time now, std::uint32_t slot, const api::Request& request,
                          std::unique_ptr<api::Replier> replier) {
  Group& group = *groups_[slot];
  std::uint32_t index = 0;
  if (free_waiters_.empty()) {
    index = static_cast<std::uint32_t>(waiters_.size());
    waiters_.emplace_back();
  } else {
    index = free_waiters_.back();
    free_waiters_.pop_back();
  }
  waiters_[index] = {std::move(replier),
                     request.principal,
                     request.origin,
                     request.deadline,
                     request.seen,
                     request.last_write,
                     slot,
                     group.last,
                     kNone,
                     group.paced};
  if (group.paced != nullptr) group.paced->pacer.Arrived(now, ConnectionOf(request));
  const auto id = std::bit_cast<std::uint64_t>(GroupId{slot, group.generation});
  if (!waiters_[index].replier->OnGrouped(id)) due_.Add(index, request.deadline);
  ++group.sharers;
  (group.last == kNone ? group.first : waiters_[group.last].next) = index;
  group.last = index;
}

// Repliers may call back into Add, so the group is over before the first of them is called.
std::uint32_t Coalescer::TakeWaiters(GroupId id) {
  if (!Alive(id)) return kNone;
  Group& group = *groups_[id.slot];
  if (group.in_table) Leave(id.slot);
  if (group.state == Group::State::kGathering)
    std::erase(group.paced != nullptr ? group.paced->slots : gathering_, id.slot);
  const std::uint32_t first = group.first;
  group.first = group.last = kNone;
  group.state = Group::State::kFree;
  ++group.generation;
  if (group.kept.capacity() > kKeptBytesMax || id.slot >= kKeepingGroups) FreeMemory(group.kept);
  free_groups_.push_back(id.slot);
  return first;
}

std::unique_ptr<api::Replier> Coalescer::FreeWaiter(std::uint32_t index, std::uint32_t& next) {
  next = waiters_[index].next;
  due_.Remove(index);
  if (Paced* const paced = waiters_[index].paced) paced->pacer.Ended();
  free_waiters_.push_back(index);
  return std::move(waiters_[index].replier);
}

// Of one waiter alone: the others go on.
std::unique_ptr<api::Replier> Coalescer::LeaveGroup(std::uint32_t index) {
  Group& group = *groups_[waiters_[index].group];
  const std::uint32_t previous = waiters_[index].previous;
  std::uint32_t next = kNone;
  auto replier = FreeWaiter(index, next);
  (previous == kNone ? group.first : waiters_[previous].next) = next;
  (next == kNone ? group.last : waiters_[next].previous) = previous;
  return replier;
}

// Some of them each time, so that it does not take long.
bool Coalescer::DropUnawaited() {
  int dropped = 0;
  for (std::size_t i = std::min(waiters_.size(), kLookedAtOnceMax); i > 0; --i) {
    if (looked_ >= waiters_.size()) looked_ = 0;
    const std::uint32_t index = looked_++;
    const Waiter& waiter = waiters_[index];
    if (waiter.replier == nullptr || waiter.replier->IsAwaited()) continue;
    const GroupId id{waiter.group, groups_[waiter.group]->generation};
    LeaveGroup(index);
    if (Alive(id) && groups_[id.slot]->first == kNone) TakeWaiters(id);
    if (++dropped == kExpiredAtOnceMax) return true;
  }
  return false;
}

std::uint32_t Coalescer::Lookup(std::uint64_t hash, const api::Request& request) const {
  const std::size_t mask = table_.size() - 1;
  for (std::size_t at = hash & mask; table_[at] != kNone; at = (at + 1) & mask) {
    const Group& group = *groups_[table_[at]];
    if (group.hash == hash && Same(group, request)) return table_[at];
  }
  return kNone;
}

void Coalescer::Place(std::uint32_t slot) {
  const std::size_t mask = table_.size() - 1;
  std::size_t at = groups_[slot]->hash & mask;
  while (table_[at] != kNone) at = (at + 1) & mask;
  table_[at] = slot;
}

void Coalescer::Enter(std::uint32_t slot) {
  if (2 * ++entered_ > table_.size()) Grow();
  groups_[slot]->in_table = true;
  Place(slot);
}

void Coalescer::Grow() {
  std::vector<std::uint32_t> old(table_.size() * 2, kNone);
  old.swap(table_);
  for (const std::uint32_t slot : old) {
    if (slot != kNone) Place(slot);
  }
}

// Removal by shifting back (Knuth, The Art of Computer Programming, 6.4, algorithm R): a gap would
// cut the probes of those behind it.
void Coalescer::Leave(std::uint32_t slot) {
  const std::size_t mask = table_.size() - 1;
  std::size_t gap = groups_[slot]->hash & mask;
  while (table_[gap] != slot) gap = (gap + 1) & mask;
  groups_[slot]->in_table = false;
  --entered_;
  for (std::size_t at = (gap + 1) & mask; table_[at] != kNone; at = (at + 1) & mask) {
    const std::size_t home = groups_[table_[at]]->hash & mask;
    if (((at - home) & mask) < ((at - gap) & mask)) continue;
    table_[gap] = table_[at];
    gap = at;
  }
  table_[gap] = kNone;
}

}  // namespace coppice::proxy
