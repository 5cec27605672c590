#include "common/mvcc/kvs_builder.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "common/base/coding.h"

namespace coppice::mvcc {
namespace {

// What a KeyValue without a value has besides the key: five tags, a length and four numbers.
constexpr std::size_t kHeadOverheadMax = std::size_t{5} * (1 + kVarintSizeMax);

}  // namespace

bool KvsBuilder::Add(const Slot& slot, const Version& version) {
  const Record* const record = version.record;
  std::size_t size = version.superseded_size;
  if (record != nullptr) {
    size = keys_only_ ? record->encoded_without_value().size() : record->encoded_size();
  } else {
    if (state_.effort != nullptr && !state_.effort->MayReadRow()) return false;
    if (keys_only_) size = std::min(size, slot.record->key().size() + kHeadOverheadMax);
    wanted_.push_back({version.id, places_.size()});
  }
  if (state_.effort != nullptr && !state_.effort->Copied(size)) return false;
  places_.push_back({record, bytes_, size});
  bytes_ += FramedSize(size);
  return places_.size() < kKeysMax || Flush();
}

bool KvsBuilder::Flush() {
  const std::size_t start = out_.size();
  out_.resize(start + std::exchange(bytes_, 0));
  char* const base = out_.data() + start;
  const auto fill = [base](Place& place, std::string_view kv) {
    if (kv.size() > place.size) return false;
    place.size = kv.size();
    base[place.offset] = kKvsTag;
    std::memcpy(WriteVarint(base + place.offset + 1, kv.size()), kv.data(), kv.size());
    return true;
  };
  const bool read = state_.rows.GetMany(wanted_, state_.effort, [&](auto at, const auto& row) {
    return fill(places_[at], keys_only_ ? row.encoded_without_value : row.encoded);
  });
  if (!read) return false;
  std::size_t end = 0;  // places that were too large are closed up
  for (Place& place : places_) {
    if (!state_.Spend(static_cast<std::int64_t>(1 + place.size / 1024))) return false;
    if (place.record != nullptr) {
      RecordPtr loaded;
      const Record* const shown =
          keys_only_ ? place.record : WithValue(state_, *place.record, loaded);
      if (shown == nullptr) return false;
      place.offset = end;
      const bool fits = fill(place, keys_only_ ? shown->encoded_without_value() : shown->encoded());
      COPPICE_CHECK(fits, "a head knows the size of its row");
    }
    if (place.offset != end) std::memmove(base + end, base + place.offset, FramedSize(place.size));
    end += FramedSize(place.size);
  }
  out_.resize(start + end);
  places_.clear();
  wanted_.clear();
  return true;
}

}  // namespace coppice::mvcc
