#include "common/node/requests/write_cost.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <variant>

#include "common/base/memory_plan.h"
#include "common/compat/write_responses.h"

namespace coppice::node {
namespace {

constexpr std::uint64_t kUnbudgetedResultBytes = 64U << 10;
// Later writes wait while a result is built, however large the budget is.
constexpr std::uint64_t kWriteResultBytesMax = 256U << 20;
// Every replica stores the values that ignore_value writes again, whatever its own budget.
constexpr std::uint64_t kRewrittenBytesMax = 16U << 20;

// Whether a command or an operation has a put with ignore_value, in any branch.
struct RewritesValue {
  bool operator()(const mvcc::PutOp& put) const { return put.ignore_value; }
  bool operator()(const std::unique_ptr<mvcc::TxnOp>& txn) const { return (*this)(*txn); }
  bool operator()(const mvcc::TxnOp& txn) const {
    const auto rewrites = [this](const mvcc::Op& op) { return std::visit(*this, op); };
    return std::ranges::any_of(txn.success, rewrites) || std::ranges::any_of(txn.failure, rewrites);
  }
  bool operator()(const auto& /*other*/) const { return false; }
};

[[gnu::noinline]] Status TooManyKeys(const mvcc::CommandCost& cost) {
  if (cost.keys > cost.keys_that_fit) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("coppice: deleting this many keys at once would exceed "
                                  "--memory-limit: delete at most {} keys in one request, and "
                                  "compact before the next",
                                  cost.keys_that_fit));
  }
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("etcdserver: the compares, ranges and deletes of a transaction "
                                "that writes may pass over {} keys in all: use several requests, "
                                "or smaller ranges",
                                mvcc::kCommandKeysMax));
}

[[gnu::noinline]] Status CheckResultBytes(const mvcc::Command& command, std::uint64_t bytes,
                                          const Budget* memory,
                                          const replica::ClusterVersion& versions) {
  if (bytes > kRewrittenBytesMax && std::visit(RewritesValue(), command)) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("etcdserver: a request with ignore_value may rewrite and return "
                                  "{}, and this one would take up to {}: use several requests",
                                  FormatMiB(kRewrittenBytesMax), FormatMiB(bytes)));
  }
  if (bytes > kWriteResultBytesMax) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("etcdserver: a request that writes may return {}, and this one "
                                  "would return up to {}: read with Range requests, or ask for "
                                  "less with prev_kv",
                                  FormatMiB(kWriteResultBytesMax), FormatMiB(bytes)));
  }
  // Not by the cluster version, which is also the previous one while a new node has not reported.
  const auto needs_small = [](const auto& node) {
    return compat::NeedsSmallWriteResponses(node.second);
  };
  if (bytes > compat::kWriteResponseBytesMax && std::ranges::any_of(versions.nodes, needs_small)) {
    return MakeStatus(
        StatusCode::kInvalidArgument,
        fmt::format("etcdserver: a request that writes may return {} until every node "
                    "is upgraded, and this one would return up to {}",
                    FormatMiB(compat::kWriteResponseBytesMax), FormatMiB(bytes)));
  }
  if (memory == nullptr || bytes <= memory->left() / 8) return OkStatus();
  return MakeStatus(
      StatusCode::kResourceExhausted,
      fmt::format("this request would return up to {}, but a write may return only "
                  "an eighth of the leader's free memory budget, which is {} of {}: "
                  "ask for less, retry later, or raise --memory-limit or "
                  "--memory-budget",
                  FormatMiB(bytes), FormatMiB(memory->left()), FormatMiB(memory->limit())));
}

}  // namespace

Status CheckWriteCost(const mvcc::Command& command, const mvcc::CommandCost& cost,
                      const Budget* memory, const replica::ClusterVersion& versions) {
  if (cost.too_many_keys || cost.keys > cost.keys_that_fit) return TooManyKeys(cost);
  if (cost.bytes <= kUnbudgetedResultBytes) return OkStatus();
  return CheckResultBytes(command, cost.bytes, memory, versions);
}

}  // namespace coppice::node
