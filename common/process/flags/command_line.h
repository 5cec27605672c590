#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/base/time.h"

namespace CLI {
class App;
}  // namespace CLI

namespace coppice::process {

class IgnoredSettings;
struct Setting;

// HelpPlace says where the help lists a flag. Flags of equal rank stay in the order of declaration.
struct HelpPlace {
  std::string_view section;
  std::size_t rank = 0;
};

// CommandLine declares a program's flags and reads their values from the arguments, the environment
// and a configuration file. CLI11 splits the arguments and prints the help; its headers are slow to
// compile, so only command_line.cc includes them. flag_values.h has the syntax of values.
//
// A flag writes to a variable that holds its default and outlives the CommandLine. The last of
// several values wins. An empty value ("--flag=") clears a Text flag, is an error for a Switch, and
// selects the default for all others. Whitespace around a number, a duration, a boolean or a choice
// is dropped. A Text flag keeps it, with a warning. IgnoredSettings makes the exceptions for flags
// that restrict access. Thread: main's.
class CommandLine {
 public:
  CommandLine(std::string_view description, std::string_view program);
  ~CommandLine();
  CommandLine(const CommandLine&) = delete;
  CommandLine& operator=(const CommandLine&) = delete;

  void Switch(std::string_view flag, bool& out, std::string_view help);
  void Text(std::string_view flag, std::string& out, std::string_view help);
  void Choice(std::string_view flag, std::string& out, const std::vector<std::string>& accepted,
              std::string_view help);
  // For int, std::int64_t and std::uint64_t; Number also for std::uint32_t and double.
  template <typename T>
  void Number(std::string_view flag, T& out, std::string_view help);
  template <typename T>
  void NumberIn(std::string_view flag, T& out, T min, T max, std::string_view help);
  // A size such as 8GiB, for std::int64_t and std::uint64_t.
  template <typename T>
  void Bytes(std::string_view flag, T& out, std::string_view help);
  template <typename T>
  void BytesIn(std::string_view flag, T& out, T min, T max, std::string_view help);

  // A value that `parse` reads: what it returns says why it is refused, nothing that it is
  // accepted. `type` stands for the value in the help; `shown` is the default there.
  using Parser = std::function<std::string(const std::string& value)>;
  void Parsed(std::string_view flag, std::string_view type, std::string_view help, Parser parse,
              std::string_view shown = {});
  // Like Parsed, but `parse` also receives an empty value.
  void ParsedText(std::string_view flag, std::string_view type, std::string_view help, Parser parse,
                  std::string_view shown);
  // A flag that the help does not list: who comes from etcd may have it. Without a value it is
  // "true".
  void Hidden(std::string_view flag, Parser parse);
  // Like Hidden, but any other registration of the same name, earlier or later, takes precedence.
  void Fallback(std::string_view flag, Parser parse);
  // Maps the text of a value to another.
  using Rewrite = std::function<std::string(const std::string& value)>;
  // Makes `old_name` a hidden name of `flag`, which is already registered.
  void Alias(std::string_view old_name, std::string_view flag, Rewrite translate = nullptr);
  // Sets how DescribeSettings shows `flag`, which is already registered. `show` gets the given
  // value, or else the default in the help.
  void Show(std::string_view flag, Rewrite show);
  void Urls(std::string_view flag, std::vector<api::Url>& out, std::string_view help);
  void Duration(std::string_view flag, Micros& out, std::string_view help);
  // "PROGRAM VERSION" is what --version prints.
  void Version(std::string_view version);
  // Divides the help into sections. --help and --version come last in theirs.
  void GroupHelp(std::function<HelpPlace(std::string_view flag)> place) {
    help_place_ = std::move(place);
  }

  // Flags that are not given are looked for in the environment, as PREFIX_DATA_DIR for --data-dir;
  // of several prefixes the last counts.
  void UseEnvironment(std::vector<std::string> prefixes) { prefixes_ = std::move(prefixes); }
  // A variable for `flag`, which is already registered, then has no effect.
  void ExcludeFromEnvironment(std::string_view flag);
  // Adds --config-file and --check-config. As in etcd, the file replaces the arguments and
  // variables of etcd's flags. The others apply beside it, and must not contradict it.
  void UseConfigFile();

  // Empty: go on. Otherwise the program's exit code: 0 after --help or --version, 2 after one line
  // on stderr. Call it once.
  std::optional<int> Parse(int argc, const char* const* argv);
  // What to log once that is set up: variables and flags without effect.
  std::vector<std::string>& warnings() { return warnings_; }
  // After Parse: the values that were given, from all sources, under their flags' current names.
  const std::vector<Setting>& settings() const { return settings_; }
  // After Parse: whether --check-config was given.
  bool only_checks() const { return only_checks_; }
  // After Parse: a line of YAML for each flag that has a value, with its origin if it was given.
  // Fallbacks are left out, because they have no effect and may hold credentials.
  std::string DescribeSettings() const;

 private:
  enum class Kind : std::uint8_t { kSwitch, kText, kValue, kHidden, kFallback };
  struct Flag;

  Flag& Add(std::string_view name, Kind kind, std::string_view type, std::string_view help,
            Parser parse);
  const Flag* Find(std::string_view name) const;
  Flag& Registered(std::string_view name);

  void DeclareOptions();
  void AdaptArguments(std::vector<std::string>& words, IgnoredSettings& ignored) const;
  void ReadArguments(std::vector<std::string> words, std::vector<Setting>& settings);
  void DropUnusable(std::vector<Setting>& settings, IgnoredSettings& ignored) const;
  void HandleStrayCharacters(Setting& setting);
  Status SubstituteConfigFile(std::vector<Setting>& settings, IgnoredSettings& ignored);
  std::vector<Setting> Resolve(std::vector<Setting> settings, IgnoredSettings& ignored);
  std::string Apply(const std::vector<Setting>& settings) const;

  const std::unique_ptr<CLI::App> app_;
  std::vector<Flag> flags_;
  std::string version_;
  std::function<HelpPlace(std::string_view flag)> help_place_;
  std::vector<std::string> prefixes_;
  std::vector<std::string> warnings_;
  std::vector<Setting> settings_;
  bool only_checks_ = false;
};

// Returns a parser that passes a boolean value to `set`.
CommandLine::Parser BoolParser(std::function<void(bool)> set);

// An error in what the flags say together, in the same form; returns the exit code.
int FlagError(const Status& status);

// CommandLine puts the flag's name in front of what a parser says.
std::string WithoutFlag(const Status& status, std::string_view flag);

}  // namespace coppice::process
