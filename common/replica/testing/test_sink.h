#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/mvcc/testing/watch_model.h"

namespace coppice::replica {

// Collects what one watcher gets; becomes unwritable after `room` revisions.
struct TestSink : mvcc::WatchSink {
  void OnReady(mvcc::Watcher&) override { ready = true; }
  void OnOpened(mvcc::Watcher&, Revision at) override { opened_at = at; }
  void OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& encoded) override {
    EXPECT_TRUE(writable);
    EXPECT_NE(opened_at, 0);
    EXPECT_EQ(&watcher, this->watcher);
    EXPECT_GT(encoded->revision, last_revision) << "ascending, a revision never split";
    last_revision = encoded->revision;
    shared = encoded;
    for (mvcc::ModelEvent& event : mvcc::DecodeEvents(*encoded)) events.push_back(std::move(event));
    if (--room == 0) writable = false;
  }
  void OnCanceled(mvcc::Watcher&, Revision compact, std::string_view why) override {
    canceled = true;
    compact_revision = compact;
    reason = why;
    watcher = nullptr;
  }
  void OnUndeliverable(mvcc::Watcher& ended, Revision last, std::string_view why) override {
    undeliverable = last;
    OnCanceled(ended, 0, why);
  }
  std::vector<std::string> Values() const {
    std::vector<std::string> out;
    for (const mvcc::ModelEvent& event : events) out.push_back(event.value);
    return out;
  }

  mvcc::Watcher* watcher = nullptr;
  std::vector<mvcc::ModelEvent> events;
  mvcc::EncodedEventsPtr shared;
  Revision opened_at = 0;
  Revision last_revision = 0;
  Revision compact_revision = -1;
  Revision undeliverable = 0;
  std::string reason;
  std::uint64_t room = UINT64_MAX;
  bool ready = false;
  bool canceled = false;
};

}  // namespace coppice::replica
