#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "client/ctl/exit.h"
#include "common/base/time.h"

namespace coppice::ctl {

// The flags of one command line, read as etcdctl reads its own (Go's pflag), so that its users'
// habits and scripts work: `--name value`, `--name=value`, `-n value`, `-nvalue`, booleans without
// a value, several letters in a word, flags before and after the arguments, `--` before arguments
// that begin with '-'. Arguments are taken as they are: a key may be empty or look like anything.
// Owns nothing: each flag writes to a variable that must outlive the set.
class FlagSet {
 public:
  void Bool(std::string name, bool* value, std::string help, char letter = 0);
  void Int(std::string name, std::int64_t* value, std::string help);
  void Text(std::string name, std::string* value, std::string help, char letter = 0);
  // A comma-separated list. Repeating the flag on the command line extends the list.
  void List(std::string name, std::string* value, std::string help);
  // Go's notation: 300ms, 5s, 1m30s.
  void Duration(std::string name, Micros* value, std::string help);

  // Usage lists the flags that are added from now on under this heading.
  void Group(std::string heading) { headings_.emplace_back(flags_.size(), std::move(heading)); }
  // Gives the flag added last the values that a shell offers for it.
  void Suggest(std::vector<std::string> values) { flags_.back().suggestions = std::move(values); }
  // The text flag added last holds a number or a duration, so whitespace around it is dropped.
  void Trim() { flags_.back().trims = true; }
  // Makes the flag added last refuse an empty or a second value.
  void RequireSingleValue() { flags_.back().single_value = true; }
  // Once `arguments` arguments precede the flag added last, it takes no next word and sets `bare`.
  void BareAfter(std::size_t arguments, bool* bare) {
    flags_.back().bare_after = arguments;
    flags_.back().bare = bare;
  }

  // Appends what is no flag to `arguments`.
  Outcome Parse(std::span<const std::string> words, std::vector<std::string>& arguments) const;
  // Values that the environment has for flags: PREFIX_DIAL_TIMEOUT for --dial-timeout.
  Outcome ReadEnvironment(std::string_view prefix) const;
  // Whether `word` is a flag of this set whose value is the next word. For BareAfter, call Parse
  // first.
  bool TakesNext(const std::string& word) const;
  std::string Usage() const;

  struct Flag {
    std::string name;
    char letter;
    std::string help;
    std::variant<bool*, std::int64_t*, std::string*> target;
    bool is_duration;
    bool is_list = false;
    bool single_value = false;
    bool trims = false;
    std::size_t bare_after = 0;
    bool* bare = nullptr;
    std::vector<std::string> suggestions{};
    mutable bool given = false;  // on the command line

    std::string Value() const;
    bool IsTrimmed() const;  // numbers, durations, booleans and choices are
  };
  const std::vector<Flag>& all() const { return flags_; }
  // Null if there is no such flag.
  const Flag* Find(std::string_view name) const;
  const Flag* FindLetter(char letter) const;

 private:
  const Flag* LastOf(std::string_view letters) const;
  Outcome ParseLong(std::span<const std::string> words, std::size_t& at) const;
  Outcome ParseLetters(std::span<const std::string> words, std::size_t& at) const;
  static Outcome Set(const Flag& flag, const std::string& value);

  std::vector<Flag> flags_;
  std::vector<std::pair<std::size_t, std::string>> headings_;  // with their first flag's index
};

// Moves the words after "--" to `program`, and drops the separator.
Outcome SplitProgram(std::vector<std::string>& words, std::vector<std::string>& program);

}  // namespace coppice::ctl
