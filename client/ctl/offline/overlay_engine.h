#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "client/ctl/history/spool.h"
#include "common/mvcc/store.h"

namespace coppice::ctl {

// OverlayEngine makes read-only rows writable without changing them. The keys of written rows stay
// in memory, and their values go to a Spool. Nothing is durable. Thread: one.
class OverlayEngine final : public mvcc::KvEngine {
 public:
  using Visitor = std::function<bool(std::string_view, std::string_view)>;

  explicit OverlayEngine(std::shared_ptr<const mvcc::KvSnapshot> base) {
    rows_->base = std::move(base);
  }

  Status Apply(std::span<const Write> batch) override;
  Status Get(Family family, std::string_view key, std::string& value) const override;
  Status Scan(Family family, std::string_view begin, std::string_view end,
              const Visitor& visit) const override {
    return rows_->Scan(family, begin, end, visit);
  }
  // Copies the written keys.
  std::unique_ptr<mvcc::KvSnapshot> TakeSnapshot() const override {
    return std::make_unique<Rows>(*rows_);
  }
  // The current rows, without a copy. They follow later writes, and may outlive the engine.
  std::shared_ptr<const mvcc::KvSnapshot> rows() const { return rows_; }

  bool Stalled() const override { return false; }
  Status Flush() override { return OkStatus(); }
  Status Defragment() override { return OkStatus(); }
  void StopCompacting() override {}
  std::uint64_t DiskBytes() const override { return 0; }

 private:
  struct Rows final : mvcc::KvSnapshot {
    Status Scan(Family family, std::string_view begin, std::string_view end,
                const Visitor& visit) const override;

    std::shared_ptr<const mvcc::KvSnapshot> base;
    std::shared_ptr<Spool> values = std::make_shared<Spool>();
    // By family. An erased row has no place.
    std::array<std::map<std::string, std::optional<Spool::Place>, std::less<>>, 2> written;
  };

  const std::shared_ptr<Rows> rows_ = std::make_shared<Rows>();
};

}  // namespace coppice::ctl
