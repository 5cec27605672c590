#include "common/base/printable.h"

#include <fmt/format.h>

#include <bit>
#include <cstddef>
#include <cstdint>

namespace coppice {
namespace {

bool IsPrintableCodePoint(std::uint32_t point) {
  const auto in = [point](std::uint32_t low, std::uint32_t high) {
    return point >= low && point <= high;
  };
  const bool control = point < 0x20 || in(0x7f, 0x9f);
  // Zero-width characters, line separators and marks of direction.
  const bool layout = point == 0x61c || in(0x200b, 0x200f) || in(0x2028, 0x202e) ||
                      in(0x2060, 0x206f) || point == 0xfeff;
  return !control && !layout && !in(0xd800, 0xdfff) && point <= 0x10ffff;
}

// Returns the size of the printable character that `bytes` begin with, or 0.
std::size_t PrintablePrefix(std::string_view bytes) {
  constexpr std::uint32_t kLeast[] = {0, 0, 0x80, 0x800, 0x10000};  // by size: no overlong forms
  const auto first = static_cast<unsigned char>(bytes[0]);
  const auto size = static_cast<std::size_t>(std::countl_one(first));
  if (size == 0) return IsPrintableCodePoint(first) ? 1 : 0;
  if (size == 1 || size > 4 || size > bytes.size()) return 0;
  std::uint32_t point = first & (0x7fU >> size);
  for (const char next : bytes.substr(1, size - 1)) {
    if ((next & 0xc0) != 0x80) return 0;
    point = point << 6 | static_cast<std::uint32_t>(next & 0x3f);
  }
  return point >= kLeast[size] && IsPrintableCodePoint(point) ? size : 0;
}

// Finds the last @ in a list of URLs that is not in the path of a socket or a directory.
std::size_t LastAtOutsidePaths(std::string_view list) {
  while (true) {
    const std::size_t at = list.rfind('@');
    if (at == std::string_view::npos) return at;
    const std::size_t begin = list.rfind(',', at) + 1;  // 0 without a comma
    const std::string_view url = list.substr(list.find_first_not_of(' ', begin));
    if (!url.starts_with("unix:/") && !url.starts_with("unixs:/") && !url.starts_with("file:///")) {
      return at;
    }
    list = list.substr(0, begin);
  }
}

}  // namespace

std::string Printable(std::string_view bytes) {
  std::string text;
  while (!bytes.empty()) {
    const std::size_t size = PrintablePrefix(bytes);
    if (size == 0) text += fmt::format("\\x{:02x}", static_cast<unsigned char>(bytes[0]));
    if (bytes[0] == '\\' || bytes[0] == '"') text += '\\';
    text += bytes.substr(0, size);
    bytes.remove_prefix(size == 0 ? 1 : size);
  }
  return text;
}

std::string WithoutPassword(std::string_view text) {
  const std::size_t at = LastAtOutsidePaths(text);
  if (at == std::string_view::npos || text.find(':') > at) return std::string(text);
  return std::string("***").append(text.substr(at));
}

}  // namespace coppice
