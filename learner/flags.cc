#include "learner/flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <filesystem>
#include <utility>

#include "common/io/cgroup.h"
#include "common/process/flags/config_check.h"
#include "common/process/flags/flags.h"
#include "common/process/flags/memory_flags.h"
#include "common/process/listeners.h"

namespace coppice::learner {
namespace {

// Only a warning, because the port may be forwarded.
void WarnOfUnboundPeerPorts(LearnerOptions& options) {
  for (const api::Url& url : options.advertise_peer_urls) {
    if (std::ranges::count(options.listen_peer_urls, url.port, &api::Url::port) > 0) continue;
    options.flags.warnings.push_back(fmt::format(
        "--advertise-peer-urls has {}, whose port is not in --listen-peer-urls: other nodes cannot "
        "reach this learner there unless the port is forwarded",
        url.ToString()));
  }
}

void AddPeerHostsAsOwnNames(LearnerOptions& options) {
  const auto& urls =
      options.advertise_peer_urls.empty() ? options.listen_peer_urls : options.advertise_peer_urls;
  for (const api::Url& url : urls) options.flags.http_access.AddOwnName(url.host);
}

void AddArchiveFlags(process::CommandLine& line, archive::TargetFlags& target,
                     ArchiveOptions& options) {
  line.Text("--archive", target.url,
            "Archive the log continuously to this directory, or to s3://BUCKET/PREFIX");
  target.ForEachS3Flag([&line](const std::string& name, std::string& value, const char* help) {
    line.Text("--" + name, value, help);
  });
  line.Duration("--archive-interval", options.interval, "Time between two uploads of the log");
  line.Duration("--archive-base-interval", options.base_interval,
                "Longest time between two copies of the whole store");
  line.BytesIn<std::uint64_t>("--archive-spool-bytes", options.spool_bytes, 1U << 20,
                              std::uint64_t{1} << 40,
                              "Log to keep on disk while the archive is slow or unreachable");
  line.Duration("--archive-retention", options.retention,
                "Delete what is only needed for older times; 0: delete nothing");
  line.NumberIn<std::int64_t>("--archive-min-bases", options.bases_min, 1, 10'000,
                              "Bases of each history that retention keeps, whatever their age");
}

Status ResolveArchive(const archive::TargetFlags& target, LearnerOptions& learner) {
  namespace fs = std::filesystem;
  if (target.url.empty()) return OkStatus();
  ArchiveOptions& options = learner.archive;
  const auto invalid = [](std::string_view why) {
    return MakeStatus(StatusCode::kInvalidArgument, why);
  };
  if (options.interval < 10 * kMillisecond || options.base_interval < kSecond) {
    return invalid("--archive-interval must be at least 10ms, and --archive-base-interval 1s");
  }
  StatusOr<archive::Location> location = archive::Location::Resolve(target);
  if (!location.ok()) return Annotate(location.status(), "--archive");
  options.location = *std::move(location);
  std::error_code ignored;
  const fs::path relative = fs::relative(fs::absolute(options.location.directory, ignored),
                                         fs::absolute(learner.data_dir, ignored), ignored);
  if (options.location.directory.empty() || relative.empty() || *relative.begin() == "..") {
    return OkStatus();
  }
  return invalid("--archive is inside --data-dir, and would be lost with it");
}

}  // namespace

std::optional<int> ParseFlags(int argc, const char* const* argv, LearnerOptions& options) {
  process::CommandLine line(
      "A read learner of a Coppice cluster: tails the log, serves reads and watches",
      "coppice-learner");
  process::AddCommonFlags(line, options.flags);
  process::AddStoreFlags(line, options.flags);
  line.Text("--data-dir", options.data_dir, "Where the store lives (default NAME.coppice)");
  line.Urls("--listen-peer-urls", options.listen_peer_urls,
            "URLs to listen on for proxies and downstream learners");
  line.Urls("--advertise-peer-urls", options.advertise_peer_urls,
            "Peer URLs to publish to other nodes (default: --listen-peer-urls)");
  line.Urls("--upstream", options.upstream, "Peer addresses of voters or learners");
  options.srv.Add(line, "--upstream");
  line.NumberIn<std::int64_t>("--relay-fan-out", options.relay_fan_out, 0, 10'000,
                              "Without --zone, move to another voter or learner if the upstream "
                              "feeds more learners than this; 0: never");
  line.Duration("--ready-max-staleness", options.ready_max_staleness,
                "/readyz fails when reads would be staler than this");
  std::int64_t election_ms = options.election_timeout / kMillisecond;
  line.NumberIn<std::int64_t>("--election-timeout", election_ms, 5, 600'000,
                              "The voters' election timeout in milliseconds; streams that require "
                              "a leader end after three of them without one");
  line.Choice("--store-compression", options.store_compression, {"none", "lz4", "zstd"},
              "Compression of newly written store files");
  line.Switch("--delete-kept-stores-when-full", options.delete_kept_stores_when_full,
              "When disk space is short, delete the stores of earlier clusters, oldest first, "
              "although they may be the last copies");
  archive::TargetFlags target;
  AddArchiveFlags(line, target, options.archive);
  line.UseEnvironment({"COPPICE"});
  if (const auto code = line.Parse(argc, argv)) return code;
  options.flags.warnings = std::move(line.warnings());
  // An idle learner hears from the leader less often than a follower does.
  options.election_timeout = std::max(election_ms * kMillisecond, kSecond);
  if (options.upstream.empty() && options.srv.domain.empty()) {
    return process::FlagError(MakeStatus(StatusCode::kInvalidArgument,
                                         "--upstream is missing: give the peer address of one or "
                                         "more voters or learners, or use --discovery-srv"));
  }
  // The default data directory must not depend on the host name, which can change.
  if (options.flags.name.empty() && options.data_dir.empty()) {
    return process::FlagError(
        MakeStatus(StatusCode::kInvalidArgument,
                   "--name is missing: give the learner a name that is unique in its cluster, or "
                   "give --data-dir to name it after its host and port"));
  }
  if (options.flags.name.empty()) {
    options.flags.name = process::DefaultName(options.flags.listen_client_urls.front().url);
  }
  if (options.data_dir.empty()) options.data_dir = options.flags.name + ".coppice";
  if (options.listen_peer_urls.empty()) options.listen_peer_urls = {{"localhost", 2380}};
  WarnOfUnboundPeerPorts(options);
  AddPeerHostsAsOwnNames(options);
  if (const Status archive = ResolveArchive(target, options); !archive.ok()) {
    return process::FlagError(archive);
  }
  const Status memory =
      process::ResolveMemory(options.flags, NodeRole::kLearner, io::UsableMemory());
  if (!memory.ok()) return process::FlagError(memory);
  options.tuning.Follow(options.flags.memory);
  if (const Status tracing = options.flags.tracing.Check(); !tracing.ok()) {
    return process::FlagError(tracing);
  }
  const Status tls = process::OpenTlsForUpstreams(options.flags, options.srv, options.upstream,
                                                  options.listen_peer_urls);
  if (!tls.ok()) return process::FlagError(tls);
  return process::FinishParsing(line, options.flags, NodeRole::kLearner, options.listen_peer_urls);
}

}  // namespace coppice::learner
