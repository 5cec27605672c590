#include "common/io/settings_file.h"

#include <array>
#include <cerrno>
#include <fstream>
#include <system_error>

#include "common/base/stray_text.h"

namespace coppice::io {

StatusOr<std::string> ReadTextFile(const std::string& path) {
  COPPICE_ASSIGN_OR_RETURN(const std::string bytes, ReadSettingsFile(path));
  StatusOr<std::string> text = DecodeText(bytes);
  if (!text.ok()) return Annotate(text.status(), "cannot read " + path);
  return text;
}

StatusOr<std::string> ReadSettingsFile(const std::string& path) {
  constexpr std::size_t kSettingsBytesMax = std::size_t{256} << 20;
  const auto failure = [&path](const std::string& cause) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "cannot read " + path + ": " + cause + StrayCharactersHint("the path", path));
  };
  std::ifstream file(path, std::ios::binary);
  std::string contents;
  std::array<char, 4096> buffer{};
  while (file.read(buffer.data(), buffer.size()).gcount() > 0) {
    contents.append(buffer.data(), static_cast<std::size_t>(file.gcount()));
    if (contents.size() > kSettingsBytesMax) return failure("it is larger than 256 MiB");
  }
  if (!file.eof()) return failure(std::generic_category().message(errno));
  return contents;
}

}  // namespace coppice::io
