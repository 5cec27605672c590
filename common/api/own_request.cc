#include "common/api/own_request.h"

#include <algorithm>
#include <span>
#include <utility>

#include "common/api/errors.h"

namespace coppice::api {
namespace {

constexpr std::uint64_t kOwnReplyReserveMax = 2U << 20;  // before the bytes have arrived

// Holds the request's bytes and principal for as long as the node holds the replier. `caller_` is
// null once the request is answered or postponed, because `answers_` may be gone then.
class OwnReplier final : public Replier {
 public:
  // Points the views of `request` to copies.
  OwnReplier(Request& request, std::string bytes, OwnAnswers& answers)
      : bytes_(std::move(bytes)), answers_(answers) {
    caller_ = &answers;
    request.bytes = bytes_;
    bytes_.append(request.principal.token).append(request.principal.name);
    request.PointTo(bytes_.data());
  }
  ~OwnReplier() override {
    if (caller_ != nullptr) answers_.OnAnswer(ToStatus(EtcdError::kStopped), {});
  }
  OwnReplier(const OwnReplier&) = delete;
  OwnReplier& operator=(const OwnReplier&) = delete;

  bool IsAwaited() const override { return caller_ != nullptr && caller_->IsAwaited(); }
  bool Postpone(std::uint64_t bytes) override {
    if (!answers_.Postpone(bytes)) return false;
    caller_ = nullptr;
    return true;
  }
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    answers_.OnServed(served);
    std::string response;
    for (const std::string_view piece : pieces) response += piece;
    if (!Postpone(response.size())) Answer(OkStatus(), response);
  }
  void Fail(const Status& status) override { Answer(status, {}); }
  void FailNotProposed(const Status& status) override { Answer(status, {}); }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    if (Postpone(total)) return;
    // Whoever answers may destroy the replier on return: what is to come holds itself.
    const auto rest = std::make_shared<Rest>(Rest{std::move(source), {}, &answers_});
    rest->bytes.reserve(std::min<std::uint64_t>(total, kOwnReplyReserveMax));
    caller_ = nullptr;
    rest->source->SetReady([rest] { Gather(rest); });
    Gather(rest);
  }

 private:
  struct Rest {
    std::unique_ptr<PartSource> source;
    std::string bytes;
    OwnAnswers* answers;
  };

  static void Gather(const std::shared_ptr<Rest>& rest) {
    using Next = PartSource::Next;
    auto next = Next::kMore;
    while (next == Next::kMore) next = rest->source->Take(rest->bytes);
    if (next == Next::kWait) return;
    const Status status = next == Next::kLost ? rest->source->status() : OkStatus();
    if (status.ok()) rest->answers->OnServed(rest->source->served());
    // Its end frees `rest`, which its callback holds.
    const std::unique_ptr<PartSource> over = std::move(rest->source);
    rest->answers->OnAnswer(status, rest->bytes);
  }

  void Answer(const Status& status, std::string_view response) {
    caller_ = nullptr;
    answers_.OnAnswer(status, response);
  }

  std::string bytes_;
  OwnAnswers& answers_;
};

}  // namespace

void MakeOwnRequest(Node& node, Request request, std::string bytes, OwnAnswers& answers) {
  auto replier = std::make_unique<OwnReplier>(request, std::move(bytes), answers);
  node.Serve(request, std::move(replier));
}

}  // namespace coppice::api
