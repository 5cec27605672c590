#include "common/api/stamp_author.h"

#include <algorithm>

#include "common/base/coding.h"
#include "common/base/printable.h"
#include "common/mvcc_types/stamp_entry.h"
#include "coppice.pb.h"

namespace coppice::api {
namespace {

// A name from an etcd backup need not be UTF-8, which the response requires.
std::string UserAsText(const std::string& user) {
  std::string escaped = Printable(user);
  const auto quoted = std::ranges::count_if(user, [](char c) { return c == '\\' || c == '"'; });
  if (std::ssize(escaped) == std::ssize(user) + quoted) return user;
  return escaped;
}

}  // namespace

std::string StampSourceOf(const io::Origin& client) {
  constexpr std::uint64_t kIpv4Mapped = 0xffff;
  if (client.port == 0 || (client.high | client.low) == 0) return std::string(mvcc::kSourceUnknown);
  std::string source;
  if (client.high == 0 && client.low >> 32 == kIpv4Mapped) {
    PutBe32(source, static_cast<std::uint32_t>(client.low));
  } else {
    PutBe64(source, client.high);
    PutBe64(source, client.low);
  }
  PutLe(source, __builtin_bswap16(client.port));
  return source;
}

void SetAuthor(std::string_view source, const std::string& user, coppice::Stamp& out) {
  out.set_user(UserAsText(user));
  out.set_lease_expired(source == mvcc::kSourceCluster);
  if (source.size() != mvcc::kSourceIpv4Bytes && source.size() != mvcc::kSourceIpv6Bytes) return;
  const std::size_t size = source.size() - sizeof(std::uint16_t);
  const std::uint16_t port = __builtin_bswap16(GetLe<std::uint16_t>(source.data() + size));
  out.set_address(io::Origin::FromBytes(source.substr(0, size), port).ToString());
}

}  // namespace coppice::api
