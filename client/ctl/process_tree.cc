#include "client/ctl/process_tree.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>
#include <string>
#include <system_error>

#include "absl/strings/numbers.h"

namespace coppice::ctl {
namespace {

std::vector<int> NumberedEntries(const char* directory) {
  std::vector<int> numbers;
  std::error_code error;
  for (std::filesystem::directory_iterator it(directory, error), end; !error && it != end;
       it.increment(error)) {
    if (int number = 0; absl::SimpleAtoi(it->path().filename().string(), &number)) {
      numbers.push_back(number);
    }
  }
  return numbers;
}

// Returns 0 if the process has ended. The file reads "PID (NAME) STATE PARENT ...", and the name
// may contain any character.
pid_t ParentProcess(pid_t process) {
  std::string line;
  std::getline(std::ifstream("/proc/" + std::to_string(process) + "/stat"), line, '\0');
  std::istringstream fields(line.substr(line.rfind(')') + 1));
  char state = 0;
  pid_t parent = 0;
  fields >> state >> parent;
  return parent;
}

}  // namespace

std::vector<pid_t> OwnDescendants() {
  std::error_code ignored;
  if (std::filesystem::read_symlink("/proc/self", ignored) != std::to_string(getpid())) return {};
  std::map<pid_t, std::vector<pid_t>> children;
  for (const pid_t process : NumberedEntries("/proc")) {
    children[ParentProcess(process)].push_back(process);
  }
  std::vector<pid_t> found = {getpid()};
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (const auto node = children.extract(found[i])) {
      found.insert(found.end(), node.mapped().begin(), node.mapped().end());
    }
  }
  found.erase(found.begin());
  return found;
}

void CloseOwnDescriptors(int kept) {
  for (const int descriptor : NumberedEntries("/proc/self/fd")) {
    if (descriptor != kept && fcntl(descriptor, F_GETFD) == FD_CLOEXEC) close(descriptor);
  }
}

}  // namespace coppice::ctl
