#pragma once

#include <string_view>

#include "common/mvcc/record.h"

namespace coppice::mvcc {

// RecordView is a checked version of a key in bytes that it does not own. Code that looks at each
// row once uses it instead of a Record, which costs an allocation and a copy.
struct RecordView {
  Record::Fields fields;
  std::string_view encoded;
  std::string_view encoded_without_value;
  bool tombstone = false;
};

// As Record::Parse. Returns false if `encoded` is malformed.
bool ViewRecord(std::string_view encoded, RowId id, bool tombstone, RecordView& out);

}  // namespace coppice::mvcc
