#include "common/process/flags/command_line.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <limits>
#include <map>
#include <type_traits>
#include <utility>

#include "absl/strings/ascii.h"
#include "common/api/duration.h"
#include "common/base/check.h"
#include "common/base/printable.h"
#include "common/base/stray_text.h"
#include "common/process/flags/config_file.h"
#include "common/process/flags/environment.h"
#include "common/process/flags/flag_values.h"
#include "common/process/flags/ignored_settings.h"
#include "common/process/flags/shared_flags.h"
#include "common/tls/library_check.h"

namespace coppice::process {
namespace {

constexpr int kUsageExit = 2;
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

std::string JoinUrls(const std::vector<api::Url>& urls) {
  std::string text;
  for (const api::Url& url : urls) text += (text.empty() ? "" : ",") + url.ToString();
  return text;
}

// Shows the given value, or else what `current` returns once the program has filled in defaults.
CommandLine::Rewrite GivenOr(std::function<std::string()> current) {
  return [current = std::move(current)](const std::string& given) {
    return given.empty() ? current() : given;
  };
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
  Rewrite translate = nullptr;  // of an alias
  Rewrite show = nullptr;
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
  const auto found = std::ranges::find(flags_, name, &Flag::name);
  return found == flags_.end() ? nullptr : &*found;
}

CommandLine::Flag& CommandLine::Registered(std::string_view name) {
  const auto found = std::ranges::find(flags_, name, &Flag::name);
  COPPICE_CHECK(found != flags_.end(), "the flag is registered");
  return *found;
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
  Add(flag, Kind::kSwitch, "", help, BoolParser([&out](bool value) { out = value; }))
      .shown_default = out ? "true" : "false";
}

void CommandLine::Text(std::string_view flag, std::string& out, std::string_view help) {
  Add(flag, Kind::kText, "TEXT", help, [&out](const std::string& text) {
    out = text;
    return std::string();
  }).show = GivenOr([&out] { return out; });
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
  Show(flag, GivenOr([&out, min] { return out < min ? "" : fmt::to_string(out); }));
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
  Show(flag, GivenOr([&out] { return out == 0 ? "" : fmt::to_string(out); }));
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

void CommandLine::Alias(std::string_view old_name, std::string_view flag, Rewrite translate) {
  COPPICE_CHECK(Find(flag) != nullptr, "an alias names a registered flag");
  if (Find(old_name) != nullptr) return;
  Flag& alias = Add(old_name, Kind::kFallback, "", "", nullptr);
  alias.alias_of = flag;
  alias.translate = std::move(translate);
}

void CommandLine::Show(std::string_view flag, Rewrite show) {
  Registered(flag).show = std::move(show);
}

void CommandLine::Urls(std::string_view flag, std::vector<api::Url>& out, std::string_view help) {
  auto parse = [&out, flag = std::string(flag)](const std::string& text) -> std::string {
    auto urls = api::ParseUrls(flag, text);
    if (!urls.ok()) return WithoutFlag(urls.status(), flag);
    out = *std::move(urls);
    return {};
  };
  Add(flag, Kind::kValue, "URL[,URL]", help, std::move(parse)).show =
      GivenOr([&out] { return JoinUrls(out); });
}

void CommandLine::Duration(std::string_view flag, Micros& out, std::string_view help) {
  Parsed(flag, "DURATION", help, [&out](const std::string& text) -> std::string {
    const std::optional<Micros> duration = ParseDurationOrNanos(text);
    if (!duration) return InvalidValue(text, "a duration such as 250ms, 2s, 1.5h or 30d");
    out = *duration;
    return {};
  });
  Show(flag, GivenOr([&out] { return out == 0 ? "0s" : api::FormatDuration(out); }));
}

void CommandLine::Version(std::string_view version) {
  version_ = app_->get_name() + " " + std::string(version);
}

void CommandLine::ExcludeFromEnvironment(std::string_view flag) {
  Registered(flag).in_environment = false;
}

// SubstituteConfigFile consumes these flags, so the first parser only sees a key in the file
// itself.
void CommandLine::UseConfigFile() {
  Parsed(kConfigFileFlag, "FILE",
         "YAML file with flag names as keys, in place of the flags and variables that etcd has",
         [](const std::string&) { return "a file cannot include another; merge the two"; });
  Switch(kCheckConfigFlag, only_checks_,
         "Validate the flags and the files that they name, print the settings, and exit");
  ExcludeFromEnvironment(kCheckConfigFlag);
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
void CommandLine::AdaptArguments(std::vector<std::string>& words, IgnoredSettings& ignored) const {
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
    const std::string name = value.substr(0, value.find('='));
    if (Find(name) != nullptr) ignored.Swallowed(flag->name, name);
  }
}

// Lets CLI11's exceptions through.
void CommandLine::ReadArguments(std::vector<std::string> words, std::vector<Setting>& settings) {
  DeclareOptions();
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

// Leaves the settings that are known and set.
void CommandLine::DropUnusable(std::vector<Setting>& settings, IgnoredSettings& ignored) const {
  std::erase_if(settings, [&](const Setting& setting) {
    ignored.MayBeEmpty(setting);
    const Flag* const flag = Find(setting.flag);
    const bool variable = setting.source == Setting::Source::kVariable;
    if (setting.unset) return true;
    if (flag == nullptr) {
      ignored.Unknown(setting);
      return true;
    }
    if (variable && !flag->in_environment) {
      ignored.NotRead(setting, fmt::format("{} is not read from the environment; give it as a "
                                           "flag, or unset the variable",
                                           setting.flag));
      return true;
    }
    return variable && flag->trimmed() && TrimValue(setting.value).empty();
  });
}

// If `settings` name a configuration file, that file's settings replace those that etcd has.
Status CommandLine::SubstituteConfigFile(std::vector<Setting>& settings, IgnoredSettings& ignored) {
  std::string path;
  std::vector<Setting> replaced;
  std::vector<Setting> kept;
  for (const Setting& setting : settings) {
    if (setting.flag != kConfigFileFlag) {
      const bool of_etcd =
          Find(setting.flag)->kind == Kind::kFallback || IsSharedWithEtcd(setting.flag);
      (of_etcd ? replaced : kept).push_back(setting);
    } else if (!setting.value.empty()) {
      path = setting.value;
    }
  }
  if (path.empty()) return OkStatus();
  ignored.BesideFile(replaced, path);
  StatusOr<std::vector<Setting>> read = ReadConfigFile(path);
  if (!read.ok()) return Annotate(read.status(), kConfigFileFlag);
  settings = *std::move(read);
  DropUnusable(settings, ignored);
  settings.insert(settings.begin(), kept.begin(), kept.end());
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

// Maps old names to new ones, and drops settings that are overridden or lack a time unit.
// A flag that is repeated on the command line keeps its values, because --feature-gates accumulates
// them.
std::vector<Setting> CommandLine::Resolve(std::vector<Setting> settings, IgnoredSettings& ignored) {
  std::vector<Setting> kept;
  for (Setting& setting : settings) {
    const Flag* const flag = Find(setting.flag);
    if (flag->translate) setting.value = flag->translate(setting.value);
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
      ignored.Overridden(earlier, setting);
      return earlier.origin != setting.origin || setting.value.empty();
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
    const std::string error = ErrorWithoutPassword(flag.parse(setting.value), setting.value);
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
  std::vector<std::string> with_effect;
  for (const Flag& flag : flags_) {
    if (flag.kind != Kind::kFallback || !flag.alias_of.empty()) with_effect.push_back(flag.name);
  }
  IgnoredSettings ignored(std::move(with_effect), warnings_);
  std::vector<Setting> settings = ReadEnvironment(prefixes_, ignored);
  std::vector<std::string> words(argv + 1, argv + argc);
  AdaptArguments(words, ignored);
  try {
    ReadArguments(std::move(words), settings);
  } catch (const CLI::Success& done) {
    return app_->exit(done);  // prints the help or the version
  } catch (const CLI::ParseError& error) {
    return usage_error(error.what());
  }
  DropUnusable(settings, ignored);
  const Status read = SubstituteConfigFile(settings, ignored);
  if (!read.ok()) return FlagError(read);
  settings_ = Resolve(std::move(settings), ignored);
  if (const Status safe = ignored.Check(settings_); !safe.ok()) return FlagError(safe);
  if (const Status usable = tls::CheckLibrary(); !usable.ok()) return FlagError(usable);
  const std::string error = Apply(settings_);
  if (!error.empty()) return usage_error(error);
  return std::nullopt;
}

std::string CommandLine::DescribeSettings() const {
  std::map<std::string, std::string> origins;
  for (const Setting& setting : settings_) origins[setting.flag] = "  # " + setting.origin;
  std::map<std::string, std::string> lines;
  for (const Flag& flag : flags_) {
    if (flag.kind == Kind::kFallback || flag.name == kCheckConfigFlag) continue;
    std::string value = LastValueOf(settings_, flag.name);
    if (value.empty() && !(flag.kind == Kind::kText && origins.contains(flag.name))) {
      value = flag.shown_default;
    }
    if (flag.show) value = flag.show(value);
    value = WithoutPassword(value);
    if (value.empty() && !origins.contains(flag.name)) continue;
    lines[flag.name] =
        fmt::format("{}: \"{}\"{}\n", flag.name.substr(2), Printable(value), origins[flag.name]);
  }
  std::string text;
  for (const auto& entry : lines) text += entry.second;
  return text;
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
