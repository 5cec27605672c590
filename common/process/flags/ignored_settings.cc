#include "common/process/flags/ignored_settings.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "common/process/flags/access_flags.h"
#include "common/process/flags/flag_values.h"
#include "common/process/flags/near_miss.h"

namespace coppice::process {
namespace {

constexpr std::string_view kNamespaceFlag = "--namespace";

// Names from etcd 3.3 and its sample file, which later releases ignore, and their successors.
constexpr std::pair<std::string_view, std::string_view> kRetiredFlags[] = {
    {"--ca-file", "--trusted-ca-file"},
    {"--peer-ca-file", "--peer-trusted-ca-file"},
    {"--peer-peer-client-cert-auth", ""},
};

// Scripts and images keep their own variables under this prefix, such as ETCD_NAMESPACE.
bool IsEtcdVariable(const Setting& setting) {
  return setting.source == Setting::Source::kVariable && setting.origin.starts_with("ETCD_");
}

// Returns `flag` as the source of `setting` would spell it.
std::string SpelledLike(const Setting& setting, std::string_view flag) {
  if (setting.source == Setting::Source::kFile) return YamlKeyOf(flag, setting.in_section);
  return setting.origin.substr(0, setting.origin.find('_') + 1) +
         absl::AsciiStrToUpper(absl::StrReplaceAll(ToAbsl(flag.substr(2)), {{"-", "_"}}));
}

}  // namespace

IgnoredSettings::IgnoredSettings(std::vector<std::string> flags, std::vector<std::string>& warnings)
    : names_(std::move(flags)), warnings_(warnings) {
  names_.emplace_back(kNamespaceFlag);
  for (const std::string_view section : kSecuritySections) {
    names_.push_back(fmt::format("--{}", section));
  }
}

std::string_view IgnoredSettings::MeantFlag(const Setting& setting) const {
  const std::string_view near = FindNearMiss(setting.flag, names_);
  if (setting.source == Setting::Source::kVariable && DiffersByARealWord(setting.flag, near)) {
    return {};
  }
  if (IsEtcdVariable(setting)) return near == kNamespaceFlag ? "" : near;
  if (!near.empty()) return near;
  // A name that does not mention peers is more likely meant for clients.
  const auto rank = [](std::string_view name) {
    return std::pair(name.starts_with("--peer-"), name.size());
  };
  std::string_view best;
  for (const AccessFlag& flag : AllAccessFlags()) {
    if (!HasTheWordsOf(setting.flag, flag.name) || !RestrictsAccess(flag.name, setting.value) ||
        std::ranges::count(names_, flag.name) == 0) {
      continue;
    }
    if (best.empty() || rank(flag.name) < rank(best)) best = flag.name;
  }
  return best;
}

void IgnoredSettings::Unknown(const Setting& setting) {
  const std::string unknown = setting.origin + " is not a known setting";
  warnings_.push_back(unknown + " and has no effect");
  for (const auto& [retired, successor] : kRetiredFlags) {
    if (setting.flag != retired) continue;
    if (!RestrictsAccess(successor, setting.value)) return;
    objections_.push_back({fmt::format("{} was retired in etcd 3.4; rename it to {}, or remove it",
                                       setting.origin, SpelledLike(setting, successor)),
                           std::string(successor)});
    return;
  }
  const bool in_file = setting.source == Setting::Source::kFile;
  const std::string_view meant = MeantFlag(setting);
  if (meant == setting.flag && meant == kNamespaceFlag) {
    objections_.push_back({unknown + " of this program; remove it, and add ?namespace=PREFIX to "
                                     "the client URLs that it is meant for"});
  } else if ((in_file && !meant.empty()) || RestrictsAccess(meant, setting.value) ||
             (meant == kConfigFileFlag && !IsEtcdVariable(setting))) {
    objections_.push_back(
        {fmt::format("{}; correct it to {}, or remove it", unknown, SpelledLike(setting, meant)),
         std::string(in_file ? "" : meant)});
  } else if (setting.concerns_access) {
    objections_.push_back(
        {unknown + ", and may be meant to restrict access; correct or remove it"});
  }
}

void IgnoredSettings::MayBeEmpty(const Setting& setting) {
  const AccessFlag* const flag = FindAccessFlag(setting.flag);
  if (flag == nullptr || !SplitListValue(setting.value).empty() || IsEtcdVariable(setting)) return;
  const bool argument = setting.source == Setting::Source::kArgument;
  if (flag->empty == EmptyIsError::kEverywhere ||
      (flag->empty == EmptyIsError::kInArguments && argument)) {
    objections_.push_back(
        {setting.origin + " is empty, so it would restrict nothing; give it a value, or remove it",
         setting.flag, std::nullopt, flag->beside});
  }
}

void IgnoredSettings::Overridden(const Setting& earlier, const Setting& later) {
  if (earlier.value == later.value) return;
  if (earlier.source != Setting::Source::kFile && later.source == Setting::Source::kFile) {
    // The first value decides the type, and 1 may be a number or a boolean.
    if (SameFlagValue(earlier.value, later.value) || SameFlagValue(later.value, earlier.value))
      return;
    objections_.push_back({fmt::format("{} and {} have different values; remove one of them",
                                       earlier.origin, later.origin)});
    return;
  }
  const bool repeated = earlier.origin == later.origin;
  if (!repeated) {
    warnings_.push_back(
        fmt::format("{} has no effect: {} overrides it", earlier.origin, later.origin));
  }
  if (!RestrictsAccess(earlier.flag, earlier.value)) return;
  Objection objection{fmt::format("{} restricts access, but {} overrides it; remove one of them",
                                  earlier.origin, repeated ? "a later value" : later.origin),
                      earlier.flag};
  // An argument may replace one restriction by another. A file has no reason to, and another
  // namespace has another team's keys.
  if (earlier.source == Setting::Source::kFile || earlier.flag == kNamespaceFlag) {
    objection.value = earlier.value;
  }
  objections_.push_back(std::move(objection));
}

void IgnoredSettings::BesideFile(const std::vector<Setting>& settings, std::string_view path) {
  std::vector<std::string_view> origins;
  for (const Setting& setting : settings) {
    origins.emplace_back(setting.origin);
    if (!RestrictsAccess(setting.flag, setting.value)) continue;
    objections_.push_back({fmt::format("{} restricts access, but would be ignored because "
                                       "--config-file is set; move it into {}",
                                       setting.origin, path),
                           setting.flag, setting.value});
  }
  if (origins.empty()) return;
  warnings_.push_back(fmt::format("ignored because --config-file is set: {}; move them into {}",
                                  fmt::join(origins, ", "), path));
}

void IgnoredSettings::Swallowed(std::string_view flag, std::string_view next) {
  const std::string message = fmt::format(
      "{1} has no effect: it was read as the value of {0}; give {0} a value, or remove "
      "it",
      flag, next);
  warnings_.push_back(message);
  if (FindAccessFlag(flag) != nullptr || FindAccessFlag(next) != nullptr ||
      next == kConfigFileFlag || next == kCheckConfigFlag) {
    objections_.push_back({message});
  }
}

void IgnoredSettings::NotRead(const Setting& setting, std::string_view why) {
  warnings_.push_back(fmt::format("{} has no effect: {}", setting.origin, why));
  if (RestrictsAccess(setting.flag, setting.value) || setting.flag == kConfigFileFlag) {
    objections_.push_back({warnings_.back(), setting.flag});
  }
}

Status IgnoredSettings::Check(const std::vector<Setting>& effective) const {
  for (const Objection& objection : objections_) {
    if (!objection.beside.empty() && LastValueOf(effective, objection.beside).empty()) continue;
    const std::string value = LastValueOf(effective, objection.flag);
    if (!RestrictsAccess(objection.flag, value) ||
        (objection.value && !SameFlagValue(*objection.value, value))) {
      return MakeStatus(StatusCode::kInvalidArgument, objection.message);
    }
  }
  return OkStatus();
}

}  // namespace coppice::process
