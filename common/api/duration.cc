#include "common/api/duration.h"

#include <charconv>

namespace coppice::api {

std::string FormatDuration(Micros duration) {
  const bool micros = duration < kMillisecond;
  const Micros count = micros ? duration : (duration + kMillisecond - 1) / kMillisecond;
  char text[24];
  char* end = std::to_chars(text, text + sizeof(text) - 2, count).ptr;
  *end++ = micros ? 'u' : 'm';
  *end++ = 's';
  return {text, end};
}

}  // namespace coppice::api
