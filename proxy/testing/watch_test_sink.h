#pragma once

#include <gtest/gtest.h>

#include <algorithm>

#include "common/replica/testing/test_sink.h"

namespace coppice::proxy {

// For tests: a sink that also keeps its floor, and checks at which revision its watcher opens.
struct TestSink final : replica::TestSink {
  void OnOpened(mvcc::Watcher&, Revision at) override {
    opened_at = at;
    if (spec.start == 0) {
      EXPECT_GE(at, floor);
    }
    EXPECT_GE(at, spec.min_revision);
    start = spec.start == 0 ? at + 1 : spec.start;
    floor = std::max(floor, at);
  }
  void OnEvents(mvcc::Watcher& to, const mvcc::EncodedEventsPtr& encoded) override {
    replica::TestSink::OnEvents(to, encoded);
    floor = std::max(floor, last_revision);
  }

  mvcc::WatchSpec spec;
  Revision start = 0;
};

}  // namespace coppice::proxy
