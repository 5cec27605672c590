#include "loadgen/generator/kube_survey.h"

#include <fmt/format.h>

#include <array>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/printable.h"
#include "loadgen/generator/range_call.h"

namespace coppice::loadgen {
namespace {

using std::string_view_literals::operator""sv;

constexpr Micros kSurveyTimeout = 30 * kSecond;

// The ranges around the keys of kube_run.cc and of the default --prefix. Those of Kubernetes come
// first. As an end, a zero byte stands for the end of the key space.
constexpr std::array<std::pair<std::string_view, std::string_view>, 7> kForeignRanges = {{
    {"/registry/", "/registry/events/1"},
    {"/registry/events/:", "/registry/pods/00/"},
    {"/registry/pods/490", "/registry0"},
    {"\0"sv, "/registry/"},
    {"/registry0", "bench/"},
    {"bench0", "compact_rev_key"},
    {"compact_rev_key\0"sv, "\0"sv},
}};

// Returns the first key of the range, or "".
StatusOr<std::string> FirstKeyIn(const Options& options, std::string_view begin,
                                 std::string_view end) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(begin));
  request.set_range_end(std::string(end));
  request.set_keys_only(true);
  request.set_limit(1);
  io::Loop loop("loadgen");
  std::optional<Status> ended;
  const auto finish = [&](const Status& status) {
    if (!ended) ended = status;
    loop.Stop();
  };
  RangeCall call(loop, finish);
  const Endpoint& target = options.targets.front();
  call.Start(options, target,
             SendsMetadata(options, target) ? MetadataNaming(options, ReadMode::kLinearizable)
                                            : std::vector<rpc::Header>(),
             kSurveyTimeout, request);
  // A server that hangs does not enforce the call's timeout.
  loop.RunAt(loop.Refresh() + kSurveyTimeout,
             [&] { finish(MakeStatus(StatusCode::kDeadlineExceeded, "no reply")); });
  loop.Run();
  COPPICE_RETURN_IF_ERROR(ended.value_or(OkStatus()));
  return call.reply().kvs().empty() ? "" : call.reply().kvs(0).key();
}

}  // namespace

Status SurveyKubeStore(Options& options) {
  for (const auto& [begin, end] : kForeignRanges) {
    const StatusOr<std::string> key = FirstKeyIn(options, begin, end);
    if (!key.ok()) return Annotate(key.status(), "kube: cannot list the store's keys");
    options.foreign_key = *key;
    if (!key->empty()) break;
  }
  if (!options.foreign_key.starts_with("/registry/")) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("kube writes under /registry/, where this store has other data, "
                                "such as \"{}\". Use a test cluster, or only read with `run range "
                                "--existing-keys --prefix=/registry/`",
                                Printable(options.foreign_key)));
}

}  // namespace coppice::loadgen
