// Prints the requests in a stopped voter's log, one JSON object per line, for go/requests.go. Keys
// and values are in base64. It fails unless the log is complete from its first entry, and on a
// request that etcd's robustness model cannot express.

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include <cstdio>
#include <string>
#include <variant>
#include <vector>

#include "common/base/status.h"
#include "common/mvcc_types/ops.h"
#include "test/check/surviving_log.h"

namespace coppice {
namespace {

using Json = StatusOr<std::string>;

Status Unsupported() {
  return MakeStatus(StatusCode::kUnimplemented, "etcd's model has no such request");
}

template <typename Other>
Json ToJson(const Other& /*op*/) {
  return Unsupported();
}

Json ToJson(const mvcc::PutOp& op) {
  if (op.ignore_value || op.ignore_lease) return Unsupported();
  return fmt::format(R"({{"type":"put","key":"{}","value":"{}","lease":{}}})",
                     absl::Base64Escape(op.key), absl::Base64Escape(op.value), op.lease);
}

Json OfKey(const char* type, const mvcc::KeyRange& range, std::int64_t number = 0) {
  if (!range.SingleKey()) return Unsupported();
  return fmt::format(R"({{"type":"{}","key":"{}","number":{}}})", type,
                     absl::Base64Escape(range.begin), number);
}

Json ToJson(const mvcc::DeleteOp& op) {
  return OfKey("delete", op.range);
}

Json ToJson(const mvcc::RangeOp& op) {
  return OfKey("get", op.range);
}

Json ToJson(const mvcc::Compare& compare) {
  const bool mod = compare.target == mvcc::CompareTarget::kMod;
  const bool version = compare.target == mvcc::CompareTarget::kVersion;
  if (compare.result != mvcc::CompareResult::kEqual || !(mod || version)) return Unsupported();
  return OfKey(mod ? "mod" : "version", compare.range, compare.number);
}

Json ToJson(const mvcc::Op& op) {
  return std::visit([](const auto& each) { return ToJson(each); }, op);
}

template <typename Item>
Json Join(const std::vector<Item>& items) {
  std::string joined;
  for (const Item& item : items) {
    COPPICE_ASSIGN_OR_RETURN(const std::string json, ToJson(item));
    if (!joined.empty()) joined += ',';
    joined += json;
  }
  return joined;
}

Json ToJson(const mvcc::TxnOp& op) {
  COPPICE_ASSIGN_OR_RETURN(const std::string compares, Join(op.compares));
  COPPICE_ASSIGN_OR_RETURN(const std::string success, Join(op.success));
  COPPICE_ASSIGN_OR_RETURN(const std::string failure, Join(op.failure));
  return fmt::format(R"({{"type":"txn","compares":[{}],"success":[{}],"failure":[{}]}})", compares,
                     success, failure);
}

Json ToJson(const mvcc::CompactOp& op) {
  return fmt::format(R"({{"type":"compact","number":{}}})", op.revision);
}

Json ToJson(const mvcc::LeaseGrantOp& op) {
  return fmt::format(R"({{"type":"grant","lease":{}}})", op.id);
}

Json ToJson(const mvcc::LeaseRevokeOp& op) {
  return fmt::format(R"({{"type":"revoke","lease":{}}})", op.id);
}

Status Print(const Entry& entry) {
  if (entry.kind() != RecordKind::kCommand) return OkStatus();
  mvcc::Command command;
  if (!mvcc::DecodeCommand(entry.payload(), command)) {
    return MakeStatus(StatusCode::kDataLoss, "the command is malformed");
  }
  if (std::holds_alternative<mvcc::LeaseCheckpointOp>(command)) return OkStatus();  // no request
  COPPICE_ASSIGN_OR_RETURN(const std::string json,
                           std::visit([](const auto& op) { return ToJson(op); }, command));
  std::puts(json.c_str());
  return OkStatus();
}

int Run(const std::string& data_directory) {
  bool failed = false;
  const Status read = loadgen::ReadSurvivingLog(data_directory, [&](const EntryPtr& entry, Index) {
    const Status printed = Print(*entry);
    if (printed.ok()) return;
    fmt::print(stderr, "entry {}: {}\n", entry->index().value(), printed.ToString());
    failed = true;
  });
  if (!read.ok()) fmt::print(stderr, "{}\n", read.ToString());
  return failed || !read.ok() || std::fflush(stdout) != 0 ? 1 : 0;
}

}  // namespace
}  // namespace coppice

int main(int argc, char** argv) {
  if (argc == 2) return coppice::Run(argv[1]);
  std::fputs("usage: log-requests DATA_DIR\n", stderr);
  return 2;
}
