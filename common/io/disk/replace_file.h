#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/io/disk/disk.h"

namespace coppice::io {

// Makes `bytes` all that the file `path` has, in place of what it had, or as a new one. Durable
// when it returns; a crash on the way leaves the old contents or the new ones, and maybe a file
// `path`.new, which the next call replaces. After an error the old contents stay; but Internal may
// also mean that the new ones are there, and that a power cut may take them back: only a new start
// of the process can go on from there.
Status ReplaceFile(Disk& disk, const std::string& path, std::string_view bytes);

// Returns up to `bytes_max` bytes from the start of `path`, or nothing if the file is missing.
// `explain_open`, if given, rewrites any other error from opening the file, but no read error.
StatusOr<std::optional<std::string>> ReadIfExists(Disk& disk, const std::string& path,
                                                  std::size_t bytes_max,
                                                  Status (*explain_open)(const Status&) = nullptr);

}  // namespace coppice::io
