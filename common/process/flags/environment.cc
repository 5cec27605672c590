#include "common/process/flags/environment.h"

#include <unistd.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "common/base/stray_text.h"

namespace coppice::process {

std::vector<Setting> ReadEnvironment(const std::vector<std::string>& prefixes,
                                     IgnoredSettings& ignored) {
  std::vector<Setting> settings;
  for (const std::string& prefix : prefixes) {
    for (char** variable = environ; *variable != nullptr; ++variable) {
      std::string_view text(*variable);
      const bool marked = text.starts_with(kUtf8Bom);
      if (marked) text.remove_prefix(kUtf8Bom.size());
      const std::size_t end = text.find('=');
      if (end == std::string_view::npos || !text.starts_with(prefix + "_")) continue;
      const std::string name = absl::CHexEscape(ToAbsl(text.substr(0, end)));
      Setting setting{.flag = "--" + absl::AsciiStrToLower(name.substr(prefix.size() + 1)),
                      .value = std::string(text.substr(end + 1)),
                      .origin = name,
                      .source = Setting::Source::kVariable,
                      .unset = end + 1 == text.size()};  // as in etcd
      std::ranges::replace(setting.flag, '_', '-');
      if (!marked || setting.unset) {
        settings.push_back(std::move(setting));
        continue;
      }
      ignored.NotRead(setting,
                      "its name begins with a byte order mark (BOM); save the environment file "
                      "without one");
    }
  }
  return settings;
}

}  // namespace coppice::process
