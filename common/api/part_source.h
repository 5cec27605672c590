#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/account.h"
#include "common/base/consistency.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"

namespace coppice::api {

// What a reply's trailers say (coppice-served-by, -consistency, -staleness), and what proxies learn
// from it.
struct Served {
  NodeId by;
  ReadMode mode = ReadMode::kLinearizable;
  Micros staleness = -1;          // of the state that a read saw, at `at`; -1 = not a read
  Revision compact_revision = 0;  // of the view that a read was served from; 0 = not a read
  Time at = 0;                    // local clock; 0 = now
  std::uint64_t keys = 0;         // that the request scanned; 0 = none, or unknown
  Micros work = 0;                // on a worker thread, reading or applying

  // The state goes on aging until the answer has left.
  Micros StalenessAt(Time now) const {
    return staleness < 0 || at == 0 ? staleness : staleness + std::max<Micros>(now - at, 0);
  }
};

// The bytes of a large answer, made or arriving as they are taken, so that whoever takes them sets
// the pace. Destroying it says that nobody takes the rest. Thread: the request's loop's.
class PartSource {
 public:
  enum class Next : std::uint8_t {
    kMore,  // take again
    kWait,  // nothing now; what SetReady was given is called when there is
    kEnd,   // those were the last
    kLost,  // the rest never comes: status() says why
  };
  virtual ~PartSource() = default;
  // Appends what comes next to `out`: about 64 KiB where it is made here, one frame where it
  // arrives. Not after kEnd or kLost.
  virtual Next Take(std::string& out) = 0;
  // The start of what the next Take appends, if it has arrived from another node; otherwise empty.
  virtual std::string_view Peek() const { return {}; }
  // Before the first Take. `ready` is never called from within Take, and may destroy the source.
  // A source that works ahead may call it though no Take has said kWait.
  virtual void SetReady(std::function<void()> ready) = 0;
  // Before the first Take, by a consumer that takes at a client's pace. The source resizes `charge`
  // to what it reads ahead, and stays within that account. Without it, the source assumes that the
  // consumer keeps the whole answer anyway.
  virtual void ChargeTo(Charge&& /*charge*/) {}
  virtual Served served() const = 0;  // after kEnd
  virtual Status status() const = 0;  // after kLost
};

// Parts that are made here: `next` appends to its argument and returns false after the last.
class MadeParts final : public PartSource {
 public:
  MadeParts(std::function<bool(std::string&)> next, const Served& served)
      : next_(std::move(next)), served_(served) {}
  Next Take(std::string& out) override { return next_(out) ? Next::kMore : Next::kEnd; }
  void SetReady(std::function<void()> /*ready*/) override {}
  Served served() const override { return served_; }
  Status status() const override { return OkStatus(); }

 private:
  std::function<bool(std::string&)> next_;
  const Served served_;
};

}  // namespace coppice::api
