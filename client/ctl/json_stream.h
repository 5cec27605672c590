#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "client/ctl/text.h"

namespace coppice::ctl {

// JsonStream prints one JSON value on standard output as it is built, for replies that are too long
// for a tree. It adds the commas. A `name` must need no escapes, and is empty outside an object.
class JsonStream {
 public:
  // `bracket` is that of an object or an array.
  void Open(std::string_view name, std::string_view bracket) {
    Add(name, bracket);
    first_ = true;
  }
  void Close(char bracket) {
    text_ += bracket;
    first_ = false;
  }

  // Adds text that is JSON already.
  void Add(std::string_view name, std::string_view json) {
    if (text_.size() >= kBufferBytes) {
      fmt::print("{}", text_);
      text_.clear();
    }
    if (!first_) text_ += ',';
    first_ = false;
    if (!name.empty()) text_.append(1, '"').append(name).append("\":", 2);
    text_ += json;
  }
  void AddNumber(std::string_view name, std::int64_t number) {
    const fmt::format_int digits(number);
    Add(name, {digits.data(), digits.size()});
  }
  void AddBase64(std::string_view name, std::string_view bytes) {
    Add(name, "\"");
    text_.append(Base64(bytes)) += '"';
  }

  // Prints the rest, and ends the line.
  void Finish() const { fmt::print("{}\n", text_); }

 private:
  static constexpr std::size_t kBufferBytes = 64U << 10;

  std::string text_;
  bool first_ = true;  // in its object or array
};

}  // namespace coppice::ctl
