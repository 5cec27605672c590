#pragma once

#include <string_view>

#include "common/mvcc/kv_engine.h"

namespace coppice::mvcc {

struct ScannedRows {  // as in KvEngine::Scan
  KvEngine::Family family;
  std::string_view begin;
  std::string_view end;
};

// Scans `base` and the ordered map `newer` together, in key order. An element of `newer` hides the
// row with its key, and goes to `visit_newer`. The scan ends when either visitor returns false.
template <typename VisitBase, typename Map, typename VisitNewer>
Status ScanOverlay(const KvSnapshot& base, const ScannedRows& rows, const VisitBase& visit_base,
                   const Map& newer, const VisitNewer& visit_newer) {
  auto next = newer.lower_bound(rows.begin);
  bool more = true;
  COPPICE_RETURN_IF_ERROR(base.Scan(rows.family, rows.begin, rows.end, [&](auto key, auto value) {
    bool replaced = false;
    for (; more && next != newer.end() && next->first <= key; ++next) {
      replaced = next->first == key;
      more = visit_newer(next->first, next->second);
    }
    if (more && !replaced) more = visit_base(key, value);
    return more;
  }));
  for (; more && next != newer.end() && (rows.end.empty() || next->first < rows.end); ++next) {
    more = visit_newer(next->first, next->second);
  }
  return OkStatus();
}

}  // namespace coppice::mvcc
