#include "common/node/snapshot/source_link.h"

#include <algorithm>
#include <utility>

namespace coppice::node {
namespace {

constexpr Micros kSourcePatience = 10 * kSecond;  // without an answer, on top of the round trips
constexpr int kSourcePatienceRoundTrips = 8;

links::Link::Options SnapshotLinkTo(const api::Url& url) {
  links::Link::Options address;
  address.host = url.host;
  address.port = url.port;
  address.connection_class = io::ConnectionClass::kSnapshot;
  return address;
}

}  // namespace

// A request for one part, and its answer. Lives at least until the backend has answered it.
class SourceLink::Question final : public api::OwnAnswers {
 public:
  Question(io::Turns& turns, Time now) : asked_at(now), turns_(turns) {}

  void OnAnswer(const Status& status, std::string_view response) override {
    latency = turns_.loop().now() - asked_at;
    turns_.Now();
    StatePart part;
    if (!status.ok()) {
      answer = status;
    } else if (!DecodeStatePart(response, part)) {
      answer = MakeStatus(StatusCode::kDataLoss, "it sent a malformed part of its state");
    } else {
      answer = std::move(part);
    }
  }

  const Time asked_at;
  Micros latency = 0;
  std::optional<StatusOr<StatePart>> answer;

 private:
  io::Turns& turns_;
};

SourceLink::SourceLink(io::Turns& turns, io::Transport& transport, api::Url url, Rng rng)
    : turns_(turns),
      url_(std::move(url)),
      backend_(turns.loop(), transport, SnapshotLinkTo(url_), *this, rng) {
  backend_.Start();
}

SourceLink::~SourceLink() = default;

Micros SourceLink::Patience() const {
  return kSourcePatience + kSourcePatienceRoundTrips * round_trip();
}

void SourceLink::Ask(Time now, const StateQuestion& question) {
  asked_.push_back(std::make_unique<Question>(turns_, now));
  api::Request request;
  request.method = api::Method::kState;
  request.principal = api::kClusterPrincipal;
  request.consistency.mode = ReadMode::kSerializable;
  request.deadline = kNever;  // the fetcher decides when to give up
  api::MakeOwnRequest(*this, request, EncodeStateQuestion(question), *asked_.back());
}

std::optional<SourceLink::Answer> SourceLink::Take() {
  if (closing_ || asked_.empty() || !asked_.front()->answer) return std::nullopt;
  const std::unique_ptr<Question> question = std::move(asked_.front());
  asked_.pop_front();
  return Answer{*std::move(question->answer), question->asked_at, question->latency};
}

void SourceLink::Reconnect() {
  if (!backend_.up()) return asked_.clear();
  closing_ = true;
  backend_.connection()->Close(MakeStatus(StatusCode::kUnavailable, "a part was aborted"));
}

bool SourceLink::Offers(Index at_least) const {
  if (asked_.empty()) return false;
  const std::optional<StatusOr<StatePart>>& first = asked_.front()->answer;
  return !first || (first->ok() && (*first)->applied >= at_least);
}

void SourceLink::Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  backend_.Send(request, std::move(replier), links::Backend::Keep::kNo);
}

void SourceLink::OnUp(links::Backend& /*backend*/) {
  turns_.Now();
}

void SourceLink::OnDown(links::Backend& backend, const Status& reason,
                        std::vector<links::Unanswered> left) {
  const Status lost = MakeStatus(StatusCode::kUnavailable, MessageOf(reason));
  for (links::Unanswered& each : left) each.replier->Fail(lost);
  // All have their answers now. The next connection asks again from the first that failed.
  const auto failed = [](const auto& each) { return !each->answer || !each->answer->ok(); };
  asked_.erase(std::find_if(asked_.begin(), asked_.end(), failed), asked_.end());
  if (std::exchange(closing_, false)) asked_.clear();
  ++losses_;
  if (!answered_ || backend.refused()) failure_ = lost;
  turns_.Now();
}

void SourceLink::OnAnswered(links::Backend& /*backend*/, Micros /*latency*/) {
  if (!std::exchange(answered_, true)) turns_.Now();
}

}  // namespace coppice::node
