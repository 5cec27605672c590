#include "common/mvcc/etcd_row.h"

#include "common/base/coding.h"

namespace coppice::mvcc {

std::string EtcdKey(RowId id, bool tombstone, std::string buffer) {
  buffer.resize(tombstone ? 18 : 17);
  SetLe(buffer.data(), __builtin_bswap64(static_cast<std::uint64_t>(id.main)));
  buffer[8] = '_';
  SetLe(buffer.data() + 9, __builtin_bswap64(id.sub));
  if (tombstone) buffer.back() = 't';
  return buffer;
}

std::string_view EtcdValue(const RecordView& record, std::string& buffer) {
  const Record::Fields& fields = record.fields;
  if (!record.tombstone && fields.lease == 0) return record.encoded;
  buffer.clear();
  PutBytesField(buffer, 1, fields.key);
  if (record.tombstone) return buffer;
  PutIntField(buffer, 2, static_cast<std::uint64_t>(fields.create));
  PutIntField(buffer, 3, static_cast<std::uint64_t>(fields.id.main));
  PutIntField(buffer, 4, static_cast<std::uint64_t>(fields.version));
  PutBytesField(buffer, 5, fields.value);
  PutIntField(buffer, 6, static_cast<std::uint64_t>(fields.lease));
  return buffer;
}

}  // namespace coppice::mvcc
