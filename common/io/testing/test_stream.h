#pragma once

#include <sys/socket.h>

#include <array>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/io/loop.h"
#include "common/io/stream.h"

namespace coppice::io {

// Two connected sockets, whose kernel buffers take only some KiB.
inline std::array<int, 2> NarrowPair() {
  std::array<int, 2> pair{-1, -1};
  ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair.data());
  const int size = 1;  // the kernel makes the least of it that it allows
  for (const int fd : pair) {
    ::setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size, sizeof size);
    ::setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &size, sizeof size);
  }
  return pair;
}

// A stream's owner for tests: sends what it is told, as the stream takes it, and keeps what comes.
class TestStream final : public std::enable_shared_from_this<TestStream> {
 public:
  TestStream(Loop& loop, Stream connected) : stream(std::move(connected)) {
    stream.Attach(loop.context());
  }

  void Start() {
    stream.AwaitReadable(shared_from_this(), [](TestStream& self) { self.OnReadable(); });
    Flush();
  }
  void Send(std::string_view bytes) {
    out.append(bytes);
    Flush();
  }

  Stream stream;
  std::string out;
  std::string in;
  bool opened = false;
  bool ended = false;
  std::string end_reason;
  std::function<void()> on_input;

 private:
  void OnReadable() {
    const Stream::Input input = stream.Read();
    in.append(input.bytes);
    opened = opened || input.opened;
    if (input.ended) {
      ended = true;
      end_reason = stream.end_reason();
    }
    if (input.opened || input.held) Flush();
    if (on_input) on_input();
    if (!ended) {
      stream.AwaitReadable(shared_from_this(), [](TestStream& self) { self.OnReadable(); });
    }
  }
  void Flush() {
    if (!stream.is_open()) return;
    if (!out.empty()) out.erase(0, stream.Write(out).value_or(out.size()));
    if (!out.empty() || !stream.Flush()) {
      stream.AwaitWritable(shared_from_this(), [](TestStream& self) { self.Flush(); });
    }
  }
};

}  // namespace coppice::io
