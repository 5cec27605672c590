#include "client/ctl/child.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <system_error>
#include <utility>

#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

std::vector<char*> NullTerminated(std::vector<std::string>& strings) {
  std::vector<char*> out;
  for (std::string& one : strings) out.push_back(one.data());
  out.push_back(nullptr);
  return out;
}

void AddInherited(std::vector<std::string>& variables) {
  const std::vector<std::string> own = variables;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view variable = *entry;
    const std::string_view name = variable.substr(0, variable.find('=') + 1);
    const auto replaces = [name](const std::string& one) { return one.starts_with(name); };
    if (std::none_of(own.begin(), own.end(), replaces)) variables.emplace_back(variable);
  }
}

}  // namespace

Outcome RunChild(std::vector<std::string> command, std::vector<std::string> variables,
                 bool share_input) {
  std::fflush(stdout);
  const std::string program = command[0];
  pid_t child = 0;
  int error =
      SpawnChild(std::move(command), std::move(variables), {.share_input = share_input}, child);
  int status = 0;
  while (error == 0 && waitpid(child, &status, 0) < 0) {
    if (errno != EINTR) error = errno;
  }
  return ChildOutcome(program, error, status);
}

int SpawnChild(std::vector<std::string> command, std::vector<std::string> variables,
               const SpawnOptions& options, pid_t& child) {
  AddInherited(variables);
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  if (!options.share_input) {
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  }
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  if (options.signal_mask != nullptr) {
    posix_spawnattr_setsigmask(&attributes, options.signal_mask);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
  }
  const int error = posix_spawnp(&child, command[0].c_str(), &actions, &attributes,
                                 NullTerminated(command).data(), NullTerminated(variables).data());
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  return error;
}

Outcome ChildOutcome(const std::string& program, int error, int status) {
  if (error != 0) {
    return Error(
        fmt::format("exec: {}: {}", Quote(program), std::generic_category().message(error)));
  }
  if (WIFSIGNALED(status)) {
    return Failure{128 + WTERMSIG(status), fmt::format("ended by signal {}", WTERMSIG(status))};
  }
  if (WEXITSTATUS(status) == 0) return {};
  return Failure{WEXITSTATUS(status), fmt::format("exit status {}", WEXITSTATUS(status))};
}

}  // namespace coppice::ctl
