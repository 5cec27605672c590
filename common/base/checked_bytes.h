#pragma once

// Frames the contents of a metadata file: a 64-bit magic number, a body, and the CRC32C of both.
// Both numbers are little-endian. The frame stores no length, so it takes up all of the bytes.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/coding.h"
#include "common/base/crc32c.h"

namespace coppice {

// Appends the CRC32C of `bytes`, which begin with a magic number. For large or reused buffers.
inline void AppendChecksum(std::string& bytes) {
  PutLe(bytes, Crc32c(0, bytes));
}

// Returns `magic`, `body` and the CRC32C of both.
inline std::string WithChecksum(std::uint64_t magic, std::string_view body) {
  std::string bytes;
  bytes.reserve(sizeof(magic) + body.size() + sizeof(std::uint32_t));
  PutLe(bytes, magic);
  bytes.append(body);
  AppendChecksum(bytes);
  return bytes;
}

// Returns the body, or nothing if the magic number or the checksum is wrong.
// The body points into `bytes`.
inline std::optional<std::string_view> CheckedBody(std::uint64_t magic, std::string_view bytes) {
  if (bytes.size() < sizeof(magic) + sizeof(std::uint32_t)) return std::nullopt;
  const std::size_t checksum_at = bytes.size() - sizeof(std::uint32_t);
  const std::string_view covered = bytes.substr(0, checksum_at);
  if (GetLe<std::uint64_t>(bytes.data()) != magic ||
      GetLe<std::uint32_t>(bytes.data() + checksum_at) != Crc32c(0, covered)) {
    return std::nullopt;
  }
  return covered.substr(sizeof(magic));
}

}  // namespace coppice
