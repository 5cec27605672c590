#include "loadgen/generator/wire.h"

#include "common/base/coding.h"

namespace coppice::loadgen {
namespace {

constexpr std::uint32_t kKvsField = 2;

// Calls `field(number, varint, bytes)` for each field; one of the two has the value.
template <typename Field>
bool ForEach(std::string_view message, Field&& field) {
  WireReader reader(message);
  for (WireField next; reader.Next(next);) {
    if (!field(next.number, next.varint, next.bytes)) return false;
  }
  return !reader.failed();
}

bool ScanHeader(std::string_view bytes, Revision& revision) {
  return ForEach(bytes, [&](std::uint32_t number, std::uint64_t varint, std::string_view) {
    if (number == 3) revision = static_cast<Revision>(varint);
    return true;
  });
}

bool ScanKeyValue(std::string_view bytes, KeyValueView& kv) {
  kv = KeyValueView();
  return ForEach(bytes, [&](std::uint32_t number, std::uint64_t varint, std::string_view value) {
    if (number == 1) kv.key = value;
    if (number == 3) kv.mod_revision = static_cast<Revision>(varint);
    if (number == 4) kv.version = static_cast<std::int64_t>(varint);
    if (number == 5) kv.value = value;
    return true;
  });
}

}  // namespace

const std::string_view kPutPath = "/etcdserverpb.KV/Put";
const std::string_view kTxnPath = "/etcdserverpb.KV/Txn";
const std::string_view kRangePath = "/etcdserverpb.KV/Range";
const std::string_view kWatchPath = "/etcdserverpb.Watch/Watch";

void EncodePut(std::string& out, std::string_view key, std::string_view value) {
  out.clear();
  PutBytesField(out, 1, key);
  PutBytesField(out, 2, value);
}

void EncodeUpdate(std::string& out, std::string_view key, std::string_view value) {
  std::string part;
  PutIntField(part, 1, 3);  // NOT_EQUAL
  PutIntField(part, 2, 2);  // MOD
  PutBytesField(part, 3, key);
  PutIntField(part, 6, 1);  // the empty store's revision, which no key has
  out.clear();
  PutBytesField(out, 1, part);
  const auto add_operation = [&](std::uint32_t branch, std::uint32_t kind) {
    std::string operation;
    PutBytesField(operation, kind, part);
    PutBytesField(out, branch, operation);
  };
  EncodePut(part, key, value);
  add_operation(2, 2);  // success, request_put
  EncodeGet(part, key, /*serializable=*/false);
  add_operation(3, 1);  // failure, request_range
}

void EncodeGet(std::string& out, std::string_view key, bool serializable,
               std::string_view range_end, std::uint64_t limit) {
  out.clear();
  PutBytesField(out, 1, key);
  if (!range_end.empty()) PutBytesField(out, 2, range_end);
  if (limit > 0) PutIntField(out, 3, limit);
  PutIntField(out, 7, serializable ? 1 : 0);
}

void EncodeWatchCreate(std::string& out, const WatchCreate& create) {
  std::string body;
  PutBytesField(body, 1, create.key);
  PutBytesField(body, 2, create.range_end);
  PutIntField(body, 3, static_cast<std::uint64_t>(create.start_revision));
  PutIntField(body, 6, create.prev_kv ? 1 : 0);
  PutIntField(body, 7, static_cast<std::uint64_t>(create.watch_id));
  out.clear();
  PutBytesField(out, 1, body);
}

bool ScanPutReply(std::string_view message, Revision& revision) {
  revision = 0;
  return ForEach(message, [&](std::uint32_t number, std::uint64_t, std::string_view bytes) {
    return number != 1 || ScanHeader(bytes, revision);
  });
}

bool ScanUpdateReply(std::string_view message, Revision& revision) {
  revision = 0;
  bool succeeded = false;
  const bool valid =
      ForEach(message, [&](std::uint32_t number, std::uint64_t varint, std::string_view bytes) {
        if (number == 2) succeeded = varint != 0;
        return number != 1 || ScanHeader(bytes, revision);
      });
  return valid && succeeded;
}

bool ScanRangeReply(std::string_view message, RangeReply& reply) {
  reply = RangeReply();
  return ScanListReply(message, reply.revision, [&reply](const KeyValueView& kv) {
    ++reply.kvs;
    reply.kv = kv;
    return true;
  });
}

bool ScanListReply(std::string_view message, Revision& revision,
                   absl::FunctionRef<bool(const KeyValueView&)> accept) {
  return ForEach(message, [&](std::uint32_t number, std::uint64_t, std::string_view bytes) {
    if (number == 1) return ScanHeader(bytes, revision);
    KeyValueView kv;
    return number != kKvsField || (ScanKeyValue(bytes, kv) && accept(kv));
  });
}

bool ScanWatchReply(std::string_view message, WatchReply& reply) {
  reply = WatchReply();
  return ForEach(message, [&](std::uint32_t number, std::uint64_t varint, std::string_view bytes) {
    switch (number) {
      case 1:
        return ScanHeader(bytes, reply.revision);
      case 2:
        reply.watch_id = static_cast<std::int64_t>(varint);
        return true;
      case 3:
        reply.created = varint != 0;
        return true;
      case 4:
        reply.canceled = varint != 0;
        return true;
      case 5:
        reply.compact_revision = static_cast<Revision>(varint);
        return true;
      case 6:
        reply.cancel_reason = bytes;
        return true;
      case 11:
        if (reply.events.empty()) reply.events = message;
        return true;
      default:
        return true;
    }
  });
}

bool NextEvent(std::string_view& rest, EventView& event) {
  WireReader reader(rest);
  for (WireField next; reader.Next(next);) {
    if (next.number != 11 || next.type != WireType::kBytes) continue;
    rest.remove_prefix(rest.size() - reader.left());
    event = EventView();
    return ForEach(next.bytes,
                   [&](std::uint32_t field, std::uint64_t varint, std::string_view value) {
                     if (field == 1) event.is_delete = varint == 1;
                     return field != 2 || ScanKeyValue(value, event.kv);
                   });
  }
  if (!reader.failed()) rest = {};
  return false;
}

}  // namespace coppice::loadgen
