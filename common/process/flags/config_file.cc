#include "common/process/flags/config_file.h"

#include <fmt/format.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <optional>
#include <set>
#include <span>
#include <sstream>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "common/io/settings_file.h"
#include "common/process/flags/access_flags.h"

namespace coppice::process {
namespace {

using YamlName = std::pair<std::string_view, std::string_view>;

// Each section, and the prefix that turns its keys into flags.
constexpr YamlName kYamlSections[] = {
    {"client-transport-security", "--"},
    {"peer-transport-security", "--peer-"},
    {"socket-options", "--socket-"},
    {"discovery-config", "--discovery-"},
    {"discovery-config.client", "--discovery-"},
    {"discovery-config.client.auth", "--discovery-"},
    {"discovery-config.client.secure", "--discovery-"},
};

// Keys whose flag does not follow from the prefix.
constexpr YamlName kIrregularYamlKeys[] = {
    {"client-transport-security.allowed-cn", "--client-cert-allowed-cn"},
    {"client-transport-security.allowed-hostname", "--client-cert-allowed-hostname"},
    {"client-transport-security.crl-file", "--client-crl-file"},
    {"peer-transport-security.allowed-cn", "--peer-cert-allowed-cn"},
    {"peer-transport-security.allowed-hostname", "--peer-cert-allowed-hostname"},
    {"discovery-config.client.auth.username", "--discovery-user"},
};

std::optional<std::string> FindYamlName(std::span<const YamlName> table, std::string_view key) {
  for (const auto& [name, value] : table) {
    if (name == key) return std::string(value);
  }
  return std::nullopt;
}

// Whether `mapping` looks like a security section, or like the settings around one.
bool HasAccessKeys(const YAML::Node& mapping) {
  return std::any_of(mapping.begin(), mapping.end(), [](const auto& item) {
    const std::string key = absl::AsciiStrToLower(item.first.Scalar());
    return std::ranges::count(kSecuritySections, key) > 0 ||
           RestrictsAccess("--" + key, item.second.Scalar());
  });
}

// ConfigReader flattens a YAML mapping into settings.
class ConfigReader {
 public:
  explicit ConfigReader(std::string path) : path_(std::move(path)) {}

  StatusOr<std::vector<Setting>> Read(const YAML::Node& root) && {
    Section top{"", "--", {}};
    COPPICE_RETURN_IF_ERROR(AddMapping(root, top));
    // A key of the user's own may hold an anchor that is used elsewhere.
    for (const auto& [index, mapping] : held_) {
      const auto same = [&held = mapping](const YAML::Node& other) { return other.is(held); };
      if (std::ranges::any_of(read_, same)) continue;
      settings_[index].concerns_access |= HasAccessKeys(mapping);
    }
    COPPICE_RETURN_IF_ERROR(CheckContents());
    return std::move(settings_);
  }

 private:
  static constexpr std::size_t kMappingsMax = 100;  // An anchor can be merged into itself.

  struct Section {
    std::string key_prefix;
    std::string flag_prefix;
    std::set<std::string> seen;
  };

  Status ErrorAt(const YAML::Node& node, std::string_view what) const {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("{}:{}: {}", path_, node.Mark().line + 1, what));
  }

  Status CheckContents() const {
    // A failed template or a full disk leaves such a file. The defaults have no TLS, and another
    // data directory.
    if (std::ranges::all_of(settings_, &Setting::unset)) {
      return MakeStatus(StatusCode::kInvalidArgument,
                        path_ +
                            " has no settings; restore its contents, or start without "
                            "--config-file to use the defaults");
    }
    // A supervisor would take the check's exit for a clean stop.
    if (LastValueOf(settings_, kCheckConfigFlag).empty()) return OkStatus();
    return MakeStatus(StatusCode::kInvalidArgument,
                      path_ + " has check-config; give that flag on the command line instead");
  }

  // yaml-cpp does not implement merge keys (https://yaml.org/type/merge.html). A mapping's own
  // keys override merged ones, and earlier merges override later ones.
  Status AddMapping(const YAML::Node& mapping, Section& section) {
    if (mapping.IsNull()) return OkStatus();
    if (!mapping.IsMap()) return ErrorAt(mapping, "expected YAML of the form \"key: value\"");
    read_.push_back(mapping);
    if (read_.size() > kMappingsMax) {
      return ErrorAt(mapping, "circular or too many merge keys (<<)");
    }
    const std::set<std::string> overridden = section.seen;
    std::vector<YAML::Node> merges;
    for (const auto& item : mapping) {
      // Go matches keys without regard to case.
      const std::string key = absl::CHexEscape(absl::AsciiStrToLower(item.first.Scalar()));
      if (key == "<<" && item.second.IsSequence()) {
        for (const auto& each : item.second) merges.push_back(each);
      } else if (key == "<<") {
        merges.push_back(item.second);
      } else if (!overridden.contains(key)) {
        section.seen.insert(key);
        COPPICE_RETURN_IF_ERROR(AddKey(key, item.first, item.second, section));
      }
    }
    for (const YAML::Node& each : merges) COPPICE_RETURN_IF_ERROR(AddMapping(each, section));
    return OkStatus();
  }

  Status AddKey(const std::string& key, const YAML::Node& place, const YAML::Node& value,
                const Section& section) {
    const std::string name = section.key_prefix + key;
    // Such a key is a damaged line, not a newer setting. Skipping it could turn off a TLS check.
    if (key.find_first_of("\\:= ") != std::string::npos) {
      return ErrorAt(place, fmt::format("invalid key \"{}\"; write \"key: value\", with plain "
                                        "ASCII spaces and hyphens",
                                        key));
    }
    const bool empty_string = value.IsScalar() && value.Scalar().empty();
    if (const auto prefix = FindYamlName(kYamlSections, name)) {
      Section inner{name + ".", *prefix, {}};
      return empty_string ? OkStatus() : AddMapping(value, inner);
    }
    const bool in_section = section.key_prefix.ends_with("-transport-security.");
    Setting setting{
        .flag = FindYamlName(kIrregularYamlKeys, name).value_or(section.flag_prefix + key),
        .value = value.Scalar(),
        .origin = fmt::format("{} ({}:{})", name, path_, place.Mark().line + 1),
        .source = Setting::Source::kFile,
        .nested = value.IsMap(),
        .in_section = in_section,
        .concerns_access = in_section};
    if (value.IsMap()) held_.emplace_back(settings_.size(), value);
    if (value.IsSequence()) {
      for (const auto& each : value) {
        setting.nested |= each.IsMap() || each.IsSequence();
        if (!setting.value.empty()) setting.value += ',';
        setting.value += each.Scalar();
      }
    }
    // An empty string selects the default, except that an empty auth-token turns logins off.
    setting.unset =
        !setting.nested && setting.value.empty() && !(empty_string && name == "auth-token");
    settings_.push_back(std::move(setting));
    return OkStatus();
  }

  const std::string path_;
  std::vector<Setting> settings_;
  std::vector<YAML::Node> read_;                          // the mappings whose keys became settings
  std::vector<std::pair<std::size_t, YAML::Node>> held_;  // the others, by index in settings_
};

// FirstScalar records the line of the first scalar that a parser reports.
struct FirstScalar final : YAML::EventHandler {
  using Style = YAML::EmitterStyle::value;
  void OnScalar(const YAML::Mark& mark, const std::string&, YAML::anchor_t,
                const std::string&) override {
    if (line == 0) line = mark.line + 1;
  }
  void OnDocumentStart(const YAML::Mark&) override {}
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAlias(const YAML::Mark&, YAML::anchor_t) override {}
  void OnSequenceStart(const YAML::Mark&, const std::string&, YAML::anchor_t, Style) override {}
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark&, const std::string&, YAML::anchor_t, Style) override {}
  void OnMapEnd() override {}

  int line = 0;
};

// Returns the line at which a second document starts, or 0. YAML::LoadAll cannot be used for this:
// it loops forever on a stray comma.
int SecondDocumentLine(const std::string& text) {
  std::istringstream stream(text);
  YAML::Parser parser(stream);
  FirstScalar first;
  FirstScalar second;
  try {
    parser.HandleNextDocument(first);
    parser.HandleNextDocument(second);
  } catch (const YAML::Exception& error) {
    if (second.line == 0) return error.mark.line + 1;
  }
  return second.line;
}

}  // namespace

std::string LastValueOf(const std::vector<Setting>& settings, std::string_view flag) {
  const auto found = std::find_if(settings.rbegin(), settings.rend(),
                                  [flag](const Setting& setting) { return setting.flag == flag; });
  return found == settings.rend() ? "" : found->value;
}

std::string YamlKeyOf(std::string_view flag, bool in_section) {
  if (!in_section) return std::string(flag.substr(2));
  for (const auto& [key, irregular] : kIrregularYamlKeys) {
    if (irregular == flag) return std::string(key.substr(key.rfind('.') + 1));
  }
  constexpr std::string_view kPeer = "--peer-";
  return std::string(flag.substr(flag.starts_with(kPeer) ? kPeer.size() : 2));
}

StatusOr<std::vector<Setting>> ReadConfigFile(const std::string& path) {
  COPPICE_ASSIGN_OR_RETURN(std::string text, io::ReadSettingsFile(path));
  if (text.find('\n') == std::string::npos) std::replace(text.begin(), text.end(), '\r', '\n');
  // yaml-cpp lets an unclosed quote swallow the rest of a file that ends with a newline.
  const bool utf8 = text.find('\0') == std::string::npos;
  const std::size_t last = text.find_last_not_of(" \t");
  if (utf8 && last != std::string::npos && text[last] == '\n') {
    text.resize(last + 1);
    text += '#';
  }
  try {
    const YAML::Node root = YAML::Load(text);
    if (const int line = SecondDocumentLine(text); line != 0) {
      return MakeStatus(
          StatusCode::kInvalidArgument,
          fmt::format("{}:{}: a second YAML document begins here, and would be "
                      "ignored; remove the \"---\", or the indentation of the first key",
                      path, line));
    }
    return ConfigReader(path).Read(root);
  } catch (const YAML::Exception& error) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("{}:{}: invalid YAML ({}); check quotes and brackets, and use "
                                  "plain spaces after colons and for indentation",
                                  path, error.mark.line + 1, error.msg));
  }
}

}  // namespace coppice::process
