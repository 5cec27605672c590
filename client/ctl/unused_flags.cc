#include "client/ctl/unused_flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <initializer_list>

namespace coppice::ctl {
namespace {

bool IsOneOf(std::string_view name, std::initializer_list<std::string_view> names) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

bool ReadsHistory(std::string_view command) {
  return IsOneOf(command, {"history", "diff", "undo", "snapshot extract"});
}

bool IsUnusedBy(std::string_view command, std::string_view write_out, std::string_view flag) {
  const bool offline = IsOffline(command);
  if (IsOneOf(flag,
              {"endpoints", "dial-timeout", "command-timeout", "cacert", "cert", "key",
               "insecure-skip-tls-verify", "insecure-transport", "user", "password",
               "auth-jwt-token", "discovery-srv", "discovery-srv-name", "insecure-discovery",
               "max-request-bytes", "max-recv-bytes", "keepalive-time", "keepalive-timeout"})) {
    return offline;
  }
  if (IsOneOf(flag, {"max-staleness", "min-revision"})) return !UsesConsistencyFlags(command);
  if (flag == "show-served") {
    return offline || ReadsHistory(command) || IsOneOf(command, {"snapshot save", "watch"});
  }
  if (IsOneOf(command, {"undo", "snapshot extract"})) {
    return flag == "write-out" && write_out != "simple";
  }
  const bool fixed_output = IsOneOf(
      command, {"snapshot save", "snapshot restore", "compaction", "make-mirror", "auth enable",
                "auth disable", "defrag", "check perf", "check datascale", "read-lease add",
                "read-lease remove", "read-lease duration", "attach cutover", "attach abort",
                "snapshot save --data-dir", "archive export", "archive verify"});
  if (flag == "write-out") return fixed_output && write_out != "simple";
  const bool shows_hex = IsOneOf(write_out, {"simple", "fields"}) ||
                         (write_out == "json" && command.starts_with("member ")) ||
                         (write_out == "table" && IsOneOf(command, {"du", "top"}));
  return flag == "hex" && (fixed_output || !shows_hex);
}

}  // namespace

std::set<std::string> GivenFlags(const FlagSet& flags, std::span<const std::string> words) {
  std::set<std::string> given;
  for (std::size_t i = 0; i < words.size() && words[i] != "--"; ++i) {
    const std::string& word = words[i];
    if (word.size() < 2 || word[0] != '-') continue;
    if (word[1] == '-') {
      given.insert(word.substr(0, word.find('=')).substr(2));
    } else {
      // What follows the letter d or w is its value.
      const std::size_t last = word.find_first_of("dw");
      if (word.find('v') < last) given.insert("show-served");
      if (last != std::string::npos)
        given.insert(word[last] == 'w' ? "write-out" : "discovery-srv");
    }
    if (flags.TakesNext(word)) ++i;
  }
  return given;
}

std::vector<std::string> UnusedFlags(std::string_view command, std::string_view write_out,
                                     const std::set<std::string>& given) {
  std::vector<std::string> unused;
  for (const std::string& flag : given) {
    if (IsUnusedBy(command, write_out, flag)) unused.push_back(flag);
  }
  return unused;
}

bool IsOffline(std::string_view command) {
  return IsOneOf(command,
                 {"snapshot restore", "snapshot status", "snapshot save --data-dir",
                  "history --archive", "archive status", "archive export", "archive verify"});
}

bool UsesConsistencyFlags(std::string_view command) {
  return !IsOffline(command) && !ReadsHistory(command) &&
         !IsOneOf(command, {"snapshot save", "lock", "elect", "du", "top"});
}

void WarnOfUnusedFlag(std::string_view flag, std::string_view reason) {
  fmt::print(stderr, "Warning: --{} has no effect {}\n", flag, reason);
}

}  // namespace coppice::ctl
