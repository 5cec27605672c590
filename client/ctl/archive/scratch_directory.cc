#include "client/ctl/archive/scratch_directory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <system_error>

#include "client/ctl/history/spool.h"

namespace coppice::ctl {

StatusOr<std::unique_ptr<ScratchDirectory>> ScratchDirectory::Create() {
  std::string path = TemporaryDirectory() + "/coppicectl-XXXXXX";
  if (mkdtemp(path.data()) == nullptr) {
    return MakeStatus(
        StatusCode::kUnavailable,
        fmt::format("cannot create a directory in {}: {}; set TMPDIR to another place",
                    TemporaryDirectory(), std::generic_category().message(errno)));
  }
  std::unique_ptr<ScratchDirectory> scratch(new ScratchDirectory());
  scratch->path_ = path;
  scratch->StartRemover();
  return scratch;
}

// It has a session of its own, out of reach of the terminal's signals. Without a shell, only the
// destructor removes the directory.
void ScratchDirectory::StartRemover() {
  std::array<int, 2> ends{};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) return;
  remover_input_ = ends[1];
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_adddup2(&files, ends[0], STDIN_FILENO);
  posix_spawn_file_actions_addclose(&files, STDOUT_FILENO);
  posix_spawn_file_actions_addclose(&files, STDERR_FILENO);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID);
  std::array<std::string, 3> words = {"/bin/sh", "-c",
                                      R"(trap '' TERM; read -r _; rm -rf -- "$0")"};
  const std::array<char*, 5> line = {words[0].data(), words[1].data(), words[2].data(),
                                     path_.data()};
  if (posix_spawn(&remover_, line[0], &files, &attributes, line.data(), environ) != 0)
    remover_ = -1;
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  close(ends[0]);
}

ScratchDirectory::~ScratchDirectory() {
  std::error_code ignored;
  std::filesystem::remove_all(path_, ignored);
  if (remover_input_ >= 0) close(remover_input_);
  if (remover_ > 0) waitpid(remover_, nullptr, 0);
}

}  // namespace coppice::ctl
