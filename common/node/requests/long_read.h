#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "common/base/budget.h"
#include "common/io/reservation.h"
#include "common/mvcc/effort.h"

namespace coppice::node {

// What a response that is built in full holds until it has been sent.
struct WholeMemory {
  std::unique_ptr<io::Reservation> reservation;  // of Budget::Pool::kWhole
  Held held;
};

// LongEffort stops a long read when its client cancels it or its response finds no memory.
// Thread: the reader's, but for Cancel.
class LongEffort final : public mvcc::Effort {
 public:
  // Without a budget, memory is not counted.
  explicit LongEffort(std::nullptr_t) : Effort(kStepsPerLook, true), reserved_(SIZE_MAX) {}
  LongEffort(io::Loop& loop, Budget* budget)
      : Effort(kStepsPerLook, true),
        bytes_max_(budget == nullptr ? SIZE_MAX : budget->limit()),
        memory_{std::make_unique<io::Reservation>(loop, budget, Budget::Pool::kWhole),
                budget == nullptr ? Held() : Held(*budget)} {}

  // Before the read, as io::Reservation::Acquire.
  bool Reserve(std::size_t bytes, std::function<void()> on_granted) {
    reserved_ = bytes;
    return memory_.reservation->Acquire(bytes, std::move(on_granted));
  }
  void Cancel() { canceled_.store(true, std::memory_order_relaxed); }  // any thread

  // After the read: counts all that it has in memory. False if there is no room.
  bool Settle() {
    no_room_ = no_room_ || never_fits() ||
               (bytes() > reserved_ && !memory_.reservation->TryResize(bytes()));
    if (!no_room_) memory_.held.Force(bytes());
    return !no_room_;
  }
  bool no_room() const { return no_room_; }
  bool never_fits() const { return bytes() > bytes_max_; }
  WholeMemory TakeMemory() {
    memory_.reservation->Shrink(bytes());
    return std::move(memory_);
  }

 private:
  static constexpr std::int64_t kStepsPerLook = 4000;

  std::int64_t More() override {
    return canceled_.load(std::memory_order_relaxed) || !Settle() ? 0 : kStepsPerLook;
  }

  std::atomic<bool> canceled_{false};
  const std::size_t bytes_max_ = SIZE_MAX;
  std::size_t reserved_ = io::Reservation::kExemptBytes;
  WholeMemory memory_;
  bool no_room_ = false;
};

}  // namespace coppice::node
