#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/mvcc_types/ops.h"

namespace coppice::mvcc {

// The Store's own keys in KvEngine::Family::kMeta (docs/internals/formats.md); a caller's
// MetaWrites have other prefixes.
constexpr std::string_view kMetaPrefix = "mvcc/";
constexpr std::string_view kMetaFormat = "mvcc/format";    // kFormatVersion, decimal
constexpr std::string_view kMetaApplied = "mvcc/applied";  // AppliedMark
constexpr std::string_view kMetaCompact = "mvcc/compact";  // compact revision, 8 bytes
constexpr std::string_view kMetaAlarms = "mvcc/alarm/";    // + type u8, member u64: "1"
constexpr std::string_view kMetaLeases = "mvcc/lease/";    // + id u64, big-endian: EncodeLease
constexpr std::string_view kMetaAttachment = "mvcc/attachment";  // EncodeAttachment
constexpr int kFormatVersion = 1;                                // of a new store
// A store moves to a later format with the first entry that needs it, so that older releases refuse
// to open it. state::Machine does that; kMetaFormat is the only key here that it may write.
constexpr int kFormatVersionMax = 4;

struct AppliedMark {
  Index applied;
  Term term;
  Revision revision = 1;
};
std::string EncodeApplied(const AppliedMark& mark);
bool DecodeApplied(std::string_view bytes, AppliedMark& mark);
std::string EncodeRevision(Revision revision);
bool DecodeRevision(std::string_view bytes, Revision& revision);
std::string AlarmKey(AlarmType type, NodeId member);
bool ParseAlarmKey(std::string_view key, AlarmType& type, NodeId& member);
std::string LeaseKey(std::int64_t id);
bool ParseLeaseKey(std::string_view key, std::int64_t& id);

}  // namespace coppice::mvcc
