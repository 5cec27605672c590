#include "voter/bootstrap/joining.h"

#include <utility>

#include "common/base/coding.h"
#include "common/base/log.h"

namespace coppice::voter {
namespace {

constexpr Micros kPause = 200 * kMillisecond;  // between two that are asked
constexpr Micros kJoinPatience = 5 * kSecond;  // with one

bool DecodeAnswer(std::string_view response, process::Joined& out) {
  WireReader in(response);
  std::uint64_t self = 0;
  std::string_view members;
  const bool whole = in.Fixed(out.cluster_id) && in.Fixed(self) && in.Raw(in.left(), members);
  out.self = NodeId(self);
  return whole && replica::DecodeMembership(members, out.members) &&
         out.members.Find(out.self) != nullptr;
}

}  // namespace

Joining::Joining(io::Loop& loop, io::Transport& transport, std::vector<api::Url> others,
                 replica::MemberStart start, Rng rng)
    : loop_(loop),
      transport_(transport),
      others_(std::move(others)),
      start_(std::move(start)),
      rng_(rng) {}

Joining::~Joining() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

void Joining::Start(Done done) {
  done_ = std::move(done);
  Ask();
}

void Joining::Ask() {
  const api::Url& url = others_[asked_ % others_.size()];
  PeerAddress other{NodeId(), "", url.host, url.port};
  // Any member will do, so the dial races them all and a silent one costs only its head start.
  for (std::size_t i = 1; i < others_.size(); ++i) {
    other.alternates.push_back(others_[(asked_ + i) % others_.size()].Address());
  }
  asking_ = std::make_unique<PeerRequest>(
      loop_, transport_, other,
      PeerRequest::What{api::Method::kMemberStart, replica::EncodeMemberStart(start_),
                        kJoinPatience},
      Rng(rng_.Next()),
      [this](const Status& status, const std::string& response) { Answered(status, response); });
}

void Joining::Answered(const Status& status, const std::string& response) {
  process::Joined joined;
  joined.directory = start_.directory;
  if (status.ok() && DecodeAnswer(response, joined)) return done_(joined);
  const bool refused =
      status.code() == StatusCode::kNotFound || status.code() == StatusCode::kFailedPrecondition;
  if (refused) return done_(status);
  TryAnother(status.ok() ? MakeStatus(StatusCode::kDataLoss, "a malformed answer") : status);
}

void Joining::TryAnother(const Status& reason) {
  const api::Url& url = others_[asked_++ % others_.size()];
  if (last_ != MessageOf(reason)) {
    last_ = MessageOf(reason);
    COPPICE_LOG(kWarn, "waiting to join the cluster: {}:{}: {}", url.host, url.port, last_);
  }
  timer_ = loop_.RunAt(loop_.now() + kPause, [this] {
    timer_ = 0;
    Ask();
  });
}

}  // namespace coppice::voter
