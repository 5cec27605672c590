#include "common/mvcc/testing/life.h"

#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <utility>

#include "common/mvcc/rocksdb/rocksdb_engine.h"

namespace coppice::mvcc::testing {
namespace {

constexpr int kHotKeys = 200;
constexpr std::size_t kPassingKeys = 3000;
constexpr int kFlushesPerCompaction = 500;

double CpuSeconds() {
  rusage usage{};
  getrusage(RUSAGE_SELF, &usage);
  const auto seconds = [](const timeval& time) {
    return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
  };
  return seconds(usage.ru_utime) + seconds(usage.ru_stime);
}

std::uint64_t MemoryBytes() {
  std::ifstream statm("/proc/self/statm");
  std::uint64_t pages = 0;
  statm >> pages >> pages;  // the second is what is resident
  return pages * static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
}

std::uint64_t WrittenBytes() {
  std::ifstream io("/proc/self/io");
  std::string name;
  std::uint64_t value = 0;
  while (io >> name >> value) {
    if (name == "wchar:") return value;
  }
  return 0;
}

}  // namespace

StatusOr<std::unique_ptr<Life>> Life::Begin(const std::string& directory) {
  COPPICE_ASSIGN_OR_RETURN(auto engine, OpenRocksDb(directory + "/store"));
  StoreOptions options;
  options.ring_bytes = 1U << 20;  // full soon, so that memory is flat from then on
  COPPICE_ASSIGN_OR_RETURN(auto store, Store::Open(std::move(engine), options));
  return std::unique_ptr<Life>(new Life(directory + "/store", std::move(store)));
}

void Life::Command(const mvcc::Command& command) {
  entries_.push_back(
      Entry::Make(Term(1), Index(++index_), RecordKind::kCommand, EncodeCommand(command)));
}

void Life::Put(std::string key, std::size_t bytes) {
  std::string value;
  while (value.size() < bytes) value += fmt::format("{:016x}", rng_.Next());
  put_bytes_ += key.size() + value.size();
  Command(PutOp{.key = std::move(key), .value = std::move(value)});
}

Status Life::Apply() {
  ApplyOutput out;
  Status status = store_->Apply({.entries = entries_}, out);
  // It stalls: there is nothing else to do meanwhile.
  while (status.code() == StatusCode::kUnavailable)
    status = store_->Apply({.entries = entries_}, out);
  entries_.clear();
  return status;
}

Status Life::LiveOn() {
  for (int i = 0; i < 8; ++i) Put(fmt::format("hot/{:03}", rng_.Below(kHotKeys)), 200);
  for (int i = 0; i < 3; ++i) {
    passing_.push_back(fmt::format("passing/{:012}", index_));
    Put(passing_.back(), 500);
  }
  if (rng_.Chance(0.5)) Put(fmt::format("large/{:02}", rng_.Below(20)), 6000);
  while (passing_.size() > kPassingKeys) {
    Command(DeleteOp{.range = KeyRange::FromWire(passing_.front(), "")});
    passing_.pop_front();
  }
  COPPICE_RETURN_IF_ERROR(Apply());
  revisions_.push_back(store_->View(0).revision);
  store_->Quiesce(0, true);
  if (++flushes_ % kFlushesPerCompaction == 0) {
    Command(CompactOp{revisions_.front()});
    revisions_.clear();
    COPPICE_RETURN_IF_ERROR(Apply());
    while (store_->upkeep().CollectGarbage()) {
    }
  }
  return store_->upkeep().Flush();
}

LifeSample Life::Sample() const {
  LifeSample sample;
  sample.flushes = flushes_;
  for (const auto& file : std::filesystem::directory_iterator(directory_)) {
    sample.tables += file.path().extension() == ".sst" ? 1 : 0;
    sample.blobs += file.path().extension() == ".blob" ? 1 : 0;
    std::error_code gone;  // a file that a merge has just replaced
    const std::uintmax_t size = file.file_size(gone);
    if (!gone) sample.disk_bytes += size;
  }
  for ([[maybe_unused]] const auto& open : std::filesystem::directory_iterator("/proc/self/fd")) {
    ++sample.descriptors;
  }
  sample.memory_bytes = MemoryBytes();
  sample.put_bytes = put_bytes_;
  sample.written_bytes = WrittenBytes();
  sample.cpu_seconds = CpuSeconds();
  return sample;
}

}  // namespace coppice::mvcc::testing
