#include "common/rpc/reply_queue.h"

#include <gtest/gtest.h>

#include "common/base/rng.h"

namespace coppice::rpc {
namespace {

TEST(ReplyQueue, BehavesLikeOneString) {
  Rng rng(1);
  BufferPool pool;
  ReplyQueue queue;
  std::string model;
  for (int step = 0; step < 5000; ++step) {
    const std::size_t size = rng.Below(rng.Chance(0.5) ? 100 : 50'000);
    const std::uint64_t action = rng.Below(20);
    if (action < 10) {
      std::string bytes = std::to_string(rng.Next());
      while (bytes.size() < size) bytes += bytes;
      bytes.resize(size);
      model += bytes;
      action < 3 ? queue.Append(bytes, pool) : queue.Append(SharedBytes(bytes, nullptr), pool);
    } else if (action < 19) {
      const std::size_t count = std::min(size, model.size());
      std::string out = "header";
      Insertions insertions;
      queue.MoveTo(out, count, pool, action % 2 == 0 ? &insertions : nullptr);
      const std::string expected = "header" + model.substr(0, count);
      model.erase(0, count);
      if (action == 18) {  // the call ends before its frames are sent
        queue.Clear(pool);
        model.clear();
      }
      ASSERT_EQ(out.size() + insertions.bytes(), expected.size());
      std::string sent;
      for (const std::string_view piece : insertions.Merge(out)) sent += piece;
      ASSERT_TRUE(sent == expected) << "step " << step;
    } else {
      queue.Truncate(size, pool);
      model.resize(std::min(size, model.size()));
    }
    ASSERT_EQ(queue.size(), model.size()) << "step " << step;
  }
}

}  // namespace
}  // namespace coppice::rpc
