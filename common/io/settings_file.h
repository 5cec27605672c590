#pragma once

#include <string>

#include "common/base/status.h"

namespace coppice::io {

// Reads a whole text file that a flag names, and decodes it with DecodeText. It may be a pipe.
// Blocks. InvalidArgument gives the path and the cause; the size limit is 256 MiB.
StatusOr<std::string> ReadTextFile(const std::string& path);

// As ReadTextFile, but keeps every byte. This is for keys, which every node must derive alike from
// one file, and for YAML and PEM, whose parsers also accept UTF-16.
StatusOr<std::string> ReadSettingsFile(const std::string& path);

}  // namespace coppice::io
