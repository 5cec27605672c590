#include "common/api/write_window.h"

#include <utility>

#include "common/api/methods.h"
#include "common/api/wire/parse.h"

namespace coppice::api {

// Slot occupies a part of the window until the node drops the write's replier, or holds the write
// for a read lease.
class WriteWindow::Slot final : public ForwardingReplier {
 public:
  Slot(WriteWindow& window, std::size_t bytes, std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)), window_(window.self_), bytes_(bytes) {}
  ~Slot() override { Leave(); }
  Slot(const Slot&) = delete;
  Slot& operator=(const Slot&) = delete;

  void OnHeld() override {
    Leave();
    replier_->OnHeld();
  }

 private:
  void Leave() {
    if (const auto window = std::exchange(window_, {}).lock()) (*window)->Release(bytes_);
  }

  std::weak_ptr<WriteWindow*> window_;  // empty once it has left
  const std::size_t bytes_;
};

void WriteWindow::ServeLarge(const Request& request, std::unique_ptr<Replier> replier) {
  // The node refuses such a write at once; it must not queue behind those that wait for a leader.
  const bool refused = request.consistency.require_leader && !has_leader_();
  if (refused || !FindMethod(request.method)->writes || OnlyReads(request.method, request.bytes)) {
    return node_.Serve(request, std::move(replier));
  }
  if (queue_.empty() && in_flight_bytes_ < kWindowBytes) return Send(request, std::move(replier));
  queue_.push_back({request, std::move(replier)});
  turns_.Now();
}

void WriteWindow::Send(const Request& request, std::unique_ptr<Replier> replier) {
  in_flight_bytes_ += request.bytes.size();
  node_.Serve(request, std::make_unique<Slot>(*this, request.bytes.size(), std::move(replier)));
}

void WriteWindow::Release(std::size_t bytes) {
  in_flight_bytes_ -= bytes;
  if (!queue_.empty()) turns_.Now();
}

void WriteWindow::OnTurn(Time now) {
  while (!queue_.empty() && in_flight_bytes_ < kWindowBytes) {
    Queued next = std::move(queue_.front());
    queue_.pop_front();
    if (next.replier->IsAwaited()) Send(next.request, std::move(next.replier));
  }
  if (queue_.empty()) return;
  // Canceled and expired writes must free their clients' budgets even if the window stays full.
  if (now >= sweep_at_) {
    std::erase_if(queue_, [](const Queued& queued) { return !queued.replier->IsAwaited(); });
    sweep_at_ = now + kSweepInterval;
  }
  turns_.At(sweep_at_);
}

}  // namespace coppice::api
