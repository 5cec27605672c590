#include "common/tls/credentials.h"

#include <sys/stat.h>

#include <algorithm>
#include <chrono>
#include <mutex>
#include <tuple>
#include <utility>

#include "common/base/log.h"
#include "common/tls/context.h"
#include "common/tls/filter.h"
#include "common/tls/reload_retry.h"

namespace coppice::tls {
namespace {

// Tells one version of a file from the next.
using Stamp = std::tuple<mode_t, uid_t, gid_t, ino_t, off_t, time_t, long>;

Stamp StampOf(const std::string& path) {
  struct stat found {};
  if (path.empty() || stat(path.c_str(), &found) != 0) return {};
  return {found.st_mode, found.st_uid,         found.st_gid,         found.st_ino,
          found.st_size, found.st_mtim.tv_sec, found.st_mtim.tv_nsec};
}

bool IsPipe(const Stamp& stamp) {
  return S_ISFIFO(std::get<0>(stamp));
}

Time SteadyNow() {
  const auto now = std::chrono::steady_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::microseconds>(now).count();
}

// The context of the files as they are now.
class Credentials {
 public:
  Credentials(Options options, std::shared_ptr<const Context> context)
      : options_(std::move(options)), context_(std::move(context)), stamps_(Stamps()) {}

  std::shared_ptr<const Context> Current() {
    const std::lock_guard<std::mutex> lock(mutex_);
    Look();
    return context_;
  }

 private:
  std::vector<Stamp> Stamps() const {
    std::vector<Stamp> stamps;
    for (const std::string* path :
         {&options_.cert_file, &options_.key_file, &options_.client_cert_file,
          &options_.client_key_file, &options_.trusted_ca_file, &options_.crl_file}) {
      stamps.push_back(StampOf(*path));
    }
    return stamps;
  }

  // Costs a hundredth of the handshake that follows.
  void Look() {
    std::vector<Stamp> stamps = Stamps();
    const Time began = SteadyNow();
    // Reading a pipe again could block for ever.
    if (stamps == stamps_ && (!retry_.IsDue(began) || std::ranges::any_of(stamps, IsPipe))) return;
    stamps_ = std::move(stamps);
    StatusOr<std::shared_ptr<const Context>> read = Context::Read(options_);
    const Time ended = SteadyNow();
    if (read.ok()) {
      retry_.OnSuccess();
      context_ = *std::move(read);
      COPPICE_LOG(kInfo, "tls: reloaded the changed certificate files");
    } else if (retry_.OnFailure(ended, ended - began, MessageOf(read.status()))) {
      COPPICE_LOG(kError, "tls: reload failed; still using the previous certificates and CRLs: {}",
                  MessageOf(read.status()));
    }
  }

  const Options options_;
  std::mutex mutex_;
  std::shared_ptr<const Context> context_;
  std::vector<Stamp> stamps_;
  ReloadRetry retry_;
};

}  // namespace

StatusOr<io::MakeStreamFilter> MakeFilters(const Options& options) {
  COPPICE_ASSIGN_OR_RETURN(auto context, Context::Read(options));
  const auto credentials = std::make_shared<Credentials>(options, std::move(context));
  return io::MakeStreamFilter([credentials](const std::string& host) {
    return std::make_unique<Filter>(credentials->Current(), host);
  });
}

}  // namespace coppice::tls
