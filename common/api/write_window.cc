#include "common/api/write_window.h"

#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/wire/parse.h"

namespace coppice::api {

// Slot occupies a part of the window until the node drops the write's replier, or holds the write
// for a read lease.
class WriteWindow::Slot final : public ForwardingReplier {
 public:
  Slot(WriteWindow& window, const Request& request, std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)), window_(window.self_), request_(request) {}
  ~Slot() override {
    const auto window = window_.lock();
    Leave();
    if (retry_ && window != nullptr) (*window)->Requeue({request_, std::move(replier_)});
  }
  Slot(const Slot&) = delete;
  Slot& operator=(const Slot&) = delete;

  void OnHeld() override {
    Leave();
    replier_->OnHeld();
  }
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    if (const auto window = window_.lock()) (*window)->OnAccepted(request_.bytes.size());
    replier_->Ok(pieces, served);
  }
  void FailNotProposed(const Status& status) override {
    const auto window = window_.lock();
    retry_ = window != nullptr && status == ToStatus(EtcdError::kRequestTooManyRequests) &&
             (*window)->OnRefused();
    if (!retry_) replier_->FailNotProposed(status);
  }

 private:
  void Leave() {
    if (const auto window = std::exchange(window_, {}).lock())
      (*window)->Release(request_.bytes.size());
  }

  std::weak_ptr<WriteWindow*> window_;  // empty once it has left
  const Request request_;
  bool retry_ = false;
};

void WriteWindow::ServeLarge(const Request& request, std::unique_ptr<Replier> replier) {
  // The node refuses such a write at once; it must not queue behind those that wait for a leader.
  const bool refused = request.consistency.require_leader && !has_leader_();
  if (refused || !FindMethod(request.method)->writes || OnlyReads(request.method, request.bytes)) {
    return node_.Serve(request, std::move(replier));
  }
  // Refusals that ended long ago, without a success, say nothing about this write.
  if (loop_.now() - paused_until_ > 2 * kRetryFor) refused_since_ = kNever;
  if (queue_.empty() && IsOpen()) return Send(request, std::move(replier));
  queue_.push_back({request, std::move(replier)});
  turns_.Now();
}

void WriteWindow::Send(const Request& request, std::unique_ptr<Replier> replier) {
  in_flight_bytes_ += request.bytes.size();
  node_.Serve(request, std::make_unique<Slot>(*this, request, std::move(replier)));
}

void WriteWindow::Release(std::size_t bytes) {
  in_flight_bytes_ -= bytes;
  if (!queue_.empty()) turns_.Now();
}

void WriteWindow::OnAccepted(std::size_t bytes) {
  limit_bytes_ = std::min(limit_bytes_ + bytes / 8, kWindowBytes);
  paused_until_ = 0;
  refused_since_ = kNever;
}

bool WriteWindow::OnRefused() {
  refused_since_ = std::min(refused_since_, loop_.now());
  return loop_.now() - refused_since_ < kRetryFor;
}

void WriteWindow::Requeue(Queued write) {
  limit_bytes_ = std::clamp(in_flight_bytes_, kSmallBytes, limit_bytes_);
  paused_until_ = loop_.now() + kRetryPause;
  queue_.push_front(std::move(write));
  turns_.Now();
}

void WriteWindow::OnTurn(Time now) {
  while (!queue_.empty() && IsOpen()) {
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
  turns_.At(now < paused_until_ ? paused_until_ : sweep_at_);
}

}  // namespace coppice::api
