#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "common/api/node.h"
#include "common/base/due_queue.h"
#include "common/base/time.h"
#include "common/replica/read/pacer.h"
#include "proxy/requests/trip.h"

namespace coppice::proxy {

// A request on its way upstream, for one client or for many that asked the same.
struct GroupId {
  std::uint32_t slot = 0;
  std::uint32_t generation = 0;
  bool operator==(const GroupId&) const = default;
};

// The requests of a loop that wait for an upstream answer, identical reads in one group.
// Identical: method, request bytes and consistency. A group is sent in the name of its first
// client. Reads of keys are shared between principals, so the owner must Detach the clients that
// may not see the answer; other reads are shared by one principal only. A read that may have
// to wait for its connection's own revision is shared only with others that wait for the same.
// Request::seen and last_write do not divide reads; the owner uses TakeAhead.
//
// A read may join only a group that has not been written: then the upstream read begins after all
// in it arrived, and a linearizable one stays linearizable. Within a turn identical ones always
// meet. Beyond it only while more than `share_above` are outstanding: then a group that is like
// one in flight gathers until that one returns, or for `gather_max`.
// Linearizable reads of keys also wait for the Pacer, and can be joined meanwhile. Keep-alives
// wait for another one, so that those of a large fleet share system calls and wake-ups.
// Each waiter has its own deadline. That of a client's call is left to the edge, unless it is
// extended. A waiter that gives up changes nothing for the others.
//
// Pure: requests, answers and `now` in; what to send, and calls of repliers, out. No allocation per
// request once warm. Thread: its loop's.
class Coalescer {
 public:
  struct Options {
    std::size_t share_above = 64;
    Micros gather_max = kMillisecond;
  };
  explicit Coalescer(const Options& options);
  ~Coalescer();

  // `shareable`: a read. The bytes are copied.
  GroupId Add(Time now, const api::Request& request, std::unique_ptr<api::Replier> replier,
              bool shareable);
  // At the end of a turn: appends the groups to be sent now to `out`; they are written from then
  // on. `outstanding`: requests in flight upstream.
  void Take(Time now, std::size_t outstanding, std::vector<GroupId>& out);
  // A group that was taken has to wait here before it is sent: it may be joined until Sent.
  void Hold(GroupId id);
  void Sent(GroupId id);
  // When Take has something to do though nothing else happened.
  Time NextDeadline() const;

  // The request of a group, with the latest deadline and highest revisions of its waiters; null
  // once it is over. The views live as long as the group.
  const api::Request* Find(GroupId id) const {
    return Alive(id) ? &groups_[id.slot]->request : nullptr;
  }
  std::size_t waiters(GroupId id) const;
  // The owner's part of a group's record. It never moves, and is kept until the slot is reused.
  Trip& TripOf(GroupId id) const { return groups_[id.slot]->trip; }
  // The same, also while the clients of a group that is over are answered. Null after reuse.
  const Trip* LastTrip(GroupId id) const;
  // The group in that slot, which may be over.
  GroupId InSlot(std::uint32_t slot) const { return {slot, groups_[slot]->generation}; }
  std::size_t slots() const { return groups_.size(); }

  // Leaves a written group its first waiter and gives each other a group of its own, unshared and
  // not written yet: for an answer that there is no memory to share. Waiters whose
  // clients have no room for its `bytes` leave (api::FlowControl::Postpone).
  std::vector<GroupId> Scatter(Time now, GroupId id, std::uint64_t bytes);

  // Gives each waiter with another principal than the group's a group of its own, unshared and not
  // written yet, unless it `stays`. A group that has no waiter left is over.
  std::vector<GroupId> Detach(Time now, GroupId id,
                              absl::FunctionRef<bool(const api::Principal&)> stays);

  // Removes the waiters of a written group that are `ahead` by their Request::seen and last_write,
  // and gives each to `take`, which may call Add. A group that has no waiter left is over.
  void TakeAhead(GroupId id, absl::FunctionRef<bool(const OwnRevision&, Revision)> ahead,
                 absl::FunctionRef<void(api::Request&, std::unique_ptr<api::Replier>)> take);

  // End the group: each waiter gets the answer.
  void Ok(GroupId id, std::span<const std::string_view> pieces, const api::Served& served);
  // Only for a group of one.
  void Parts(GroupId id, std::uint64_t total, std::unique_ptr<api::PartSource> source);
  void Fail(GroupId id, const Status& status, bool not_proposed = false);
  // Removes the oldest waiter of a written group, which ends with its last. Null once it is over.
  std::unique_ptr<api::Replier> TakeFirst(GroupId id);
  void ExtendDeadlines(GroupId id);  // api::FlowControl::ExtendDeadline

  // Whether any of the group's clients still waits.
  bool IsAwaited(GroupId id) const;
  // Passes api::FlowControl::OnHeld to the client of a write, which is alone in its group.
  void OnHeld(GroupId id);

  // Fails the waiters whose deadline has come, each with what `why` says of its group; a group
  // that has none left is over. A thousand of them at once: true if there are more. Lets go of
  // those whose client is gone, within some calls.
  template <typename Why>
  bool Expire(Time now, Why why);

  // Whether some reads are unwritten.
  bool gathering() const { return !gathering_.empty() || !paced_reads_.slots.empty(); }
  void SetLeaderBusy(bool busy) { leader_busy_ = busy; }  // for ReadPacing
  replica::Pacer& pacer() { return paced_reads_.pacer; }
  std::size_t groups() const { return groups_.size() - free_groups_.size(); }
  std::size_t requests() const { return waiters_.size() - free_waiters_.size(); }

 private:
  static constexpr std::uint32_t kNone = UINT32_MAX;
  static constexpr int kExpiredAtOnceMax = 1000;
  // Bounds the work of a turn: all get a small answer at once.
  static constexpr std::uint32_t kSharersMax = 1024;

  struct Paced {
    replica::Pacer pacer;
    std::vector<std::uint32_t> slots;  // groups that join gathering_ when the pacer says so
  };
  struct Waiter {
    std::unique_ptr<api::Replier> replier;
    api::Principal principal;  // the replier keeps its strings
    io::Origin origin;
    Time deadline = kNever;
    OwnRevision seen;
    Revision last_write = 0;
    std::uint32_t group = kNone;
    std::uint32_t previous = kNone;
    std::uint32_t next = kNone;
    Paced* paced = nullptr;  // whose pacer counts it
  };
  struct Group {
    enum class State : std::uint8_t { kFree, kGathering, kHeld, kWritten };
    State state = State::kFree;
    bool in_table = false;
    std::uint32_t generation = 1;
    std::uint32_t first = kNone;
    std::uint32_t last = kNone;
    std::uint32_t sharers = 0;  // waiters that have joined it, gone ones too
    std::uint64_t hash = 0;
    Paced* paced = nullptr;  // whose slots it is in
    GroupId behind;          // an identical one that was in flight when this one began
    Time began = 0;
    api::Request request;  // its views point into `kept`
    std::string kept;
    Trip trip;
  };

  static std::uint64_t HashOf(const api::Request& request);
  static bool Same(const Group& group, const api::Request& request);
  std::uint32_t NewGroup(Time now, const api::Request& request, Paced* paced);
  void AddWaiter(Time now, std::uint32_t slot, const api::Request& request,
                 std::unique_ptr<api::Replier> replier);
  api::Request RequestOf(std::uint32_t waiter) const;
  GroupId AddAlone(Time now, const api::Request& request, std::unique_ptr<api::Replier> replier);
  std::uint32_t TakeWaiters(GroupId id);  // ends the group; the first of its waiters
  std::unique_ptr<api::Replier> FreeWaiter(std::uint32_t index, std::uint32_t& next);
  std::unique_ptr<api::Replier> LeaveGroup(std::uint32_t index);
  bool DropUnawaited();  // true if it stopped at kExpiredAtOnceMax
  bool Alive(GroupId id) const {
    return id.slot < groups_.size() && groups_[id.slot]->generation == id.generation &&
           groups_[id.slot]->state != Group::State::kFree;
  }

  // The newest group of each key: open addressing, linear probing.
  std::uint32_t Lookup(std::uint64_t hash, const api::Request& request) const;
  void Enter(std::uint32_t slot);
  void Leave(std::uint32_t slot);
  void Place(std::uint32_t slot);
  void Grow();

  const Options options_;
  std::vector<std::unique_ptr<Group>> groups_;  // the views in a group must not move
  std::vector<std::uint32_t> free_groups_;
  std::vector<Waiter> waiters_;
  std::vector<std::uint32_t> free_waiters_;
  DueQueue due_;              // the deadlines that are not left to the edge
  std::uint32_t looked_ = 0;  // DropUnawaited goes on at this waiter
  Time taken_at_ = 0;         // the previous Take: a group that began before it has been held
  bool leader_busy_ = false;
  Paced paced_reads_;
  Paced paced_keep_alives_;
  std::vector<std::uint32_t> gathering_;
  std::vector<std::uint32_t> table_;  // slots of groups; kNone = empty
  std::size_t entered_ = 0;
};

template <typename Why>
bool Coalescer::Expire(Time now, Why why) {
  const bool more = DropUnawaited();
  for (int i = 0; i < kExpiredAtOnceMax; ++i) {
    const auto index = due_.TakeDue(now);
    if (!index) return more;
    const std::uint32_t slot = waiters_[*index].group;
    const GroupId id{slot, groups_[slot]->generation};
    LeaveGroup(*index)->Fail(why(id));
    if (Alive(id) && groups_[slot]->first == kNone) TakeWaiters(id);
  }
  return more || due_.next() <= now;
}

}  // namespace coppice::proxy
