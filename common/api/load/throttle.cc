#include "common/api/load/throttle.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "common/api/authenticator.h"
#include "common/api/load/subject.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/ownership.h"
#include "common/api/wire/parse.h"
#include "common/base/log.h"

namespace coppice::api {
namespace {

constexpr int kReleasedPerTurn = 64;  // of each queue, so that other clients get their turns

// `etcdctl endpoint health` reads this key.
bool ReadsHealthKey(const Request& request) {
  const Subject subject = SubjectOf(request.method, request.bytes);
  return subject.key == "health" && subject.range_end.empty();
}

// A refusal of these would leave a key in a lock's queue, and block successors who are not limited.
// Libraries unlock by a revocation or a delete, which may be guarded. Go's Campaign abandons its
// key if its read of the queue fails.
bool MayHoldUpALock(const Request& request) {
  if (request.bytes.size() > WriteWindow::kSmallBytes) return false;
  if (request.method == Method::kLeaseRevoke) return true;
  if (request.method == Method::kRange) return RangeDecidesOwnership(request.bytes);
  const Subject subject = SubjectOf(request.method, request.bytes);
  return subject.range_end.empty() &&
         (request.method == Method::kDeleteRange ||
          (subject.deletes == 1 && subject.operations <= 2 && !subject.may_put));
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

Status RefusalOf(const load::Verdict& verdict, std::uint32_t requests) {
  Status refusal = load::RefusalBy(*verdict.refused_by);
  if (!verdict.too_many) return refusal;
  return MakeStatus(
      refusal.code(),
      fmt::format("{}: the transaction has {} ranges, more than the limit allows in a minute",
                  MessageOf(refusal), requests));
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
    load::Settle(buckets_, (*alive)->turns_.loop().now(), estimate_, bytes);
  }

  std::weak_ptr<Throttle*> throttle_;  // empty once settled
  const load::Buckets buckets_;
  const double estimate_;
};

Throttle::Throttle(Node& node, io::Loop& loop, std::shared_ptr<load::RateLimits> limits,
                   std::function<bool()> has_leader)
    : node_(node),
      turns_(loop, *this),
      limits_(std::move(limits)),
      has_leader_(std::move(has_leader)),
      window_(node, loop, has_leader_) {
  if (limits_.shared() == nullptr || !limits_.shared()->ClaimChecks()) return;
  check_at_ = loop.now() + kSecond;
  turns_.At(check_at_);
}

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
      request.principal.name, {request.origin.high, request.origin.low});
  if (buckets.empty()) return window_.Serve(request, std::move(replier));

  const Time now = turns_.loop().now();
  // The other half of the client's time is left for the work and the answer.
  const Micros patience = std::max<Micros>(request.deadline - now, 0) / 2;
  const bool may_wait = delayed_.size() < kWaitingMax && replier->MayDelay(/*refused=*/false);
  const std::uint32_t requests = RequestsIn(request.method, request.bytes);
  load::Verdict verdict =
      load::Reserve(buckets, now, request.bytes.size(),
                    may_wait ? std::min(patience, load::kLimitWaitMax) : 0, requests);
  const bool over = verdict.refused_by != nullptr;
  if (over && MayHoldUpALock(request)) {
    const Micros wait = load::SpendUrgently(buckets, now, request.bytes.size());
    verdict.wait = refused_.size() < kWaitingMax ? std::min(wait, patience) : 0;
  } else if (over) {
    limits_.shared()->CountRefused();
    const Status refusal = RefusalOf(verdict, requests);
    if (refused_.size() < kWaitingMax && replier->MayDelay(/*refused=*/true)) {
      return Enqueue(refused_, std::min(patience, load::kRefusalDelay),
                     {request, std::move(replier), refusal});
    }
    replier->OnLimited(0);
    return replier->FailNotProposed(refusal);
  }
  if (std::any_of(buckets.begin(), buckets.end(),
                  [](const auto& bucket) { return bucket->limit.bytes != 0; })) {
    replier = std::make_unique<Settling>(*this, buckets, verdict.estimate, std::move(replier));
  }
  if (verdict.wait == 0) return window_.Serve(request, std::move(replier));
  limits_.shared()->CountDelayed();
  Enqueue(over ? refused_ : delayed_, verdict.wait, {request, std::move(replier), OkStatus()});
}

void Throttle::Enqueue(Queue& queue, Micros wait, Waiting waiting) {
  waiting.replier->OnLimited(wait);
  const Time due = turns_.loop().now() + wait;
  queue.emplace_hint(queue.end(), due, std::move(waiting));
  turns_.At(due);
}

// A node that has not found the leader may not know the users yet.
void Throttle::CheckUsers(Time now) {
  check_at_ = now + kSecond;
  if (!limits_.Refresh() || authenticator() == nullptr || !has_leader_()) return;
  for (const std::string& warning : limits_.CheckUsers(authenticator()->rules())) {
    COPPICE_LOG(kWarn, "{}", warning);
  }
}

void Throttle::OnTurn(Time now) {
  if (now >= check_at_) CheckUsers(now);
  turns_.At(check_at_);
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
