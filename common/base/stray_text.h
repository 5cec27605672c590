#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"

// Editors, shells and environment files leave stray characters around a value: whitespace, a byte
// order mark (BOM), or quotes that no shell has removed. Names, paths and secrets keep them, so
// messages must point them out. Thread: any.
namespace coppice {

inline constexpr std::string_view kUtf8Bom = "\xef\xbb\xbf";

bool StartsWithUtf16Bom(std::string_view text);

// Returns the text of a user's file or input, without a leading BOM. InvalidArgument for UTF-16.
StatusOr<std::string> DecodeText(std::string_view bytes);

std::string_view WithoutStrayCharacters(std::string_view text);

// Returns a phrase such as "ends with a carriage return", or "" if there are no stray characters.
std::string DescribeStrayCharacters(std::string_view text);

// Returns a suffix for an error about `text`, such as "; the path ends with a space", or "".
std::string StrayCharactersHint(std::string_view noun, std::string_view text);

}  // namespace coppice
