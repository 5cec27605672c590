#include "voter/bootstrap/initial_flags.h"

#include <utility>

#include "common/process/data_dir/initial_cluster.h"
#include "voter/membership/cluster.h"

namespace coppice::voter {

Status ApplyInitialFlags(std::string_view initial_cluster, io::Disk& disk, VoterOptions& options) {
  options.has_identity = HasIdentity(options, disk);
  options.look_up_host = process::LookUpHostWithRetries;
  if (initial_cluster.empty()) {
    for (const api::Url& url : options.advertise_peer_urls) {
      options.initial_cluster.emplace_back(options.flags.name, url);
    }
    return OkStatus();
  }
  const auto parsed = api::ParseNamedUrls("--initial-cluster", initial_cluster);
  if (parsed.ok()) options.initial_cluster = *parsed;
  if (options.has_identity) return OkStatus();
  COPPICE_RETURN_IF_ERROR(parsed.status());
  COPPICE_RETURN_IF_ERROR(process::CheckDistinctUrls(*parsed));
  COPPICE_ASSIGN_OR_RETURN(auto listed, process::PeerUrlsOf(*parsed, options.flags.name));
  // The leader checks a joining voter's URLs against those given to `member add`.
  if (!options.joins) {
    COPPICE_RETURN_IF_ERROR(process::CheckAdvertisedUrls(listed, options.advertise_peer_urls));
  }
  options.advertise_peer_urls = std::move(listed);
  return OkStatus();
}

}  // namespace coppice::voter
