#include "client/ctl/input_text.h"

#include <fmt/format.h>

#include "common/base/stray_text.h"

namespace coppice::ctl {

Outcome DropBom(std::string& line) {
  const StatusOr<std::string> text = DecodeText(line);
  if (!text.ok()) {
    return Failure{kExitInvalidInput, fmt::format("standard input: {}", MessageOf(text.status()))};
  }
  if (*text != line) fmt::print(stderr, "Warning: ignoring a byte order mark (BOM) in the input\n");
  line = *text;
  return {};
}

void WarnOfStrayCharacters(std::string_view what, std::string_view text) {
  const std::string stray = DescribeStrayCharacters(text);
  if (!stray.empty()) fmt::print(stderr, "Warning: {} {}, and is used as it is\n", what, stray);
}

void WarnOfBomOrCr(std::string_view what, std::string_view text) {
  if (text.starts_with(kUtf8Bom)) {
    WarnOfStrayCharacters(what, text.substr(0, kUtf8Bom.size()));
  } else if (StartsWithUtf16Bom(text)) {
    WarnOfStrayCharacters(what, text.substr(0, 2));
  } else if (text.ends_with('\r')) {
    WarnOfStrayCharacters(what, text);
  }
}

}  // namespace coppice::ctl
