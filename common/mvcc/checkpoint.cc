#include "common/mvcc/checkpoint.h"

#include <algorithm>
#include <cctype>

#include "common/mvcc/kv_engine.h"

namespace coppice::mvcc {

bool IsCheckpointFileName(std::string_view name) {
  constexpr std::size_t kBytesMax = 64;
  const auto plain = [](unsigned char c) { return std::isalnum(c) != 0 || c == '-' || c == '.'; };
  return !name.empty() && name.size() <= kBytesMax && name.front() != '.' &&
         std::all_of(name.begin(), name.end(), plain);
}

StatusOr<std::unique_ptr<Checkpoint>> KvEngine::TakeCheckpoint() {
  return MakeStatus(StatusCode::kUnimplemented, "this engine has no files");
}

StatusOr<AppliedMark> ReadAppliedMark(const KvSnapshot& rows) {
  AppliedMark mark;
  bool good = true;
  COPPICE_RETURN_IF_ERROR(
      rows.Scan(KvEngine::Family::kMeta, kMetaApplied, "", [&](auto key, auto value) {
        if (key == kMetaApplied) good = DecodeApplied(value, mark);
        return false;
      }));
  if (!good) return MakeStatus(StatusCode::kDataLoss, "store: bad applied mark");
  return mark;
}

}  // namespace coppice::mvcc
