// Key ranges, coppice-* metadata, listeners' defaults, addresses, durations, limits files and PROXY
// protocol headers: what is accepted means one thing, written out and read again it is the same,
// and errors are one line.

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/api/duration.h"
#include "common/api/metadata.h"
#include "common/api/urls.h"
#include "common/base/check.h"
#include "common/io/transport/envelope.h"
#include "common/mvcc_types/key_range.h"
#include "common/process/flags/limits_parser.h"
#include "common/rpc/framing.h"
#include "common/rpc/proxy_header.h"
#include "common/rpc/server.h"
#include "common/trace/context.h"
#include "fuzz/input.h"
#include "fuzz/target.h"

namespace coppice::fuzz {
namespace {

using mvcc::KeyRange;

// etcd's words for a range, one key at a time (proto/etcd/rpc.proto, RangeRequest.range_end).
bool Names(std::string_view key, std::string_view range_end, std::string_view probe) {
  if (range_end.empty()) return probe == key;
  if (range_end == std::string_view("\0", 1)) return probe >= key;
  return probe >= key && probe < range_end;
}

void CheckRanges(Input& input) {
  const std::string_view key = input.Chunk();
  const std::string_view range_end = input.Chunk();
  const std::string_view other_key = input.Chunk();
  const std::string_view other_end = input.Chunk();
  const KeyRange range = KeyRange::FromWire(key, range_end);
  const KeyRange other = KeyRange::FromWire(other_key, other_end);
  bool both = false;
  const std::string probes[] = {
      std::string(key),       std::string(range_end),  std::string(other_key),
      std::string(other_end), std::string(key) + '\0', std::string(other_key) + '\0',
      std::string(),          std::string(1, '\0'),    std::string(key) + '\xff'};
  for (const std::string& probe : probes) {
    COPPICE_CHECK(range.Contains(probe) == Names(key, range_end, probe));
    COPPICE_CHECK(!range.Empty() || !range.Contains(probe));
    COPPICE_CHECK(!range.SingleKey() || range.Contains(probe) == (probe == range.begin));
    both = both || (range.Contains(probe) && other.Contains(probe));
  }
  // Two ranges that overlap share the larger of their beginnings, which is one of the probes.
  COPPICE_CHECK(range.Overlaps(other) == both);
  COPPICE_CHECK(other.Overlaps(range) == both);
  COPPICE_CHECK(!range.unbounded || range.end.empty());
}

void CheckOneLine(const Status& status) {
  COPPICE_CHECK(!status.ok() && status.code() == StatusCode::kInvalidArgument);
  COPPICE_CHECK(!MessageOf(status).empty());
}

// The invariants of common/base/consistency.h, and that the internal wire keeps it.
void CheckConsistency(const Consistency& c) {
  COPPICE_CHECK(!c.max_staleness || c.mode == ReadMode::kBounded);
  COPPICE_CHECK(c.mode != ReadMode::kBounded || c.max_staleness || c.min_revision != 0);
  COPPICE_CHECK(!c.max_staleness || *c.max_staleness >= 0);
  COPPICE_CHECK(c.min_revision >= 0);
  io::Envelope sent;
  sent.consistency = c;
  std::string bytes;
  io::PutEnvelope(bytes, sent);
  std::string_view rest = bytes;
  io::Envelope received;
  COPPICE_CHECK(io::ReadEnvelope(rest, received) && rest.empty());
  COPPICE_CHECK(received.consistency == c);
}

void CheckMetadata(Input& input) {
  rpc::Metadata metadata;
  const std::uint8_t flags = input.Byte();
  metadata.values[api::kConsistencyKey] = input.Chunk();
  metadata.values[api::kMaxStalenessKey] = input.Chunk();
  metadata.values[api::kMinRevisionKey] = input.Chunk();
  metadata.unknown_key = (flags & 1) != 0 ? input.Chunk() : std::string_view();
  metadata.any_key = !metadata.values[api::kConsistencyKey].empty() ||
                     !metadata.values[api::kMaxStalenessKey].empty() ||
                     !metadata.values[api::kMinRevisionKey].empty() ||
                     !metadata.unknown_key.empty();
  metadata.flag = (flags & 2) != 0;
  ListenerDefault by_listener;
  if (!api::ParseListenerDefault(input.Chunk(), by_listener).ok()) by_listener = {};
  CheckConsistency(by_listener);
  Consistency out;
  const Status status = api::ResolveConsistency(metadata, (flags & 4) != 0, by_listener, out);
  if (!status.ok()) return CheckOneLine(status);
  CheckConsistency(out);
  COPPICE_CHECK(metadata.unknown_key.empty());
  COPPICE_CHECK(out.trailers == metadata.any_key && out.require_leader == metadata.flag);
}

void CheckLine(const Status& status) {
  CheckOneLine(status);
  for (const char c : MessageOf(status)) {
    COPPICE_CHECK(static_cast<unsigned char>(c) >= ' ', "a flag's error is one line");
  }
}

void CheckUrls(Input& input) {
  const std::string_view text = input.Chunk();
  const auto url = api::ParseUrl("--flag", text);
  if (url.ok()) {
    const auto again = api::ParseUrl("--flag", url->ToString());
    COPPICE_CHECK(again.ok() && *again == *url);
  } else {
    CheckLine(url.status());
  }
  const auto urls = api::ParseUrls("--flag", text);
  if (!urls.ok()) CheckLine(urls.status());
  COPPICE_CHECK(!urls.ok() || !urls->empty());
  COPPICE_CHECK(!url.ok() || (urls.ok() && urls->size() == 1 && urls->front() == *url) ||
                text.find(',') != std::string_view::npos);
  const auto named = api::ParseNamedUrls("--flag", text);
  if (!named.ok()) CheckLine(named.status());
  const auto listen = api::ParseListenUrls("--flag", text);
  if (!listen.ok()) return CheckLine(listen.status());
  for (const api::ListenUrl& one : *listen) CheckConsistency(one.default_consistency);
}

void CheckDurations(Input& input) {
  const std::string_view text = input.Chunk();
  Micros duration = 0;
  if (api::ParseDuration(text, duration)) {
    COPPICE_CHECK(duration >= 0);
    Micros again = 0;
    COPPICE_CHECK(api::ParseDuration(api::FormatDuration(duration), again));
    COPPICE_CHECK(again >= duration && again < duration + kMillisecond, "rounded up");
  }
  if (const auto timeout = rpc::ParseTimeout(text); timeout.has_value()) {
    COPPICE_CHECK(*timeout >= 0);
    const auto again = rpc::ParseTimeout(rpc::FormatTimeout(*timeout));
    // What is written has eight digits at most, so that the longest ones are cut.
    COPPICE_CHECK(again.has_value() && (*again >= *timeout || *again == 99'999'999 * kSecond));
  }
  std::string encoded;
  rpc::AppendPercentEncoded(encoded, text);
  COPPICE_CHECK(rpc::PercentDecode(encoded) == text);
  for (const char c : encoded) COPPICE_CHECK(c >= ' ' && c <= '~');
  COPPICE_CHECK(rpc::PercentDecode(text).size() <= text.size());
}

void CheckTraceContexts(Input& input) {
  const std::string_view text = input.Chunk();
  const std::vector<trace::Context> contexts = trace::DecodeContexts(text);
  COPPICE_CHECK(trace::DecodeContexts(trace::EncodeContexts(contexts)) == contexts);
  const auto parent = trace::ParseTraceparent(text);
  if (!parent) return;
  const trace::Context& ids = parent->context;
  COPPICE_CHECK(ids.has_trace() && ids.span != 0);
  COPPICE_CHECK(text.substr(2).starts_with(
      fmt::format("-{:016x}{:016x}-{:016x}-", ids.trace_high, ids.trace_low, ids.span)));
}

std::string LimitLine(const load::Limit& limit) {
  std::string out = limit.name;
  if (!limit.user.empty()) {
    out += " user=\"";
    for (const char c : limit.user) out += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    out += '"';
  }
  if (limit.network) {
    out += " network=";
    for (const std::uint64_t half : {limit.network->first.high, limit.network->first.low}) {
      for (const int shift : {48, 32, 16, 0}) out += fmt::format("{:x}:", half >> shift & 0xffff);
    }
    out.pop_back();
    out += fmt::format("/{}", limit.network->bits);
  }
  if (limit.requests != 0) out += fmt::format(" requests={}", limit.requests);
  if (limit.bytes != 0) out += fmt::format(" bytes={}", limit.bytes);
  return out + '\n';
}

void CheckLimitsFile(std::string_view text) {
  const auto limits = process::ParseLimits(text);
  if (!limits.ok()) {
    COPPICE_CHECK(MessageOf(limits.status()).starts_with("line "));
    return CheckLine(limits.status());
  }
  std::string written;
  for (const load::Limit& limit : *limits) {
    COPPICE_CHECK(std::ranges::count(*limits, limit.name, &load::Limit::name) == 1);
    COPPICE_CHECK(!limit.user.empty() || limit.network.has_value());
    COPPICE_CHECK(limit.requests > 0 || (limit.requests == 0 && limit.bytes > 0));
    COPPICE_CHECK(!limit.network || (limit.network->bits >= 0 && limit.network->bits <= 128));
    written += LimitLine(limit);
  }
  const auto again = process::ParseLimits(written);
  COPPICE_CHECK(again.ok() && *again == *limits);
}

// The acceptor relies on this: how the bytes are split does not change where the header ends.
void CheckProxyHeader(std::string_view bytes) {
  const auto header = rpc::ParseProxyHeader(bytes);
  if (!header.ok()) return CheckLine(header.status());
  COPPICE_CHECK(header->size <= std::min(bytes.size(), rpc::ProxyHeader::kBytesMax));
  COPPICE_CHECK(header->size != 0 || bytes.size() < rpc::ProxyHeader::kBytesMax);
  for (std::size_t size = 0; size <= header->size; ++size) {
    const auto part = rpc::ParseProxyHeader(bytes.substr(0, size));
    COPPICE_CHECK(part.ok() && part->size == (size == header->size ? size : 0));
  }
}

void Run(std::string_view bytes) {
  Input input(bytes);
  const std::uint8_t kind = input.Byte();
  if (kind == 6) return CheckProxyHeader(input.Rest());
  switch (kind % 6) {
    case 0:
      return CheckRanges(input);
    case 1:
      return CheckMetadata(input);
    case 2:
      return CheckUrls(input);
    case 4:
      return CheckTraceContexts(input);
    case 5:
      return CheckLimitsFile(input.Rest());
    default:
      return CheckDurations(input);
  }
}

std::string Seed(char kind, const std::vector<std::string>& chunks) {
  std::string out(1, kind);
  if (kind == 1) out.push_back(0);
  for (const std::string& chunk : chunks) PutChunk(out, chunk);
  return out;
}

std::vector<std::string> Seeds() {
  const std::string zero(1, '\0');
  return {
      Seed(0, {"a", "", "a", zero}),
      Seed(0, {"a", "b", "a" + zero, "c"}),
      Seed(0, {zero, zero, "z", "a"}),
      Seed(1, {"bounded", "250ms", "", ""}),
      Seed(1, {"linearizable", "", "cdf818194e3a8c32/42", "consistency=serializable"}),
      Seed(1, {"leased", "", "7", "consistency=leased"}),
      Seed(1, {"", "2s", "7", "consistency=bounded&max-staleness=500ms"}),
      Seed(1, {"serializable", "", "", ""}),
      Seed(2, {"http://127.0.0.1:2379"}),
      Seed(2, {"http://[::1]:2379,http://host-1.example:1/"}),
      Seed(2, {"v1=http://127.0.0.1:2380,v2=http://[fe80::1%eth0]:12380"}),
      Seed(2, {"http://0.0.0.0:2379?consistency=bounded&max-staleness=500ms"}),
      Seed(2, {"http://h:1?consistency=a\nb"}),
      Seed(3, {"250ms"}),
      Seed(3, {"99999999H"}),
      Seed(3, {"10u"}),
      Seed(3, {"a %41 message\n\xff"}),
      Seed(4, {"00-0123456789abcdeffedcba9876543210-00f0e0d0c0b0a090-01"}),
      "\5# NAME WHO\nbatch user=etl requests=0.5 bytes=10MiB\r\nall network=10.2.0.0/16 bytes=1k\n",
      "\5\xef\xbb\xbfjob user=\"a \\\"b\\\" #\" network=fd00::7/64 requests=1e3 # comment\r",
      "\5a user=b requests=1\nc network=\x1b\xff/33 bytes=1\n",
      "\6PROXY TCP4 192.0.2.1 10.0.0.1 4000 2379\r\nPRI",
      "\6PROXY TCP6 fd00::7 ::1 4000 2379\r\n",
      "\6\r\n\r\n" + zero + "\r\nQUIT\n\x21\x11" + zero + "\x0csrc.dst.spdpPRI",
  };
}

}  // namespace

Target KeysTarget() {
  return {"keys", Run, Seeds};
}

}  // namespace coppice::fuzz
