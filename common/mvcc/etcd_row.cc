#include "common/mvcc/etcd_row.h"

#include "common/base/coding.h"

namespace coppice::mvcc {

std::string EtcdKey(RowId id, bool tombstone) {
  std::string key;
  PutBe64(key, static_cast<std::uint64_t>(id.main));
  key.push_back('_');
  PutBe64(key, id.sub);
  if (tombstone) key.push_back('t');
  return key;
}

std::string_view EtcdValue(const Record& record, std::string& buffer) {
  if (!record.tombstone() && record.lease() == 0) return record.encoded();
  buffer.clear();
  PutBytesField(buffer, 1, record.key());
  if (record.tombstone()) return buffer;
  PutIntField(buffer, 2, static_cast<std::uint64_t>(record.create_revision()));
  PutIntField(buffer, 3, static_cast<std::uint64_t>(record.mod_revision()));
  PutIntField(buffer, 4, static_cast<std::uint64_t>(record.version()));
  PutBytesField(buffer, 5, record.value());
  PutIntField(buffer, 6, static_cast<std::uint64_t>(record.lease()));
  return buffer;
}

}  // namespace coppice::mvcc
