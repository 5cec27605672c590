#include "common/api/traced_request.h"

#include <utility>

#include "common/api/metadata.h"
#include "common/api/methods.h"
#include "common/trace/active_span.h"

namespace coppice::api {
namespace {

class TracedReplier final : public ForwardingReplier {
 public:
  TracedReplier(const Request& request, std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)), span_(request.span), deadline_(request.deadline) {}
  ~TracedReplier() override { End(StatusCode::kUnavailable); }
  TracedReplier(const TracedReplier&) = delete;
  TracedReplier& operator=(const TracedReplier&) = delete;

  bool Postpone(std::uint64_t bytes) override {
    if (!replier_->Postpone(bytes)) return false;
    span_->End(StatusCode::kAborted);  // the read starts again when its client has capacity
    return true;
  }
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    End(StatusCode::kOk);
    replier_->Ok(pieces, served);
  }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    End(StatusCode::kOk);
    replier_->Parts(total, std::move(source));
  }
  void Fail(const Status& status) override {
    End(status.code());
    replier_->Fail(status);
  }
  void FailNotProposed(const Status& status) override {
    End(status.code());
    replier_->FailNotProposed(status);
  }

 private:
  // A client that has left does not get `code`, so the span says why it left.
  void End(StatusCode code) {
    if (!replier_->IsAwaited()) {
      code = span_->Now() >= deadline_ ? StatusCode::kDeadlineExceeded : StatusCode::kCancelled;
    }
    span_->End(code);
  }

  const trace::SpanRef span_;
  const Time deadline_;
};

}  // namespace

std::unique_ptr<Replier> TraceRequest(trace::Tracer& tracer, const trace::Context& parent,
                                      Request& request, std::unique_ptr<Replier> replier) {
  const MethodInfo* const info = FindMethod(request.method);
  if (info == nullptr || !info->path.starts_with('/')) return replier;
  request.span = trace::ActiveSpan::Start(tracer, parent, info->path.substr(1));
  if (!request.span) return replier;
  if (request.method == Method::kRange) {
    request.span->SetConsistency(NameOf(request.consistency.mode));
  }
  return std::make_unique<TracedReplier>(request, std::move(replier));
}

}  // namespace coppice::api
