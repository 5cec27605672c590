#include "common/base/last_words.h"

#include <atomic>
#include <cstdio>

namespace coppice {
namespace {

std::atomic<void (*)(std::string_view)> g_last_words_writer{nullptr};

}  // namespace

void WriteLastWords(std::string_view message) {
  if (const auto write = g_last_words_writer.load()) return write(message);
  std::fprintf(stderr, "%.*s\n", static_cast<int>(message.size()), message.data());
}

void SetLastWordsWriter(void (*write)(std::string_view message)) {
  g_last_words_writer = write;
}

}  // namespace coppice
