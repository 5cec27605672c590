#include "common/process/flags/command_line.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <limits>
#include <map>
#include <type_traits>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "common/base/check.h"
#include "common/base/stray_text.h"
#include "common/process/flags/config_file.h"
#include "common/process/flags/flag_values.h"

namespace coppice::process {
namespace {

constexpr int kUsageExit = 2;
constexpr std::string_view kConfigFileFlag = "--config-file";
// CLI11 reads "--flag=" as "--flag" and takes the next argument as its value. This byte, which no
// argument can contain, stands for the empty value while CLI11 splits the arguments.
constexpr char kEmptyValueMark = '\0';

// etcd's files give these durations in nanoseconds. All others need a unit.
bool TakesNanoseconds(std::string_view flag) {
  static constexpr std::string_view kFlags[] = {"--corrupt-check-time",
                                                "--grpc-keepalive-interval",
                                                "--grpc-keepalive-min-time",
                                                "--grpc-keepalive-timeout",
                                                "--warning-apply-duration",
                                                "--warning-unary-request-duration",
                                                "--watch-progress-notify-interval"};
  return std::ranges::count(kFlags, flag) > 0;
}

// Whether `text` is a positive number below `limit`, without a unit.
bool IsBareNumber(std::string_view text, double limit = std::numeric_limits<double>::infinity()) {
  const auto whole = ParseNumberValue<std::uint64_t>(text);
  const double number =
      whole ? static_cast<double>(*whole) : ParseNumberValue<double>(text).value_or(0);
  return number > 0 && number < limit;
}

}  // namespace

struct CommandLine::Flag {
  std::string name;
  Kind kind = Kind::kValue;
  std::string type;
  std::string help;
  Parser parse;
  std::string shown_default = {};
  std::string alias_of = {};
  bool in_environment = true;

  // Numbers, sizes, durations, booleans and choices are trimmed. All other values keep their bytes.
  bool trimmed() const {
    static constexpr std::string_view kTypes[] = {"NUMBER", "SIZE",  "DURATION", "SECONDS",
                                                  "YEARS",  "LEVEL", "FORMAT",   "VERSION"};
    if (kind != Kind::kValue) return kind == Kind::kSwitch;
    return std::ranges::count(kTypes, type) > 0 || type.find('|') != std::string::npos;
  }
};

CommandLine::CommandLine(std::string_view description, std::string_view program)
    : app_(std::make_unique<CLI::App>(std::string(description), std::string(program))) {
  app_->option_defaults()->multi_option_policy(CLI::MultiOptionPolicy::TakeLast);
}

CommandLine::~CommandLine() = default;

const CommandLine::Flag* CommandLine::Find(std::string_view name) const {
  for (const Flag& flag : flags_) {
    if (flag.name == name) return &flag;
  }
  return nullptr;
}

CommandLine::Flag& CommandLine::Add(std::string_view name, Kind kind, std::string_view type,
                                    std::string_view help, Parser parse) {
  std::erase_if(flags_, [name](const Flag& flag) {
    return flag.kind == Kind::kFallback && flag.name == name;
  });
  COPPICE_CHECK(Find(name) == nullptr, "a flag is registered once");
  flags_.push_back(
      {std::string(name), kind, std::string(type), std::string(help), std::move(parse)});
  return flags_.back();
}

void CommandLine::Switch(std::string_view flag, bool& out, std::string_view help) {
  Add(flag, Kind::kSwitch, "", help, BoolParser([&out](bool value) { out = value; }));
}

void CommandLine::Text(std::string_view flag, std::string& out, std::string_view help) {
  Add(flag, Kind::kText, "TEXT", help, [&out](const std::string& text) {
    out = text;
    return std::string();
  });
}

void CommandLine::Choice(std::string_view flag, std::string& out,
                         const std::vector<std::string>& accepted, std::string_view help) {
  const auto parse = [&out, accepted](const std::string& text) -> std::string {
    const auto found = std::find(accepted.begin(), accepted.end(), TrimValue(text));
    if (found == accepted.end()) {
      return InvalidValue(text, fmt::format("one of {}", fmt::join(accepted, ", ")));
    }
    out = *found;
    return {};
  };
  Parsed(flag, fmt::format("{}", fmt::join(accepted, "|")), help, parse, out);
}

template <typename T>
void CommandLine::NumberIn(std::string_view flag, T& out, T min, T max, std::string_view help) {
  Parsed(flag, "NUMBER", help, [&out, min, max](const std::string& text) -> std::string {
    const std::optional<T> value = ParseNumberValue<T>(text);
    if (value && *value >= min && *value <= max) {
      out = *value;
      return {};
    }
    if (std::is_floating_point_v<T>) return InvalidValue(text, "a number");
    return InvalidValue(text, fmt::format("an integer from {} to {}", min, max));
  });
}
template void CommandLine::NumberIn<int>(std::string_view, int&, int, int, std::string_view);
template void CommandLine::NumberIn<std::int64_t>(std::string_view, std::int64_t&, std::int64_t,
                                                  std::int64_t, std::string_view);
template void CommandLine::NumberIn<std::uint64_t>(std::string_view, std::uint64_t&, std::uint64_t,
                                                   std::uint64_t, std::string_view);

template <typename T>
void CommandLine::Number(std::string_view flag, T& out, std::string_view help) {
  NumberIn(flag, out, std::numeric_limits<T>::lowest(), std::numeric_limits<T>::max(), help);
}
template void CommandLine::Number<int>(std::string_view, int&, std::string_view);
template void CommandLine::Number<std::int64_t>(std::string_view, std::int64_t&, std::string_view);
template void CommandLine::Number<std::uint32_t>(std::string_view, std::uint32_t&,
                                                 std::string_view);
template void CommandLine::Number<std::uint64_t>(std::string_view, std::uint64_t&,
                                                 std::string_view);
template void CommandLine::Number<double>(std::string_view, double&, std::string_view);

template <typename T>
void CommandLine::BytesIn(std::string_view flag, T& out, T min, T max, std::string_view help) {
  Parsed(flag, "SIZE", help, [&out, min, max](const std::string& text) -> std::string {
    const std::optional<T> value = ParseSizeValue<T>(text);
    if (!value) return InvalidValue(text, "a size such as 8GiB, 500MB or 1048576");
    if (*value < min) return InvalidValue(text, fmt::format("at least {} bytes", min));
    if (*value > max) return InvalidValue(text, fmt::format("at most {} bytes", max));
    out = *value;
    return {};
  });
}
template void CommandLine::BytesIn<std::uint64_t>(std::string_view, std::uint64_t&, std::uint64_t,
                                                  std::uint64_t, std::string_view);

template <typename T>
void CommandLine::Bytes(std::string_view flag, T& out, std::string_view help) {
  BytesIn(flag, out, std::numeric_limits<T>::lowest(), std::numeric_limits<T>::max(), help);
}
template void CommandLine::Bytes<std::int64_t>(std::string_view, std::int64_t&, std::string_view);
template void CommandLine::Bytes<std::uint64_t>(std::string_view, std::uint64_t&, std::string_view);

void CommandLine::Parsed(std::string_view flag, std::string_view type, std::string_view help,
                         Parser parse, std::string_view shown) {
  Add(flag, Kind::kValue, type, help, std::move(parse)).shown_default = shown;
}

void CommandLine::ParsedText(std::string_view flag, std::string_view type, std::string_view help,
                             Parser parse, std::string_view shown) {
  Add(flag, Kind::kText, type, help, std::move(parse)).shown_default = shown;
}

void CommandLine::Hidden(std::string_view flag, Parser parse) {
  Add(flag, Kind::kHidden, "", "", std::move(parse));
}

void CommandLine::Fallback(std::string_view flag, Parser parse) {
  if (Find(flag) == nullptr) Add(flag, Kind::kFallback, "", "", std::move(parse));
}

void CommandLine::Alias(std::string_view old_name, std::string_view flag) {
  COPPICE_CHECK(Find(flag) != nullptr, "an alias names a registered flag");
  if (Find(old_name) == nullptr) Add(old_name, Kind::kFallback, "", "", nullptr).alias_of = flag;
}

void CommandLine::Urls(std::string_view flag, std::vector<api::Url>& out, std::string_view help) {
  auto parse = [&out, flag = std::string(flag)](const std::string& text) -> std::string {
    auto urls = api::ParseUrls(flag, text);
    if (!urls.ok()) return WithoutFlag(urls.status(), flag);
    out = *std::move(urls);
    return {};
  };
  Add(flag, Kind::kValue, "URL[,URL]", help, std::move(parse));
}

void CommandLine::Duration(std::string_view flag, Micros& out, std::string_view help) {
  Parsed(flag, "DURATION", help, [&out](const std::string& text) -> std::string {
    const std::optional<Micros> duration = ParseDurationOrNanos(text);
    if (!duration) return InvalidValue(text, "a duration such as 250ms, 2s, 1.5h or 30d");
    out = *duration;
    return {};
  });
}

void CommandLine::Version(std::string_view version) {
  version_ = app_->get_name() + " " + std::string(version);
}

void CommandLine::ExcludeFromEnvironment(std::string_view flag) {
  const auto found = std::ranges::find(flags_, flag, &Flag::name);
  COPPICE_CHECK(found != flags_.end(), "an excluded flag is registered");
  found->in_environment = false;
}

void CommandLine::UseConfigFile() {
  // SubstituteConfigFile consumes the flag, so this parser only sees a key in the file itself.
  Parsed(
      kConfigFileFlag, "FILE",
      "YAML file with flag names as keys; other flags and environment variables are then ignored",
      [this](const std::string&) {
        warnings_.emplace_back("config-file has no effect inside a configuration file");
        return std::string();
      });
}

void CommandLine::DeclareOptions() {
  const auto place = [this](std::string_view flag) {
    return help_place_ ? help_place_(flag) : HelpPlace{"Options"};
  };
  // CLI11 prints sections and flags in the order in which it learns of them.
  std::multimap<std::size_t, const Flag*> ranked;
  for (const Flag& flag : flags_) ranked.emplace(place(flag.name).rank, &flag);
  for (const auto& entry : ranked) {
    const Flag& flag = *entry.second;
    const std::string section(place(flag.name).section);
    if (flag.kind == Kind::kSwitch) {
      app_->add_flag(flag.name)->description(flag.help)->group(section);
    } else if (flag.kind == Kind::kHidden || flag.kind == Kind::kFallback) {
      app_->add_option(flag.name)->expected(0, 1)->default_str("true")->group("");
    } else {
      app_->add_option(flag.name)
          ->description(flag.help)
          ->type_name(flag.type)
          ->default_str(flag.shown_default)
          ->group(section);
    }
  }
  app_->set_help_flag("-h,--help", "Print this help and exit")
      ->group(std::string(place("--help").section));
  if (version_.empty()) return;
  app_->set_version_flag("--version", version_, "Print the version and exit")
      ->group(std::string(place("--version").section));
}

// Rewrites Go's flag syntax into CLI11's.
void CommandLine::AdaptArguments(std::vector<std::string>& words) {
  for (std::size_t i = 0; i < words.size(); ++i) {
    std::string& word = words[i];
    if (!word.starts_with('-')) continue;
    const std::string spelled = word.starts_with("--") ? word : "-" + word;
    const std::size_t equals = spelled.find('=');
    const Flag* const flag = Find(spelled.substr(0, equals));
    if (flag != nullptr || spelled == "--help" || spelled == "--version") word = spelled;
    if (flag == nullptr) continue;
    if (equals == word.size() - 1) word += kEmptyValueMark;
    const bool needs_value = flag->kind == Kind::kText || flag->kind == Kind::kValue;
    if (equals != std::string::npos || !needs_value || i + 1 == words.size()) continue;
    const std::string& value = words[++i];
    if (const Flag* const next = Find(value.substr(0, value.find('=')))) {
      warnings_.push_back(fmt::format(
          "{1} has no effect: it was read as the value of {0}; write {0}= for an empty value",
          flag->name, next->name));
    }
  }
}

// Lets CLI11's exceptions through.
void CommandLine::ReadArguments(std::vector<std::string> words, std::vector<Setting>& settings) {
  DeclareOptions();
  AdaptArguments(words);
  std::reverse(words.begin(), words.end());  // CLI11 reads from the back.
  app_->parse(std::move(words));
  std::map<const CLI::Option*, std::size_t> used;
  for (const CLI::Option* option : app_->parse_order()) {
    const std::string name = "--" + option->get_single_name();
    std::string value = option->results().at(used[option]++);
    std::erase(value, kEmptyValueMark);
    settings.push_back({name, std::move(value), name});
  }
}

void CommandLine::ReadEnvironment(std::vector<Setting>& settings) {
  for (const std::string& prefix : prefixes_) {
    for (char** variable = environ; *variable != nullptr; ++variable) {
      const std::string text(*variable);
      const std::size_t end = text.find('=');
      // As in etcd, an empty variable counts as unset.
      if (end >= text.size() - 1) continue;
      if (text.starts_with(std::string(kUtf8Bom) + prefix + "_")) {
        warnings_.push_back(fmt::format(
            "{} has no effect: its name begins with a byte order mark (BOM); save the environment "
            "file without one",
            absl::CHexEscape(text.substr(kUtf8Bom.size(), end - kUtf8Bom.size()))));
      }
      if (!text.starts_with(prefix + "_")) continue;
      const std::string name = absl::CHexEscape(text.substr(0, end));
      std::string flag = "--" + absl::AsciiStrToLower(name.substr(prefix.size() + 1));
      std::replace(flag.begin(), flag.end(), '_', '-');
      const std::string value = text.substr(end + 1);
      const Flag* const known = Find(flag);
      if (known != nullptr && !known->in_environment) {
        warnings_.push_back(
            fmt::format("{} has no effect: {} is not read from the environment", name, flag));
        continue;
      }
      if (known != nullptr && known->trimmed() && TrimValue(value).empty()) continue;
      settings.push_back({std::move(flag), value, name});
    }
  }
}

// If `settings` name a configuration file, replaces them with that file's.
Status CommandLine::SubstituteConfigFile(std::vector<Setting>& settings) {
  if (Find(kConfigFileFlag) == nullptr) return OkStatus();
  std::string path;
  std::vector<std::string> others;
  for (const Setting& setting : settings) {
    if (setting.flag != kConfigFileFlag) {
      others.push_back(setting.origin);
    } else if (!setting.value.empty()) {
      path = setting.value;
    }
  }
  if (path.empty()) return OkStatus();
  if (!others.empty()) {
    warnings_.push_back(fmt::format("ignored because --config-file is set: {}; move them into {}",
                                    fmt::join(others, ", "), path));
  }
  StatusOr<std::vector<Setting>> read = ReadConfigFile(path, warnings_);
  if (!read.ok()) return Annotate(read.status(), kConfigFileFlag);
  settings = *std::move(read);
  return OkStatus();
}

void CommandLine::HandleStrayCharacters(Setting& setting) {
  const Flag& flag = *Find(setting.flag);
  if (flag.trimmed()) setting.value = std::string(TrimValue(setting.value));
  const std::string stray = DescribeStrayCharacters(setting.value);
  if (flag.kind == Kind::kText && flag.type == "TEXT" && !stray.empty()) {
    warnings_.push_back(fmt::format("{} {}, and is used as it is", setting.origin, stray));
  }
}

// Maps old names to new ones, and drops settings that are unknown, overridden or lack a time unit.
// A flag that is repeated on the command line keeps its values, because --feature-gates accumulates
// them.
std::vector<Setting> CommandLine::Resolve(std::vector<Setting> settings) {
  std::vector<Setting> kept;
  for (Setting& setting : settings) {
    const Flag* const flag = Find(setting.flag);
    if (flag == nullptr) {
      warnings_.push_back(setting.origin + " is not a known setting and has no effect");
      continue;
    }
    if (!flag->alias_of.empty()) setting.flag = flag->alias_of;
    HandleStrayCharacters(setting);
    // Less than a millisecond is a forgotten unit, but etcd starts with it.
    if (Find(setting.flag)->type == "DURATION" && TakesNanoseconds(setting.flag) &&
        IsBareNumber(setting.value, 1e6)) {
      warnings_.push_back(
          fmt::format("{0} has no effect: {1} would mean nanoseconds; add a unit, as in {1}s",
                      setting.origin, setting.value));
      continue;
    }
    std::erase_if(kept, [&](const Setting& earlier) {
      if (earlier.flag != setting.flag) return false;
      if (earlier.origin == setting.origin) return setting.value.empty();
      if (earlier.value != setting.value) {
        warnings_.push_back(
            fmt::format("{} has no effect: {} overrides it", earlier.origin, setting.origin));
      }
      return true;
    });
    kept.push_back(std::move(setting));
  }
  return kept;
}

// Returns the first error, or an empty string.
std::string CommandLine::Apply(const std::vector<Setting>& settings) const {
  for (const Setting& setting : settings) {
    if (setting.nested) return setting.origin + ": expected a value or a list of values";
    const Flag& flag = *Find(setting.flag);
    if (setting.value.empty() && flag.kind != Kind::kText && flag.kind != Kind::kSwitch) continue;
    if (flag.type == "DURATION" && !TakesNanoseconds(flag.name) && IsBareNumber(setting.value)) {
      return fmt::format("{}: {} has no unit; add one, as in 500ms, 90s, 12h or 30d",
                         setting.origin, setting.value);
    }
    const std::string error = flag.parse(setting.value);
    if (!error.empty()) return fmt::format("{}: {}", setting.origin, error);
  }
  return {};
}

std::optional<int> CommandLine::Parse(int argc, const char* const* argv) {
  const auto usage_error = [this](std::string_view what) {
    return FlagError(
        MakeStatus(StatusCode::kInvalidArgument,
                   fmt::format("{}; {} --help lists the flags", what, app_->get_name())));
  };
  std::vector<Setting> settings;
  ReadEnvironment(settings);
  try {
    ReadArguments(std::vector<std::string>(argv + 1, argv + argc), settings);
  } catch (const CLI::Success& done) {
    return app_->exit(done);  // prints the help or the version
  } catch (const CLI::ParseError& error) {
    return usage_error(error.what());
  }
  if (const Status read = SubstituteConfigFile(settings); !read.ok()) return FlagError(read);
  settings_ = Resolve(std::move(settings));
  const std::string error = Apply(settings_);
  if (!error.empty()) return usage_error(error);
  return std::nullopt;
}

CommandLine::Parser BoolParser(std::function<void(bool)> set) {
  return [set = std::move(set)](const std::string& text) -> std::string {
    const std::optional<bool> value = ParseBoolValue(text);
    if (!value) return InvalidValue(text, "true or false");
    set(*value);
    return {};
  };
}

int FlagError(const Status& status) {
  std::string line(MessageOf(status));
  std::replace_if(line.begin(), line.end(), absl::ascii_iscntrl, ' ');
  std::fprintf(stderr, "error: %s\n", line.c_str());
  return kUsageExit;
}

std::string WithoutFlag(const Status& status, std::string_view flag) {
  std::string_view message = MessageOf(status);
  const std::string prefix = std::string(flag) + ": ";
  if (message.starts_with(prefix)) message.remove_prefix(prefix.size());
  return std::string(message);
}

}  // namespace coppice::process
