#include "common/api/gathered_parts.h"

#include <deque>
#include <functional>
#include <string>
#include <utility>

namespace coppice::api {
namespace {

constexpr std::size_t kGatheredPerTurnBytes = 1U << 20;

class GatheredParts final : public PartSource {
 public:
  GatheredParts(io::Loop& loop, Budget& budget)
      : loop_(loop), permit_(budget.pool(Budget::Pool::kWhole)), held_(budget) {}
  ~GatheredParts() override {
    if (timer_ != 0) loop_.Cancel(timer_);
  }

  bool Adopt(std::uint64_t total, std::unique_ptr<PartSource>& source) {
    if (!permit_.TryResize(total)) return false;
    held_.Force(total);
    source_ = std::move(source);
    return true;
  }

  Next Take(std::string& out) override {
    if (!complete_) {
      if (const Next next = Gather(); next != Next::kEnd) return next;
      complete_ = true;
    }
    if (parts_.empty()) return Next::kEnd;
    held_.Force(held_.bytes() - parts_.front().size());
    permit_.TryResize(held_.bytes());
    out += parts_.front();
    parts_.pop_front();
    return parts_.empty() ? Next::kEnd : Next::kMore;
  }
  void SetReady(std::function<void()> ready) override {
    ready_ = ready;
    source_->SetReady(std::move(ready));
  }
  Served served() const override { return source_->served(); }
  Status status() const override { return source_->status(); }

 private:
  Next Gather() {
    if (timer_ != 0) return Next::kWait;
    for (std::size_t bytes = 0; bytes < kGatheredPerTurnBytes;) {
      std::string part;
      const Next next = source_->Take(part);
      bytes += part.size();
      part.shrink_to_fit();
      if (!part.empty()) parts_.push_back(std::move(part));
      if (next != Next::kMore) return next;
    }
    timer_ = loop_.RunAt(loop_.now(), [this, ready = ready_] {
      timer_ = 0;
      ready();
    });
    return Next::kWait;
  }

  io::Loop& loop_;
  ByteSemaphore::Permit permit_;
  Held held_;
  std::unique_ptr<PartSource> source_;
  std::function<void()> ready_;
  std::deque<std::string> parts_;
  bool complete_ = false;
  io::Loop::TimerId timer_ = 0;
};

}  // namespace

bool GatherParts(io::Loop& loop, Budget* budget, std::uint64_t total,
                 std::unique_ptr<PartSource>& source) {
  if (budget == nullptr || total > budget->pool(Budget::Pool::kWhole).limit()) return false;
  auto gathered = std::make_unique<GatheredParts>(loop, *budget);
  if (!gathered->Adopt(total, source)) return false;
  source = std::move(gathered);
  return true;
}

}  // namespace coppice::api
