#include "client/ctl/flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <limits>

#include "client/ctl/input_text.h"
#include "client/ctl/text.h"
#include "common/base/duration.h"
#include "common/base/stray_text.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

bool ParseInt(std::string_view text, std::int64_t& out) {
  const auto number = process::ParseNumberValue<std::int64_t>(text);
  if (number) out = *number;
  return number.has_value();
}

bool ParseBool(std::string_view text, bool& out) {
  for (std::string_view yes : {"true", "1", "t", "T", "TRUE", "True"}) {
    if (text == yes) return out = true;
  }
  for (std::string_view no : {"false", "0", "f", "F", "FALSE", "False"}) {
    if (text == no) return !(out = false);
  }
  return false;
}

}  // namespace

void FlagSet::Bool(std::string name, bool* value, std::string help, char letter) {
  flags_.push_back({std::move(name), letter, std::move(help), value, false});
}
void FlagSet::Int(std::string name, std::int64_t* value, std::string help) {
  flags_.push_back({std::move(name), 0, std::move(help), value, false});
}
void FlagSet::Text(std::string name, std::string* value, std::string help, char letter) {
  flags_.push_back({std::move(name), letter, std::move(help), value, false});
}
void FlagSet::List(std::string name, std::string* value, std::string help) {
  flags_.push_back({std::move(name), 0, std::move(help), value, false, true});
}
void FlagSet::Duration(std::string name, Micros* value, std::string help) {
  flags_.push_back({std::move(name), 0, std::move(help), value, true});
}

std::string FlagSet::Flag::Value() const {
  if (const auto* on = std::get_if<bool*>(&target)) return **on ? "true" : "false";
  if (const auto* text = std::get_if<std::string*>(&target)) return **text;
  const std::int64_t number = *std::get<std::int64_t*>(target);
  constexpr Micros kMicrosMax = std::numeric_limits<Micros>::max() / 1000;
  return is_duration ? GoDuration(std::min(number, kMicrosMax) * 1000) : std::to_string(number);
}

bool FlagSet::Flag::IsTrimmed() const {
  return trims || !suggestions.empty() || !std::holds_alternative<std::string*>(target);
}

const FlagSet::Flag* FlagSet::Find(std::string_view name) const {
  for (const Flag& flag : flags_) {
    if (flag.name == name) return &flag;
  }
  return nullptr;
}

const FlagSet::Flag* FlagSet::FindLetter(char letter) const {
  for (const Flag& flag : flags_) {
    if (flag.letter == letter) return &flag;
  }
  return nullptr;
}

Outcome FlagSet::Set(const Flag& flag, const std::string& value) {
  const std::string_view trimmed = process::TrimValue(value);
  if (flag.single_value && (flag.given || (flag.IsTrimmed() ? trimmed.empty() : value.empty()))) {
    return BadArgs(fmt::format("--{} is {}; give it one value, or omit it", flag.name,
                               flag.given ? "repeated" : "empty"));
  }
  bool good = true;
  std::string_view wanted;
  if (auto* flag_bool = std::get_if<bool*>(&flag.target)) {
    good = ParseBool(trimmed, **flag_bool);
    wanted = "true or false";
  } else if (auto* number = std::get_if<std::int64_t*>(&flag.target)) {
    good = flag.is_duration ? ParseDuration(trimmed, **number, kToolDurationMax)
                            : ParseInt(value, **number);
    wanted = flag.is_duration ? "a duration such as 250ms or 5s" : "a whole number";
  } else {
    std::string& text = *std::get<std::string*>(flag.target);
    const std::string taken(flag.IsTrimmed() ? trimmed : value);
    text = flag.is_list && flag.given ? text + "," + taken : taken;
    if (flag.name.ends_with("-dir")) {
      WarnOfStrayCharacters("--" + flag.name, taken);
    } else if (!flag.is_list) {
      WarnOfBomOrCr("--" + flag.name, taken);
    }
  }
  flag.given = true;
  if (good) return {};
  return Error(fmt::format("invalid argument \"{}\" for \"--{}\": expecting {}{}", value, flag.name,
                           wanted, StrayCharactersHint("it", trimmed)));
}

Outcome FlagSet::ParseLong(std::span<const std::string> words, std::size_t& at) const {
  const std::string_view word = std::string_view(words[at]).substr(2);
  const std::size_t equals = word.find('=');
  const Flag* const flag = Find(word.substr(0, equals));
  if (flag == nullptr) return Error(fmt::format("unknown flag: --{}", word.substr(0, equals)));
  if (equals != std::string::npos) return Set(*flag, std::string(word.substr(equals + 1)));
  if (std::holds_alternative<bool*>(flag->target)) return Set(*flag, "true");
  if (++at == words.size()) return Error("flag needs an argument: --" + flag->name);
  return Set(*flag, words[at]);
}

// Booleans, then at most one with a value, which is the rest of the word or the next one.
Outcome FlagSet::ParseLetters(std::span<const std::string> words, std::size_t& at) const {
  std::string_view word = std::string_view(words[at]).substr(1);
  while (!word.empty()) {
    const Flag* const flag = FindLetter(word.front());
    if (flag == nullptr) {
      return Error(fmt::format("unknown shorthand flag: '{}' in {}", word.front(), words[at]));
    }
    word.remove_prefix(1);
    const bool is_bool = std::holds_alternative<bool*>(flag->target);
    if (is_bool && !word.starts_with('=')) {
      if (Outcome failed = Set(*flag, "true")) return failed;
      continue;
    }
    if (word.starts_with('=')) {
      word.remove_prefix(1);
    } else if (word.empty()) {
      if (++at == words.size()) return Error("flag needs an argument: --" + flag->name);
      word = words[at];
    }
    return Set(*flag, std::string(word));
  }
  return {};
}

Outcome FlagSet::Parse(std::span<const std::string> words,
                       std::vector<std::string>& arguments) const {
  for (std::size_t i = 0; i < words.size(); ++i) {
    const std::string& word = words[i];
    if (word == "--") {
      arguments.insert(arguments.end(), words.begin() + static_cast<std::ptrdiff_t>(i) + 1,
                       words.end());
      return {};
    }
    if (word.size() < 2 || word[0] != '-') {
      arguments.push_back(word);
      continue;
    }
    const Flag* const flag = word[1] == '-' ? Find(std::string_view(word).substr(2)) : nullptr;
    if (flag != nullptr && flag->bare != nullptr && arguments.size() >= flag->bare_after) {
      *flag->bare = true;
      continue;
    }
    if (Outcome failed = word[1] == '-' ? ParseLong(words, i) : ParseLetters(words, i)) {
      return failed;
    }
  }
  return {};
}

Outcome FlagSet::ReadEnvironment(std::string_view prefix) const {
  for (const Flag& flag : flags_) {
    std::string name = Upper(fmt::format("{}_{}", prefix, flag.name));
    std::replace(name.begin(), name.end(), '-', '_');
    const char* const value = std::getenv(name.c_str());
    if (value == nullptr || *value == '\0') continue;
    if (flag.IsTrimmed() && process::TrimValue(value).empty()) continue;
    if (const Outcome failed = Set(flag, value)) return Error(name + ": " + failed->message);
    flag.given = false;  // The command line replaces a list from the environment.
  }
  return {};
}

// The flag that takes what follows such a word of letters, or null: `-vw` does, `-wjson` does not.
const FlagSet::Flag* FlagSet::LastOf(std::string_view letters) const {
  while (!letters.empty()) {
    const Flag* const flag = FindLetter(letters.front());
    letters.remove_prefix(1);
    if (flag == nullptr) return nullptr;
    if (!std::holds_alternative<bool*>(flag->target)) return letters.empty() ? flag : nullptr;
  }
  return nullptr;
}

bool FlagSet::TakesNext(const std::string& word) const {
  if (word.find('=') != std::string::npos) return false;
  const Flag* flag = word.starts_with("--") ? Find(std::string_view(word).substr(2))
                                            : LastOf(std::string_view(word).substr(1));
  return flag && !std::holds_alternative<bool*>(flag->target) && !(flag->bare && *flag->bare);
}

std::string FlagSet::Usage() const {
  std::string out;
  auto heading = headings_.begin();
  for (const Flag& flag : flags_) {
    if (heading != headings_.end() && &flag == &flags_[heading->first]) {
      out += fmt::format("{} {}:\n", out.empty() ? "" : "\n", (heading++)->second);
    }
    const std::string letter = flag.letter ? fmt::format("-{}, ", flag.letter) : "    ";
    out += fmt::format("  {}--{:<24} {}\n", letter, flag.name, flag.help);
  }
  return out;
}

Outcome SplitProgram(std::vector<std::string>& words, std::vector<std::string>& program) {
  const auto separator = std::find(words.begin(), words.end(), "--");
  if (separator == words.end()) return {};
  if (separator + 1 == words.end()) return BadArgs("found separator --, but no command behind it");
  program.assign(separator + 1, words.end());
  words.erase(separator, words.end());
  return {};
}

}  // namespace coppice::ctl
