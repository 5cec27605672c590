#pragma once

#include <functional>
#include <memory>
#include <string>

#include "common/api/part_source.h"
#include "common/io/activity.h"
#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/mvcc/store.h"
#include "common/node/requests/long_read.h"
#include "common/node/requests/side_work.h"
#include "common/node/requests/tuning.h"

namespace coppice::node {

// RangeParts makes a large answer piece by piece, as fast as its client takes it: on the loop, as
// the view has everything in memory. If the client takes longer than Tuning::view_kept, the view is
// given back. The rest is then made beside the loop, as what was replaced meanwhile is read from
// the disk. Thread: the loop's.
class RangeParts final : public api::PartSource {
 public:
  struct Answer {
    std::unique_ptr<mvcc::RangeCursor> cursor;
    std::string prefix{};  // before the kvs
    std::string suffix{};
    api::Served served{};
    WholeMemory memory{};  // what the cursor has in memory
    io::Origin client{};   // for turns at `side`
    bool beside = false;   // from the start: many keys may not belong to the answer
  };

  RangeParts(io::Loop& loop, SideWork& side, Answer answer, const Tuning& tuning);
  ~RangeParts() override;

  Next Take(std::string& out) override;
  void SetReady(std::function<void()> ready) override { ready_ = std::move(ready); }
  api::Served served() const override { return answer_.served; }
  Status status() const override;

 private:
  // Shared with the step that is being made.
  struct Step {
    RangeParts* parts = nullptr;  // null once nobody takes the answer
    std::unique_ptr<mvcc::RangeCursor> cursor;
    std::string bytes;
    bool more = true;
  };
  class StepJob;

  Next After(bool more, std::string& out);
  void MadeStep();
  void LetGo();

  io::Loop& loop_;
  SideWork& side_;
  Answer answer_;  // without its cursor
  const std::size_t part_bytes_;
  const std::shared_ptr<Step> step_ = std::make_shared<Step>();
  std::function<void()> ready_;
  bool making_ = false;  // a step, beside the loop
  bool made_ = false;    // ...and it was not taken
  bool let_go_ = false;  // as soon as no step is being made
  io::Timer timer_{loop_};
};

}  // namespace coppice::node
