#include "common/tls/credentials.h"

#include <sys/stat.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <ctime>
#include <map>
#include <mutex>
#include <tuple>
#include <utility>

#include "common/base/log.h"
#include "common/tls/context.h"
#include "common/tls/filter.h"
#include "common/tls/reload_retry.h"
#include "common/tls/validity.h"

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
class Credentials final : public CrlSource {
 public:
  Credentials(Options options, std::shared_ptr<const Context> context)
      : options_(std::move(options)), context_(std::move(context)), stamps_(Stamps()) {}

  std::shared_ptr<const Context> Current() {
    const std::lock_guard<std::mutex> lock(mutex_);
    Look();
    // Not when the files are first read, which is before the log is set up.
    for (const Finding& file : Findings()) {
      if (std::exchange(logged_[file.use], file.text) == file.text || file.text.empty()) continue;
      COPPICE_LOG(kWarn, "tls: {}", file.text);
    }
    return context_;
  }

  std::vector<Finding> Check() {
    const std::lock_guard<std::mutex> lock(mutex_);
    Look();
    return Findings();
  }

  // Open connections look at the files too, because no new one may arrive.
  std::uint64_t PollReloads() override {
    const Time now = SteadyNow();
    if (now >= poll_at_.load(std::memory_order_relaxed)) {
      poll_at_.store(now + kSecond, std::memory_order_relaxed);
      const std::unique_lock<std::mutex> lock(mutex_, std::try_to_lock);
      if (lock.owns_lock()) Look();
    }
    return reloads_.load();
  }

  std::shared_ptr<const Context> Loaded() override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return context_;
  }

  bool has_crl() const { return !options_.crl_file.empty(); }

 private:
  std::vector<Finding> Findings() const {
    std::vector<Finding> findings;
    for (const DatedFile& file : context_->dates()) {
      // This is the clock that OpenSSL verifies with.
      Finding& finding = findings.emplace_back(Judge(file, std::time(nullptr)));
      if (reload_failed_ && !finding.text.empty()) {
        finding.text += "; the changed files could not be loaded, and the node's log says why";
      }
    }
    return findings;
  }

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
    reload_failed_ = !read.ok();
    if (read.ok()) {
      retry_.OnSuccess();
      context_ = *std::move(read);
      ++reloads_;
      COPPICE_LOG(kInfo, "tls: reloaded the changed certificate files");
    } else if (retry_.OnFailure(ended, ended - began, MessageOf(read.status()))) {
      COPPICE_LOG(kError, "tls: reload failed; still using the previous certificates and CRLs: {}",
                  MessageOf(read.status()));
    }
  }

  const Options options_;
  std::atomic<Time> poll_at_ = 0;
  std::atomic<std::uint64_t> reloads_ = 0;
  std::mutex mutex_;  // protects what follows
  std::shared_ptr<const Context> context_;
  std::vector<Stamp> stamps_;
  ReloadRetry retry_;
  bool reload_failed_ = false;
  std::map<FileUse, std::string> logged_;
};

// FilterMaker is what MakeFilters returns. Its type leads from there back to the credentials.
struct FilterMaker {
  std::unique_ptr<io::StreamFilter> operator()(const std::string& host) const {
    return std::make_unique<Filter>(credentials->Current(), host,
                                    credentials->has_crl() ? credentials : nullptr);
  }
  std::shared_ptr<Credentials> credentials;
};

}  // namespace

StatusOr<io::MakeStreamFilter> MakeFilters(const Options& options) {
  COPPICE_ASSIGN_OR_RETURN(auto context, Context::Read(options));
  return io::MakeStreamFilter(
      FilterMaker{std::make_shared<Credentials>(options, std::move(context))});
}

std::vector<Finding> CheckValidity(const io::MakeStreamFilter& filters) {
  const auto* const maker = filters.target<FilterMaker>();
  return maker == nullptr ? std::vector<Finding>() : maker->credentials->Check();
}

void LogValidity(const io::MakeStreamFilter& filters) {
  if (const auto* const maker = filters.target<FilterMaker>()) maker->credentials->Current();
}

}  // namespace coppice::tls
