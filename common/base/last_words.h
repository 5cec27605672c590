#pragma once

#include <string_view>

// The last line of a process that cannot go on. It bypasses the log's threads and queues, which may
// be what has failed. Thread: any.
namespace coppice {

// Writes to stderr without allocating: as plain text, or through the writer if one is set.
void WriteLastWords(std::string_view message);
void SetLastWordsWriter(void (*write)(std::string_view message));

}  // namespace coppice
