#include "common/node/reads/range_parts.h"

#include <utility>

#include "common/api/errors.h"

namespace coppice::node {
namespace {

// Of a step beside the loop: it is worth its way.
constexpr std::size_t kPartsTogether = 4;
constexpr std::int64_t kStepSteps = 2000;  // as mvcc::Effort counts

}  // namespace

class RangeParts::StepJob final : public SideJob {
 public:
  StepJob(std::shared_ptr<Step> step, std::size_t bytes) : step_(std::move(step)), bytes_(bytes) {}
  bool IsAwaited() const override { return step_->parts != nullptr; }
  void Work() override { step_->more = step_->cursor->Next(bytes_, step_->bytes); }
  void Done() override {
    if (step_->parts != nullptr) step_->parts->MadeStep();
  }

 private:
  const std::shared_ptr<Step> step_;
  const std::size_t bytes_;
};

RangeParts::RangeParts(io::Loop& loop, SideWork& side, Answer answer, const Tuning& tuning)
    : loop_(loop), side_(side), answer_(std::move(answer)), part_bytes_(tuning.read_part_bytes) {
  step_->parts = this;
  step_->cursor = std::move(answer_.cursor);
  timer_.At(loop_.now() + tuning.view_kept, [this] {
    let_go_ = true;
    LetGo();
  });
}

RangeParts::~RangeParts() {
  step_->parts = nullptr;
}

void RangeParts::LetGo() {
  if (!let_go_ || making_) return;
  step_->cursor->LetGo();
  answer_.beside = true;
}

// "Compacted" would tell a client that asked for the newest keys not to ask again.
Status RangeParts::status() const {
  const mvcc::Error error = step_->cursor->error();
  if (error != mvcc::Error::kCompacted) return api::ToStatus(error);
  return MakeStatus(StatusCode::kUnavailable,
                    "a compaction removed this response's revision while it was being sent: read "
                    "again, or paginate with a limit");
}

api::PartSource::Next RangeParts::After(bool more, std::string& out) {
  if (more) return Next::kMore;
  if (step_->cursor->error() != mvcc::Error::kNone) return Next::kLost;
  out.append(answer_.suffix);
  return Next::kEnd;
}

api::PartSource::Next RangeParts::Take(std::string& out) {
  out.append(std::exchange(answer_.prefix, {}));
  if (making_) return Next::kWait;
  if (std::exchange(made_, false)) {
    out.append(std::exchange(step_->bytes, {}));
    return After(step_->more, out);
  }
  if (!answer_.beside) {
    const std::size_t before = out.size();
    // The last record overshoots. Growing the buffer step by step would copy the part again.
    out.reserve(before + part_bytes_ + part_bytes_ / 4);
    const bool more = step_->cursor->Next(part_bytes_, out);
    // A short part has passed many keys: the next may pass more.
    answer_.beside = out.size() - before < part_bytes_;
    return After(more, out);
  }
  making_ = true;
  side_.Add(std::make_unique<StepJob>(step_, kPartsTogether * part_bytes_), answer_.client,
            kStepSteps);
  return Next::kWait;
}

void RangeParts::MadeStep() {
  making_ = false;
  made_ = true;
  LetGo();
  const auto ready = ready_;  // may destroy this
  if (ready) ready();
}

}  // namespace coppice::node
