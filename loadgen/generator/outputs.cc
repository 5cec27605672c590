#include "loadgen/generator/outputs.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <utility>

namespace coppice::loadgen {
namespace {

Status CannotWrite(const std::string& path, int error) {
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("cannot write {}: {}", path, std::strerror(error)));
}

// It does not open an existing file, because that would end the input of a pipe's reader.
Status CheckWritable(const std::string& path) {
  if (struct stat file{}; stat(path.c_str(), &file) == 0) {
    if (S_ISDIR(file.st_mode)) return CannotWrite(path, EISDIR);
    return access(path.c_str(), W_OK) == 0 ? OkStatus() : CannotWrite(path, errno);
  }
  const int created = open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
  if (created < 0) return CannotWrite(path, errno);
  close(created);
  std::error_code error;
  std::filesystem::remove(std::filesystem::canonical(path, error), error);  // not a link to it
  return OkStatus();
}

Status Overwrite(const std::string& path, std::istream& content) {
  std::ofstream out(path, std::ios::binary);
  for (char block[1 << 16]; out && content.read(block, sizeof block).gcount() > 0;) {
    out.write(block, content.gcount());
  }
  out.close();
  return out && content.eof() ? OkStatus() : CannotWrite(path, errno);
}

// A history can be large, so its own file system is preferred to the temporary folder.
std::FILE* UnnamedFileBeside(const std::string& path) {
  std::string name = path + ".XXXXXX";
  const int file = mkstemp(name.data());
  if (file < 0) return std::tmpfile();
  unlink(name.c_str());
  return fdopen(file, "r+");
}

std::string PathOf(std::FILE* file) {
  return fmt::format("/proc/self/fd/{}", fileno(file));
}

}  // namespace

StatusOr<std::unique_ptr<Outputs>> Outputs::Open(const Options& options) {
  auto outputs = std::make_unique<Outputs>();
  if (options.json_path != "-") outputs->json_path_ = options.json_path;
  if (UsesEngine(options.scenario)) outputs->record_path_ = options.record_path;
  if (!outputs->json_path_.empty()) COPPICE_RETURN_IF_ERROR(CheckWritable(outputs->json_path_));
  if (!outputs->record_path_.empty()) COPPICE_RETURN_IF_ERROR(outputs->OpenHistory());
  return outputs;
}

Status Outputs::OpenHistory() {
  COPPICE_RETURN_IF_ERROR(CheckWritable(record_path_));
  std::error_code error;
  if (std::filesystem::is_regular_file(record_path_, error) &&
      !std::filesystem::is_empty(record_path_, error)) {
    spool_.reset(UnnamedFileBeside(record_path_));
    if (!spool_) return CannotWrite("a temporary file for " + record_path_, errno);
  }
  COPPICE_ASSIGN_OR_RETURN(HistoryWriter writer,
                           HistoryWriter::Create(spool_ ? PathOf(spool_.get()) : record_path_));
  history_.emplace(std::move(writer));
  if (std::filesystem::equivalent(json_path_, record_path_, error)) {
    return MakeStatus(StatusCode::kInvalidArgument, "--json and --record name the same file");
  }
  return OkStatus();
}

Status Outputs::Write(const std::string& json) {
  std::istringstream content(json);
  Status status = json_path_.empty() ? OkStatus() : Overwrite(json_path_, content);
  if (history_) status.Update(CloseHistory());
  return status;
}

Status Outputs::CloseHistory() {
  COPPICE_RETURN_IF_ERROR(history_->Close());
  if (!spool_) return OkStatus();
  std::ifstream content(PathOf(spool_.get()), std::ios::binary);
  return Overwrite(record_path_, content);
}

}  // namespace coppice::loadgen
