#include "client/ctl/offline/overlay_engine.h"

#include <gtest/gtest.h>

#include <random>
#include <vector>

#include "common/mvcc/memory_engine.h"

namespace coppice::ctl {
namespace {

TEST(OverlayEngine, ReadsLikeAnEngineThatTookAllWrites) {
  using Engine = mvcc::KvEngine;
  std::mt19937 random(1);
  const auto key = [&] { return std::to_string(random() % 40); };
  const auto family = [&] { return static_cast<Engine::Family>(random() % 2); };
  mvcc::MemoryEngine base;
  mvcc::MemoryEngine model;
  const auto write = [&](Engine& engine) {
    const std::vector<Engine::Write> batch = {{family(), key(), key(), random() % 3 == 0}};
    ASSERT_TRUE(engine.Apply(batch).ok() && model.Apply(batch).ok());
  };
  for (int i = 0; i < 60; ++i) write(base);
  OverlayEngine overlay(base.TakeSnapshot());
  for (int step = 0; step < 300; ++step) {
    if (step % 3 == 0) write(overlay);
    const Engine::Family which = family();
    const std::string begin = key();
    std::string end = key();
    if (end < begin) end.clear();
    const auto read = [&, limit = 1 + random() % 20](const Engine& engine) {
      std::vector<std::pair<std::string, std::string>> rows;
      const auto add = [&](auto name, auto value) {
        rows.emplace_back(name, value);
        return rows.size() < limit;
      };
      EXPECT_TRUE(engine.Scan(which, begin, end, add).ok());
      if (std::string value; engine.Get(which, begin, value).ok()) rows.emplace_back("get", value);
      return rows;
    };
    ASSERT_EQ(read(overlay), read(model)) << "step " << step;
  }
}

}  // namespace
}  // namespace coppice::ctl
