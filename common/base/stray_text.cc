#include "common/base/stray_text.h"

#include <fmt/format.h>

#include <utility>

namespace coppice {
namespace {

constexpr std::pair<std::string_view, std::string_view> kStrayCharacters[] = {
    {" ", "a space"},
    {"\t", "a tab"},
    {"\r", "a carriage return"},
    {"\n", "a newline"},
    {"\u00a0", "a no-break space"},
    {"\u200b", "a zero-width space"},
    {kUtf8Bom, "a byte order mark (BOM)"},
    {"\xff\xfe", "a UTF-16 byte order mark (BOM)"},
    {"\xfe\xff", "a UTF-16 byte order mark (BOM)"}};

// Removes one stray character or pair of quotes, and describes it. Returns "" if there is none.
std::string RemoveStrayCharacter(std::string_view& text) {
  for (const auto& [bytes, name] : kStrayCharacters) {
    if (text.starts_with(bytes)) {
      text.remove_prefix(bytes.size());
      return fmt::format("begins with {}", name);
    }
    if (text.ends_with(bytes)) {
      text.remove_suffix(bytes.size());
      return fmt::format("ends with {}", name);
    }
  }
  if (text.size() < 2 || text.front() != text.back() || (text[0] != '"' && text[0] != '\'')) {
    return {};
  }
  text = text.substr(1, text.size() - 2);
  return "is enclosed in quotes";
}

}  // namespace

bool StartsWithUtf16Bom(std::string_view text) {
  return text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff");
}

StatusOr<std::string> DecodeText(std::string_view bytes) {
  if (bytes.starts_with(kUtf8Bom)) bytes.remove_prefix(kUtf8Bom.size());
  // Without a BOM, UTF-16 shows in the zero byte of its first ASCII character.
  if (StartsWithUtf16Bom(bytes) || bytes.find('\0') < 2) {
    return MakeStatus(StatusCode::kInvalidArgument, "the text is UTF-16; save it as UTF-8");
  }
  return std::string(bytes);
}

std::string_view WithoutStrayCharacters(std::string_view text) {
  while (!RemoveStrayCharacter(text).empty()) continue;
  return text;
}

std::string DescribeStrayCharacters(std::string_view text) {
  return RemoveStrayCharacter(text);
}

std::string StrayCharactersHint(std::string_view noun, std::string_view text) {
  const std::string stray = DescribeStrayCharacters(text);
  return stray.empty() ? stray : fmt::format("; {} {}", noun, stray);
}

}  // namespace coppice
