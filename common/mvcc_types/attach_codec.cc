#include "common/mvcc_types/attach_codec.h"

#include <cstdint>
#include <vector>

#include "common/base/coding.h"

namespace coppice::mvcc {
namespace {

void PutSigned(std::string& out, std::uint32_t field, std::int64_t value) {
  PutIntField(out, field, static_cast<std::uint64_t>(value));
}

// Leaves room for arithmetic on revisions.
bool TakeRevision(std::uint64_t number, Revision& out) {
  out = static_cast<Revision>(number);
  return number < std::uint64_t{1} << 62;
}

template <typename Int>
bool TakeNumber(std::uint64_t number, Int& out) {
  out = static_cast<Int>(number);
  return static_cast<std::uint64_t>(out) == number;
}

void PutMirrorRows(std::string& out, std::uint32_t field, const std::vector<MirrorRow>& rows) {
  std::string bytes;
  for (const MirrorRow& row : rows) {
    bytes.clear();
    PutBytesField(bytes, 1, row.key);
    PutSigned(bytes, 2, row.create);
    PutSigned(bytes, 3, row.revision);
    PutSigned(bytes, 4, row.version);
    PutBytesField(bytes, 5, row.value);
    PutSigned(bytes, 6, row.lease);
    PutIntField(bytes, 7, row.sub);
    PutMessageField(out, field, bytes);
  }
}

bool DecodeMirrorRow(std::string_view bytes, MirrorRow& row) {
  const auto take = [&row](std::uint32_t field, std::uint64_t number, std::string_view text) {
    if (field == 1) row.key = text;
    if (field == 2) return TakeRevision(number, row.create);
    if (field == 3) return TakeRevision(number, row.revision);
    if (field == 4) return TakeRevision(number, row.version);
    if (field == 5) row.value = text;
    if (field == 6) return TakeNumber(number, row.lease);
    if (field == 7) return TakeNumber(number, row.sub);
    return field < 7;
  };
  return VisitFields(bytes, take) && row.valid();
}

bool DecodeAttachedLease(std::string_view bytes, Lease& lease) {
  WireReader in(bytes);
  std::uint64_t ttl = 0;
  return in.Fixed(lease.id) && in.Varint(ttl) && in.done() && TakeNumber(ttl, lease.ttl) &&
         lease.id != 0 && lease.ttl > 0;
}

}  // namespace

std::string EncodeAttachment(const Attachment& attachment) {
  std::string out;
  PutIntField(out, 1, static_cast<std::uint64_t>(attachment.mode));
  PutIntField(out, 2, attachment.etcd_cluster);
  PutSigned(out, 3, attachment.index_lead);
  PutSigned(out, 4, attachment.staged_revision);
  PutIntField(out, 5, attachment.staged_sub);
  PutIntField(out, 6, attachment.erased);
  PutSigned(out, 7, attachment.staged_compaction);
  PutIntField(out, 8, attachment.attempts);
  PutIntField(out, 9, attachment.auth_revision);
  PutSigned(out, 10, attachment.verified_revision);
  PutIntField(out, 11, attachment.verified_hash);
  PutBytesField(out, 12, attachment.reason);
  return out;
}

bool DecodeAttachment(std::string_view bytes, Attachment& out) {
  const auto take = [&out](std::uint32_t field, std::uint64_t number, std::string_view text) {
    if (field == 1) return TakeNumber(number, out.mode);
    if (field == 2) return TakeNumber(number, out.etcd_cluster);
    if (field == 3) return TakeNumber(number, out.index_lead);
    if (field == 4) return TakeRevision(number, out.staged_revision);
    if (field == 5) return TakeNumber(number, out.staged_sub);
    if (field == 6) return TakeNumber(number, out.erased);
    if (field == 7) return TakeRevision(number, out.staged_compaction);
    if (field == 8) return TakeNumber(number, out.attempts);
    if (field == 9) return TakeNumber(number, out.auth_revision);
    if (field == 10) return TakeRevision(number, out.verified_revision);
    if (field == 11) return TakeNumber(number, out.verified_hash);
    out.reason = text;
    return field == 12;
  };
  return VisitFields(bytes, take) && out.mode != AttachMode::kNone &&
         out.mode <= AttachMode::kDiverged;
}

std::string EncodeMirror(const MirrorOp& op) {
  std::string out;
  PutMirrorRows(out, 1, op.rows);
  PutSigned(out, 2, op.compaction);
  return out;
}

bool DecodeMirror(std::string_view bytes, MirrorOp& out) {
  return VisitFields(bytes, [&](std::uint32_t field, std::uint64_t number, std::string_view text) {
    if (field == 1) return DecodeMirrorRow(text, out.rows.emplace_back());
    return field == 2 && TakeRevision(number, out.compaction);
  });
}

std::string EncodeAttach(const AttachOp& op) {
  std::string out;
  PutMessageField(out, 1, EncodeAttachment(op.state));
  for (const std::string& key : op.erase) PutMessageField(out, 2, key);
  PutMirrorRows(out, 3, op.rows);
  PutSigned(out, 4, op.revision);
  std::string bytes;
  for (const Lease& lease : op.leases) {
    bytes.clear();
    PutLe(bytes, lease.id);
    PutVarint(bytes, static_cast<std::uint64_t>(lease.ttl));
    PutMessageField(out, 5, bytes);
  }
  return out;
}

bool DecodeAttach(std::string_view bytes, AttachOp& out) {
  const auto take = [&out](std::uint32_t field, std::uint64_t number, std::string_view text) {
    if (field == 1) return DecodeAttachment(text, out.state);
    if (field == 2) return !out.erase.emplace_back(text).empty();
    if (field == 3) return DecodeMirrorRow(text, out.rows.emplace_back());
    if (field == 4) return TakeRevision(number, out.revision);
    return field == 5 && DecodeAttachedLease(text, out.leases.emplace_back());
  };
  return VisitFields(bytes, take) && out.state.mode != AttachMode::kNone;
}

}  // namespace coppice::mvcc
