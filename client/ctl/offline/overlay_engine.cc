#include "client/ctl/offline/overlay_engine.h"

#include <vector>

#include "common/mvcc/overlay_scan.h"

namespace coppice::ctl {

Status OverlayEngine::Apply(std::span<const Write> batch) {
  std::vector<std::optional<Spool::Place>> places(batch.size());
  for (std::size_t i = 0; i < batch.size(); ++i) {
    if (batch[i].erase) continue;
    if (const Outcome failed = rows_->values->Add(batch[i].value, places[i].emplace())) {
      return MakeStatus(StatusCode::kInternal, failed->message);
    }
  }
  for (std::size_t i = 0; i < batch.size(); ++i) {
    rows_->written[static_cast<std::size_t>(batch[i].family)][batch[i].key] = places[i];
  }
  return OkStatus();
}

Status OverlayEngine::Get(Family family, std::string_view key, std::string& value) const {
  bool found = false;
  COPPICE_RETURN_IF_ERROR(Scan(family, key, std::string(key) + '\0', [&](auto, auto bytes) {
    value = bytes;
    found = true;
    return false;
  }));
  return found ? OkStatus() : MakeStatus(StatusCode::kNotFound, "the store has no such row");
}

Status OverlayEngine::Rows::Scan(Family family, std::string_view begin, std::string_view end,
                                 const Visitor& visit) const {
  const auto& newer = written[static_cast<std::size_t>(family)];
  Outcome failed;
  std::string buffer;
  const auto visit_newer = [&](std::string_view key, const std::optional<Spool::Place>& place) {
    if (!place) return true;
    failed = values->Read(*place, buffer);
    return !failed && visit(key, buffer);
  };
  COPPICE_RETURN_IF_ERROR(
      mvcc::ScanOverlay(*base, {family, begin, end}, visit, newer, visit_newer));
  return failed ? MakeStatus(StatusCode::kInternal, failed->message) : OkStatus();
}

}  // namespace coppice::ctl
