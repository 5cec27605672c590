#include "voter/attach/survey.h"

#include <algorithm>
#include <charconv>
#include <memory>
#include <string>
#include <utility>

#include "absl/strings/str_split.h"

namespace coppice::attach {
namespace {

constexpr Micros kSurveyTime = 2 * kSecond;
constexpr Micros kScrapeTimeout = 2400 * kMillisecond;  // both scrapes fit a request's 7 s

// Responses, as newer etcd versions count the end of a stream as a received message.
std::int64_t ResponsesIn(std::string_view metrics) {
  double total = 0;
  for (const char* service : {R"("etcdserverpb.KV")", R"("etcdserverpb.Lease")"}) {
    total += SumOfMetric(metrics, "grpc_server_msg_sent_total", service).value_or(0);
  }
  return static_cast<std::int64_t>(total);
}

// MemberSurvey scrapes one member twice.
struct MemberSurvey : std::enable_shared_from_this<MemberSurvey> {
  MemberSurvey(Session& of, std::size_t at) : session(of), endpoint(at) {}

  void Scrape() {
    session.calls.Start({.kind = Call::Kind::kScrape, .endpoint = endpoint}, kScrapeTimeout,
                        [self = shared_from_this()](const Reply& reply) { self->Take(reply); });
  }

  void Take(const Reply& reply) {
    const auto watchers = SumOfMetric(reply.message, "etcd_debugging_mvcc_watcher_total");
    if (!reply.status.ok() || !watchers) {
      use.set_error("cannot read its /metrics: " + std::string(reply.status.ok()
                                                                   ? "they are not etcd's"
                                                                   : MessageOf(reply.status)));
      return done(use);
    }
    if (!responses) {
      responses = ResponsesIn(reply.message);
      return session.calls.After(kSurveyTime, [self = shared_from_this()] { self->Scrape(); });
    }
    const bool used = endpoint == session.endpoint;
    const auto own = static_cast<std::int64_t>(session.calls.requests_started() - own_before);
    const std::int64_t requests = ResponsesIn(reply.message) - *responses - (used ? own : 0);
    use.set_requests(std::max<std::int64_t>(requests, 0));
    const int own_watchers = used && session.copier ? session.copier->watchers() : 0;
    use.set_watchers(
        std::max<std::int64_t>(static_cast<std::int64_t>(*watchers) - own_watchers, 0));
    done(use);
  }

  Session& session;
  const std::size_t endpoint;
  const std::uint64_t own_before = session.calls.requests_ended();
  std::optional<std::int64_t> responses;  // at the first scrape
  coppice::EtcdMemberUse use;
  std::function<void(const coppice::EtcdMemberUse&)> done;
};

}  // namespace

std::optional<double> SumOfMetric(std::string_view text, std::string_view name,
                                  std::string_view label) {
  std::optional<double> sum;
  for (const absl::string_view piece : absl::StrSplit(ToAbsl(text), '\n')) {
    std::string_view line = FromAbsl(piece);
    if (!line.starts_with(name)) continue;
    line.remove_prefix(name.size());
    if (!(line.starts_with(' ') || line.starts_with('{')) || line.find(label) == line.npos)
      continue;
    line.remove_prefix(line.rfind(' ') + 1);
    double value = 0;
    std::from_chars(line.data(), line.data() + line.size(), value);
    if (value >= 0 && value < 1e17) sum = sum.value_or(0) + value;
  }
  return sum;
}

void SurveyDirectUse(Session& session, const Options& options,
                     std::function<void(std::vector<coppice::EtcdMemberUse>)> done) {
  const std::size_t count = options.endpoints.size();
  const auto uses = std::make_shared<std::vector<coppice::EtcdMemberUse>>(count);
  const auto left = std::make_shared<std::size_t>(count);
  for (std::size_t i = 0; i < count; ++i) {
    const auto survey = std::make_shared<MemberSurvey>(session, i);
    survey->use.set_endpoint(options.endpoints[i]);
    survey->done = [uses, left, i, done](const coppice::EtcdMemberUse& use) {
      (*uses)[i] = use;
      if (--*left == 0) done(std::move(*uses));
    };
    survey->Scrape();
  }
}

}  // namespace coppice::attach
