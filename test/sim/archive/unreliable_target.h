#pragma once

#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "common/archive/target.h"
#include "common/base/rng.h"
#include "test/sim/clock.h"

namespace coppice::sim {

// UnreliableTarget is one learner's way to a target. Thread: the world's.
class UnreliableTarget final : public archive::Target {
 public:
  // The numbers are chances for each call.
  struct Faults {
    double refuse = 0;
    double lose_reply = 0;
    double postpone = 0;  // a Put fails, but takes effect during a later one
    double drop = 0;      // a Put succeeds, but stores nothing
    bool lists_fail = false;
    Micros delay_max = 0;
  };

  // `clock` is the learner's. Both references outlive it.
  UnreliableTarget(archive::Target& target, MachineClock& clock, Rng rng)
      : target_(target), clock_(clock), rng_(rng) {}

  Status Put(const archive::Name& name, std::string_view bytes) override {
    COPPICE_RETURN_IF_ERROR(Begin());
    if (!postponed_.empty() && rng_.Chance(0.3)) {
      for (const auto& [late, object] : std::exchange(postponed_, {})) {
        COPPICE_RETURN_IF_ERROR(target_.Put(late, object));
      }
    }
    if (rng_.Chance(faults.postpone)) {
      postponed_.emplace_back(name, bytes);
      return Planted();
    }
    if (!rng_.Chance(faults.drop)) COPPICE_RETURN_IF_ERROR(target_.Put(name, bytes));
    return End();
  }
  StatusOr<std::string> Get(const archive::Name& name) override {
    COPPICE_RETURN_IF_ERROR(Begin());
    return target_.Get(name);
  }
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override {
    COPPICE_RETURN_IF_ERROR(faults.lists_fail ? Planted() : Begin());
    return target_.List(folder, after, visit);
  }
  Status Delete(const archive::Name& name) override {
    COPPICE_RETURN_IF_ERROR(Begin());
    before_delete(name);
    COPPICE_RETURN_IF_ERROR(target_.Delete(name));
    return End();
  }

  Faults faults;
  std::function<void(const archive::Name&)> before_delete;

 private:
  static Status Planted() { return MakeStatus(StatusCode::kUnavailable, "a planted fault"); }
  Status Begin() {
    clock_.Spend(rng_.Between(0, faults.delay_max));
    return rng_.Chance(faults.refuse) ? Planted() : OkStatus();
  }
  Status End() { return rng_.Chance(faults.lose_reply) ? Planted() : OkStatus(); }

  archive::Target& target_;
  MachineClock& clock_;
  Rng rng_;
  std::vector<std::pair<archive::Name, std::string>> postponed_;
};

}  // namespace coppice::sim
