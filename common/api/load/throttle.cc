#include "common/api/load/throttle.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "common/api/authenticator.h"
#include "common/api/load/subject.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"

namespace coppice::api {
namespace {

constexpr int kReleasedPerTurn = 64;  // of each queue, so that other clients get their turns

// `etcdctl endpoint health` reads this key.
bool ReadsHealthKey(const Request& request) {
  const Subject subject = SubjectOf(request.method, request.bytes);
  return subject.key == "health" && subject.range_end.empty();
}

// Client libraries unlock with these. A refusal would block the next holder, who is not limited.
bool MayReleaseALock(const Request& request) {
  return request.method == Method::kLeaseRevoke ||
         (request.method == Method::kDeleteRange &&
          request.bytes.size() <= WriteWindow::kSmallBytes &&
          SubjectOf(request.method, request.bytes).range_end.empty());
}

bool IsSubjectToLimits(const Request& request) {
  switch (request.method) {
    case Method::kRange:
      return !ReadsHealthKey(request);
    case Method::kPut:
    case Method::kDeleteRange:
    case Method::kTxn:
    case Method::kLeaseGrant:
    case Method::kLeaseRevoke:
    case Method::kLeaseTimeToLive:
    case Method::kLeaseLeases:
      return true;
    default:
      return false;
  }
}

}  // namespace

// Settling corrects the byte limits once the size of the response is known.
class Throttle::Settling final : public ForwardingReplier {
 public:
  Settling(Throttle& throttle, load::Buckets buckets, double estimate,
           std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)),
        throttle_(throttle.self_),
        buckets_(std::move(buckets)),
        estimate_(estimate) {}
  ~Settling() override { Settle(std::nullopt); }
  Settling(const Settling&) = delete;
  Settling& operator=(const Settling&) = delete;

  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    std::uint64_t bytes = 0;
    for (const std::string_view piece : pieces) bytes += piece.size();
    if (Postpone(bytes)) return;  // a response that is dropped costs nothing
    Settle(bytes);
    replier_->Ok(pieces, served);
  }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    if (total <= kAnswerBytesMax && Postpone(total)) return;
    Settle(total);
    replier_->Parts(total, std::move(source));
  }

 private:
  void Settle(std::optional<std::uint64_t> bytes) {
    const auto alive = std::exchange(throttle_, {}).lock();
    if (alive == nullptr) return;
    Throttle& throttle = **alive;
    throttle.limits_.shared()->Settle(buckets_, throttle.turns_.loop().now(), estimate_, bytes);
  }

  std::weak_ptr<Throttle*> throttle_;  // empty once settled
  const load::Buckets buckets_;
  const double estimate_;
};

// A JWT names its user only once its signature has been checked.
void Throttle::Identify(Request request, std::unique_ptr<Replier> replier) {
  if (!IsSubjectToLimits(request)) return window_.Serve(request, std::move(replier));
  Authenticator* const users = authenticator();
  if (users == nullptr || users->Screen(request.principal)) {
    return Admit(request, std::move(replier));
  }
  const auto awaited = [waiting = replier.get()] { return waiting->IsAwaited(); };
  users->ScreenLater(request.principal.token, request.origin, awaited,
                     [weak = std::weak_ptr(self_), request,
                      to = std::move(replier)](const StatusOr<Principal>& screened) mutable {
                       if (!screened.ok()) return to->FailNotProposed(screened.status());
                       request.principal = *screened;
                       if (const auto self = weak.lock()) (*self)->Admit(request, std::move(to));
                     });
}

void Throttle::Admit(const Request& request, std::unique_ptr<Replier> replier) {
  Authenticator* const users = authenticator();
  const load::Buckets buckets = limits_.Match(
      users == nullptr ? auth::Access() : users->AccessOf(users->rules(), request.principal),
      {request.origin.high, request.origin.low});
  if (buckets.empty()) return window_.Serve(request, std::move(replier));

  const Time now = turns_.loop().now();
  // The other half of the client's time is left for the work and the answer.
  const Micros patience = std::max<Micros>(request.deadline - now, 0) / 2;
  const load::Verdict verdict = limits_.shared()->Reserve(
      buckets, now, request.bytes.size(),
      delayed_.size() < kWaitingMax ? std::min(patience, load::kLimitWaitMax) : 0);
  if (verdict.refused_by != nullptr) {
    const Status refusal = load::RefusalBy(*verdict.refused_by);
    if (refused_.size() < kWaitingMax) {
      return Enqueue(
          refused_, std::min(patience, load::kRefusalDelay),
          {request, std::move(replier), MayReleaseALock(request) ? OkStatus() : refusal});
    }
    replier->OnLimited(0);
    return replier->FailNotProposed(refusal);
  }
  if (std::any_of(buckets.begin(), buckets.end(),
                  [](const auto& bucket) { return bucket->limit.bytes != 0; })) {
    replier = std::make_unique<Settling>(*this, buckets, verdict.estimate, std::move(replier));
  }
  if (verdict.wait == 0) return window_.Serve(request, std::move(replier));
  Enqueue(delayed_, verdict.wait, {request, std::move(replier), OkStatus()});
}

void Throttle::Enqueue(Queue& queue, Micros wait, Waiting waiting) {
  waiting.replier->OnLimited(wait);
  const Time due = turns_.loop().now() + wait;
  queue.emplace_hint(queue.end(), due, std::move(waiting));
  turns_.At(due);
}

void Throttle::OnTurn(Time now) {
  for (Queue* const queue : {&delayed_, &refused_}) {
    for (int i = 0; i < kReleasedPerTurn && !queue->empty() && queue->begin()->first <= now; ++i) {
      Waiting next = std::move(queue->extract(queue->begin()).mapped());
      if (!next.refusal.ok()) {
        next.replier->FailNotProposed(next.refusal);
      } else if (next.replier->IsAwaited()) {
        window_.Serve(next.request, std::move(next.replier));
      }
    }
    if (!queue->empty()) turns_.At(queue->begin()->first);
  }
}

}  // namespace coppice::api
