#pragma once

#include <string>
#include <string_view>

#include "common/mvcc/record_view.h"

namespace coppice::mvcc {

// How etcd stores a version of a key in its bucket `key` (etcd server/storage/mvcc/revision.go,
// api/mvccpb/kv.proto). Backups are made of such rows, and HashKV hashes them.

// The revision, the version's place in its transaction, and whether it is a deletion. The result
// reuses the memory of `buffer`.
std::string EtcdKey(RowId id, bool tombstone, std::string buffer = {});
// An encoded mvccpb.KeyValue with its fields in the order of their numbers. The bytes are the
// record's own where they are the same, else they are made in `buffer`.
std::string_view EtcdValue(const RecordView& record, std::string& buffer);

}  // namespace coppice::mvcc
