#include "common/process/flags/help_sections.h"

#include "absl/strings/str_split.h"

namespace coppice::process {
namespace {

constexpr std::string_view kCommonHelpFlags[] = {
    "--name",
    "--data-dir",
    "--upstream",
    "--listen-client-urls",
    "--advertise-client-urls",
    "--listen-peer-urls",
    "--advertise-peer-urls",
    "--initial-advertise-peer-urls",
    "--initial-cluster",
    "--initial-cluster-state",
    "--listen-metrics-urls",
    "--config-file",
    "--help",
    "--version",
};

struct HelpSection {
  std::string_view title;
  std::string_view words;  // A flag belongs to the first section that has a word of its name.
};
constexpr HelpSection kHelpSections[] = {
    {"Attaching to etcd", "attach"},
    {"Archive", "archive"},
    {"Cluster", "cluster discovery election heartbeat learners rejoin resolver upstream zone"},
    {"Storage", "backend cache compaction corrupt gates snapshot store stores wal"},
    {"Client connections",
     "connection connections cors grpc http namespace protocol socket streams whitelist"},
    {"Resources and limits", "budget bytes limits memory threads txn watch"},
    {"TLS", "ca cert cipher crl key tls"},
    {"Authentication", "anonymous auth bcrypt jwt login secret token"},
    {"Health and shutdown", "hang ready shutdown stall watchdog"},
    {"Logging and tracing", "log metrics names top tracing warning"},
};

bool NameHasAnyWord(std::string_view flag, std::string_view words) {
  for (const absl::string_view part : absl::StrSplit(ToAbsl(flag), '-')) {
    for (const absl::string_view word : absl::StrSplit(ToAbsl(words), ' ')) {
      if (part == word) return true;
    }
  }
  return false;
}

}  // namespace

HelpPlace ServerHelpPlace(std::string_view flag) {
  std::size_t rank = 0;
  for (const std::string_view common : kCommonHelpFlags) {
    if (flag == common) return {"Common flags", rank};
    ++rank;
  }
  for (const HelpSection& section : kHelpSections) {
    if (NameHasAnyWord(flag, section.words)) return {section.title, rank};
    ++rank;
  }
  return {"Other flags", rank};
}

}  // namespace coppice::process
