#include "voter/bootstrap/joining.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/version.h"
#include "etcd/rpc.pb.h"

namespace coppice::voter {
namespace {

constexpr Micros kPause = 200 * kMillisecond;  // between two that are asked
constexpr Micros kJoinPatience = 5 * kSecond;  // with one
constexpr Micros kReplacePause = kSecond;
constexpr Micros kRepeatReason = 30 * kSecond;

bool DecodeAnswer(std::string_view response, process::Joined& out) {
  WireReader in(response);
  std::uint64_t self = 0;
  std::string_view members;
  const bool whole = in.Fixed(out.cluster_id) && in.Fixed(self) && in.Raw(in.left(), members);
  out.self = NodeId(self);
  return whole && replica::DecodeMembership(members, out.members) &&
         out.members.Find(out.self) != nullptr;
}

// Drops the scheme, which the leader ignores too. Empty if a URL is malformed.
std::vector<api::Url> PeerEndpoints(const std::vector<std::string>& urls) {
  std::vector<api::Url> endpoints;
  for (const std::string& text : urls) {
    const auto url = api::ParseUrl("peer", text);
    if (!url.ok()) return {};
    endpoints.emplace_back(*url).tls = false;
  }
  return endpoints;
}

// Returns this voter's URLs as the cluster spells them, or unchanged if no member matches.
std::vector<std::string> UrlsAsListed(const replica::MemberStart& start,
                                      const etcdserverpb::MemberListResponse& list,
                                      const process::HostLookup& look_up) {
  const std::vector<api::Url> own = PeerEndpoints(start.peer_urls);
  for (const etcdserverpb::Member& member : list.members()) {
    // A member has no name until it has started.
    if (!member.name().empty() && member.name() != start.name) continue;
    std::vector<std::string> urls(member.peerurls().begin(), member.peerurls().end());
    if (process::CheckAdvertisedUrls(PeerEndpoints(urls), own, look_up).ok()) return urls;
  }
  return start.peer_urls;
}

}  // namespace

Joining::Joining(io::Loop& loop, io::Transport& transport, std::vector<api::Url> others,
                 replica::MemberStart start, Rng rng)
    : loop_(loop),
      transport_(transport),
      others_(std::move(others)),
      start_(std::move(start)),
      rng_(rng) {}

void Joining::Start(Done done, BeforeReplace before_replace) {
  done_ = std::move(done);
  before_replace_ = std::move(before_replace);
  Ask(api::Method::kMemberStart);
}

void Joining::Ask(api::Method method) {
  const api::Url& url = others_[asked_ % others_.size()];
  PeerAddress other{NodeId(), "", url.host, url.port};
  // Any member will do, so the dial races them all and a silent one costs only its head start.
  for (std::size_t i = 1; i < others_.size(); ++i) {
    other.alternates.push_back(others_[(asked_ + i) % others_.size()].Address());
  }
  const std::string request =
      method == api::Method::kMemberList ? "" : replica::EncodeMemberStart(start_);
  asking_ = std::make_unique<PeerRequest>(
      loop_, transport_, other, PeerRequest::What{method, request, kJoinPatience}, Rng(rng_.Next()),
      [this, method](const Status& status, const std::string& response) {
        Answered(method, status, response);
      });
}

void Joining::Answered(api::Method method, const Status& status, const std::string& response) {
  if (method == api::Method::kMemberList) return Listed(status, response);
  process::Joined joined;
  joined.directory = start_.directory;
  if (status.ok() && DecodeAnswer(response, joined)) return done_(joined);
  if (status.code() == StatusCode::kNotFound) {
    return look_up_ ? Ask(api::Method::kMemberList) : done_(status);
  }
  if (status.code() == StatusCode::kFailedPrecondition && method == api::Method::kMemberStart) {
    const Status may_replace = before_replace_ ? before_replace_() : status;
    return may_replace.ok() ? Ask(api::Method::kMemberReplace) : done_(may_replace);
  }
  TryAnother(method,
             status.ok() ? MakeStatus(StatusCode::kDataLoss, "a malformed answer") : status);
}

void Joining::Listed(const Status& status, const std::string& response) {
  if (status.code() == StatusCode::kUnavailable || status.code() == StatusCode::kDeadlineExceeded) {
    return TryAnother(api::Method::kMemberList, status);
  }
  etcdserverpb::MemberListResponse list;
  if (status.ok() && list.ParseFromString(response)) {
    start_.peer_urls = UrlsAsListed(start_, list, look_up_);
  }
  look_up_ = nullptr;
  Ask(api::Method::kMemberStart);
}

std::string Joining::WhyWaiting(const Status& reason) const {
  const api::Url& url = others_[asked_ % others_.size()];
  const std::string failure = fmt::format("{}:{}: {}", url.host, url.port, MessageOf(reason));
  if (!before_replace_) return "waiting to join the cluster: " + failure;
  if (reason.code() == StatusCode::kFailedPrecondition) {
    return fmt::format("waiting to rejoin the cluster: {}", MessageOf(reason));
  }
  return fmt::format(
      "waiting for a quorum of the other voters: {}. If half or more of the voters are lost, see "
      "docs/operating/recover.md",
      failure);
}

// Each attempt begins with kMemberStart. It succeeds if an
// operator has replaced the member meanwhile, or if the reply to a replacement was lost.
void Joining::TryAnother(api::Method method, const Status& reason) {
  if (loop_.now() >= forget_at_) {
    forget_at_ = loop_.now() + kRepeatReason;
    logged_.clear();
  }
  const std::string why = WhyWaiting(reason);
  if (logged_.insert(why).second) COPPICE_LOG(kWarn, "{}", why);
  ++asked_;
  const Micros pause = method == api::Method::kMemberReplace ? kReplacePause : kPause;
  timer_.At(loop_.now() + pause, [this] { Ask(api::Method::kMemberStart); });
}

}  // namespace coppice::voter
