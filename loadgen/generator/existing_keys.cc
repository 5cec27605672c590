#include "loadgen/generator/existing_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "client/key_span.h"
#include "common/base/printable.h"
#include "loadgen/generator/range_call.h"

namespace coppice::loadgen {
namespace {

constexpr std::size_t kFoundBytesMax = 64 << 20;
// Pages start small, and are then sized by the longest key so far.
constexpr std::uint64_t kFirstPageKeys = 16;
constexpr std::uint64_t kPageKeysMax = 2000;
constexpr std::size_t kPageBytes = 2 << 20;
constexpr Micros kPageTimeout = 30 * kSecond;

// KeyLister reads page after page. They need not be of one revision, so a compaction does no harm.
class KeyLister {
 public:
  explicit KeyLister(const Options& options)
      : options_(options),
        loop_("loadgen"),
        call_(loop_, [this](const Status& status) { OnPage(status); }) {}

  StatusOr<FoundKeys> Run() {
    const client::PrefixRange range(options_.prefix);
    request_.set_key(range.key());
    request_.set_range_end(range.range_end());
    request_.set_keys_only(true);
    Limit(kFirstPageKeys);
    const Endpoint& target = options_.targets.front();
    call_.Start(options_, target,
                SendsMetadata(options_, target) ? MetadataNaming(options_, ReadMode::kLinearizable)
                                                : std::vector<rpc::Header>(),
                kPageTimeout, request_);
    loop_.Run();
    COPPICE_RETURN_IF_ERROR(status_);
    return std::move(found_);
  }

 private:
  void Limit(std::uint64_t keys) {
    request_.set_limit(
        static_cast<std::int64_t>(std::min(keys, options_.keys - found_.names.size())));
    loop_.Cancel(timer_);  // a server that hangs does not enforce the call's timeout
    timer_ = loop_.RunAt(loop_.Refresh() + kPageTimeout, [this] {
      End(MakeStatus(StatusCode::kDeadlineExceeded,
                     fmt::format("no reply within {} s", kPageTimeout / kSecond)));
    });
  }

  void OnPage(const Status& status) {
    if (ended_ || !status.ok()) return End(status);
    const etcdserverpb::RangeResponse& page = call_.reply();
    found_.total = found_.names.size() + static_cast<std::uint64_t>(page.count());
    for (const auto& kv : page.kvs()) {
      bytes_ += sizeof(std::string) + kv.key().size();
      if (bytes_ > kFoundBytesMax || found_.names.size() == options_.keys) return End(OkStatus());
      found_.names.push_back(kv.key());
      longest_ = std::max(longest_, kv.key().size());
    }
    if (!page.more() || page.kvs().empty() || found_.names.size() == options_.keys) {
      return End(OkStatus());
    }
    request_.set_key(found_.names.back() + '\0');
    Limit(std::clamp<std::uint64_t>(kPageBytes / longest_, 1, kPageKeysMax));
    call_.Send(request_);
  }

  void End(const Status& status) {
    if (!std::exchange(ended_, true)) status_ = status;
    loop_.Stop();
  }

  const Options& options_;
  io::Loop loop_;
  RangeCall call_;
  etcdserverpb::RangeRequest request_;
  io::Loop::TimerId timer_ = 0;
  FoundKeys found_;
  std::size_t bytes_ = 0;
  std::size_t longest_ = 1;
  bool ended_ = false;
  Status status_;
};

}  // namespace

Status FindExistingKeys(Options& options) {
  auto found = std::make_unique<KeyLister>(options)->Run();
  const std::string under = fmt::format("under --prefix \"{}\"", Printable(options.prefix));
  if (!found.ok()) {
    return Annotate(found.status(), "--existing-keys: cannot list the keys " + under);
  }
  if (found->names.empty()) {
    return MakeStatus(StatusCode::kNotFound, "--existing-keys: there are no keys " + under);
  }
  found->end = found->names.back() + '\0';
  options.keys = found->names.size();
  options.found = std::make_shared<const FoundKeys>(std::move(*found));
  return OkStatus();
}

}  // namespace coppice::loadgen
