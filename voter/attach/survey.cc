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

// These are counted apart, so that a read of ours during a scrape cannot hide a client's renewal.
std::int64_t RenewalsIn(std::string_view metrics) {
  return static_cast<std::int64_t>(
      SumOfMetric(metrics, "grpc_server_msg_sent_total", R"("LeaseKeepAlive")").value_or(0));
}

// A lock's holder renews too rarely for a survey to see it, but most clients keep the stream open.
std::int64_t KeepAliveStreamsIn(std::string_view metrics) {
  constexpr std::string_view kMethod = R"("LeaseKeepAlive")";
  return static_cast<std::int64_t>(
      SumOfMetric(metrics, "grpc_server_started_total", kMethod).value_or(0) -
      SumOfMetric(metrics, "grpc_server_handled_total", kMethod).value_or(0));
}

// MemberSurvey scrapes one member twice.
struct MemberSurvey : std::enable_shared_from_this<MemberSurvey> {
  MemberSurvey(Session& of, std::size_t at) : session(of), endpoint(at) {}

  struct Sample {
    std::int64_t responses = 0;
    std::int64_t own_requests_ended = 0;
    std::int64_t renewals = 0;
    std::int64_t own_renewals_ended = 0;
    std::int64_t watchers = 0;         // of other clients
    std::int64_t keep_alives = 0;      // open streams of other clients; a lower bound
    std::int64_t all_keep_alives = 0;  // with ours
  };

  void Scrape() {
    before_scrape = session.calls.own_use(endpoint);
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
    const Sample now = SampleOf(reply.message, static_cast<std::int64_t>(*watchers));
    if (!first) {
      first = now;
      return session.calls.After(kSurveyTime, [self = shared_from_this()] { self->Scrape(); });
    }
    const std::int64_t own =
        session.calls.own_use(endpoint).requests.started - first->own_requests_ended;
    const std::int64_t own_renewals =
        session.calls.own_use(endpoint).keep_alives.started - first->own_renewals_ended;
    // A stream counts only if both scrapes saw it, because etcd notices the end of ours late.
    use.set_watchers(std::max<std::int64_t>(std::min(first->watchers, now.watchers), 0));
    use.set_requests(std::max<std::int64_t>({now.responses - first->responses - own,
                                             now.renewals - first->renewals - own_renewals,
                                             std::min(first->keep_alives, now.keep_alives), 0}));
    // Each of our renewals during a scrape may explain one open stream, and so can hide a client's.
    if (use.watchers() == 0 && use.requests() == 0 && first->all_keep_alives > 0 &&
        now.all_keep_alives > 0) {
      use.set_error("a keep-alive stream is open, which may be a client's or this cluster's");
    }
    done(use);
  }

  Sample SampleOf(std::string_view metrics, std::int64_t watchers) const {
    const bool copied = endpoint == session.endpoint && session.copier;
    const std::int64_t own_keep_alives =
        session.calls.own_use(endpoint).keep_alives.started - before_scrape.keep_alives.ended;
    const std::int64_t all_keep_alives = KeepAliveStreamsIn(metrics);
    return {.responses = ResponsesIn(metrics),
            .own_requests_ended = before_scrape.requests.ended,
            .renewals = RenewalsIn(metrics),
            .own_renewals_ended = before_scrape.keep_alives.ended,
            .watchers = watchers - (copied ? session.copier->watchers() : 0),
            .keep_alives = all_keep_alives - own_keep_alives,
            .all_keep_alives = all_keep_alives};
  }

  Session& session;
  const std::size_t endpoint;
  OwnUse before_scrape;
  std::optional<Sample> first;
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
