#include "test/check/check_connections.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <vector>

namespace coppice::loadgen {
namespace {

void CheckConnection(std::vector<const Record*> by_end, Micros wait, CheckReport& report) {
  std::vector<const Record*> by_invoke = by_end;
  std::stable_sort(by_end.begin(), by_end.end(),
                   [](const Record* a, const Record* b) { return a->end < b->end; });
  std::stable_sort(by_invoke.begin(), by_invoke.end(),
                   [](const Record* a, const Record* b) { return a->invoke < b->invoke; });
  const Record* newest = nullptr;
  const Record* written = nullptr;
  auto returned = by_end.begin();
  for (const Record* read : by_invoke) {
    for (; returned != by_end.end() && (*returned)->end < read->invoke; ++returned) {
      const Record*& last = (*returned)->kind == RecordKind::kGet ? newest : written;
      if (last == nullptr || (*returned)->revision >= last->revision) last = *returned;
    }
    if (read->kind != RecordKind::kGet) continue;
    if (WithoutLease(read->mode) == ReadMode::kLinearizable) continue;
    if (written != nullptr && read->revision < written->revision) {
      report.Add("connection-writes",
                 fmt::format("connection {} had written {}\n  but {}", read->connection,
                             FormatRecord(*written), FormatRecord(*read)));
    }
    if (newest == nullptr || read->revision >= newest->revision) continue;
    if (read->end - newest->invoke >= wait) continue;
    report.Add("connection-reads",
               fmt::format("connection {} had returned {}\n  but {}", read->connection,
                           FormatRecord(*newest), FormatRecord(*read)));
  }
}

}  // namespace

void CheckConnections(const History& history, Micros wait, CheckReport& report) {
  std::map<std::uint64_t, std::vector<const Record*>> calls;
  for (const Record& record : history) {
    if (!IsCall(record) || record.outcome != RecordOutcome::kOk) continue;
    if (record.connection != 0) calls[record.connection].push_back(&record);
  }
  for (const auto& [connection, its_calls] : calls) CheckConnection(its_calls, wait, report);
}

}  // namespace coppice::loadgen
