#include "common/mvcc/rocksdb/rocksdb_log.h"

#include <array>
#include <cstdarg>
#include <cstdio>
#include <string_view>

#include "common/base/log.h"
#include "common/mvcc/rocksdb/compaction_space.h"

namespace coppice::mvcc {
namespace {

class Forwarding final : public rocksdb::Logger {
 public:
  Forwarding() : Logger(rocksdb::InfoLogLevel::WARN_LEVEL) {}

  using Logger::Logv;
  void Logv(const char* /*format*/, va_list /*values*/) override {
  }  // headers, and what has no level
  void Logv(const rocksdb::InfoLogLevel level, const char* format, va_list values) override {
    if (level < GetInfoLogLevel() || level == rocksdb::InfoLogLevel::HEADER_LEVEL) return;
    std::array<char, 1024> line;  // a longer line is cut
    if (std::vsnprintf(line.data(), line.size(), format, values) < 0) return;
    // RocksDB repeats these every second. SpaceKeeper logs the condition once.
    if (std::string_view(line.data()).find(kNoRoomToCompact) != std::string_view::npos) return;
    // It says this of a file that it ingests or verifies, which it opens outside the MANIFEST.
    if (std::string_view(line.data()).find("without unique ID") != std::string_view::npos) return;
    if (level == rocksdb::InfoLogLevel::WARN_LEVEL) {
      COPPICE_LOG(kWarn, "rocksdb: {}", line.data());
    } else {
      COPPICE_LOG(kError, "rocksdb: {}", line.data());
    }
  }
};

}  // namespace

std::shared_ptr<rocksdb::Logger> StoreLog() {
  return std::make_shared<Forwarding>();
}

}  // namespace coppice::mvcc
