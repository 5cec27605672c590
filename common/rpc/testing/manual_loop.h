#pragma once

#include "common/base/clock.h"
#include "common/io/loop.h"

namespace coppice::rpc {

// ManualLoop is a loop without sockets, whose turns and time the test controls.
struct ManualLoop : Clock {
  void Advance(Micros time = 0) {
    now += time;
    loop.DriveWake();
    loop.DriveTurn([] {});
  }
  Time Now() const override { return now; }
  std::int64_t UnixMicros() const override { return now; }

  Time now = kSecond;
  io::Loop loop{"manual", *this};
};

}  // namespace coppice::rpc
