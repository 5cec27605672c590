// coppice-floor REPLY_FILE answers every HTTP/2 request with the gRPC message in that file. It has
// no store and no consensus and decodes no request, so it shows what a request costs at the least.
// It prints its loopback port. It trusts its clients, and serves only the benchmarks.

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <fstream>
#include <iterator>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

namespace {

// Frame types, flags and initial values of RFC 9113.
constexpr int kData = 0, kHeaders = 1, kReset = 3, kSettings = 4, kPing = 6, kWindowUpdate = 8;
constexpr int kEndStream = 1, kAck = 1, kEndHeaders = 4, kSettingInitialWindow = 4;
constexpr std::int64_t kInitialWindow = 65535, kFrameMax = 16384, kReceiveWindow = 1 << 30;
constexpr std::size_t kPrefaceBytes = 24, kFrameHeadBytes = 9;
// HPACK without the dynamic table: ":status: 200" and "content-type", then "grpc-status: 0".
constexpr std::string_view kResponseHeaders = "\x88\x0f\x10\020application/grpc";
constexpr std::string_view kTrailers("\0\013grpc-status\0010", 15);

std::uint32_t BigEndian(std::string_view bytes) {
  std::uint32_t value = 0;
  for (const char byte : bytes) value = value << 8 | static_cast<unsigned char>(byte);
  return value;
}

void AppendBigEndian(std::string& out, std::uint64_t value, int bytes) {
  for (int i = bytes - 1; i >= 0; --i) out.push_back(static_cast<char>(value >> (8 * i)));
}

// Connection is the HTTP/2 state of one client. `reply` must outlive it.
class Connection {
 public:
  explicit Connection(std::string_view reply) : reply_(reply) { Frame(kSettings, 0, 0, {}); }

  // Reads what has arrived and sends what the windows allow. Returns false when the client is gone.
  bool Serve(int fd) {
    static std::array<char, 1 << 16> buffer;
    for (ssize_t size = std::ssize(buffer); size == std::ssize(buffer);) {
      size = recv(fd, buffer.data(), buffer.size(), 0);
      if (size == 0 || (size < 0 && errno != EAGAIN)) return false;
      if (size > 0) in_.append(buffer.data(), size);
    }
    Parse();
    std::erase_if(answers_, [this](Answer& answer) { return Continue(answer); });
    if (out_.empty()) return true;
    const ssize_t size = send(fd, out_.data() + sent_, out_.size() - sent_, MSG_NOSIGNAL);
    if (size < 0) return errno == EAGAIN;
    sent_ += size;
    if (sent_ == out_.size()) {
      out_.clear();
      sent_ = 0;
    }
    return true;
  }

 private:
  struct Answer {
    std::uint32_t stream;
    std::int64_t window;
    std::string_view rest;
  };

  void Frame(int type, int flags, std::uint32_t stream, std::string_view payload) {
    AppendBigEndian(out_, payload.size() << 16 | type << 8 | flags, 5);
    AppendBigEndian(out_, stream, 4);
    out_.append(payload);
  }

  void Parse() {
    std::string_view rest = in_;
    while (rest.size() >= skip_ + kFrameHeadBytes) {
      const std::string_view frame = rest.substr(skip_);
      const std::size_t length = BigEndian(frame.substr(0, 3));
      if (frame.size() < kFrameHeadBytes + length) break;
      Handle(frame[3], frame[4], BigEndian(frame.substr(5, 4)),
             frame.substr(kFrameHeadBytes, length));
      rest = frame.substr(kFrameHeadBytes + length);
      skip_ = 0;
    }
    in_.erase(0, in_.size() - rest.size());
    if (receive_window_ < kReceiveWindow / 2) {
      std::string increment;
      AppendBigEndian(increment, kReceiveWindow - receive_window_, 4);
      Frame(kWindowUpdate, 0, 0, increment);
      receive_window_ = kReceiveWindow;
    }
  }

  void Handle(int type, int flags, std::uint32_t stream, std::string_view payload) {
    if (type == kData) receive_window_ -= std::ssize(payload);
    if ((type == kData || type == kHeaders) && (flags & kEndStream) != 0) {
      Frame(kHeaders, kEndHeaders, stream, kResponseHeaders);
      answers_.push_back({stream, stream_window_, reply_});
    } else if (type == kWindowUpdate) {
      if (stream == 0) window_ += BigEndian(payload);
      for (Answer& answer : answers_) {
        if (answer.stream == stream) answer.window += BigEndian(payload);
      }
    } else if (type == kReset) {
      std::erase_if(answers_, [stream](const Answer& answer) { return answer.stream == stream; });
    } else if (type == kPing && (flags & kAck) == 0) {
      Frame(kPing, kAck, 0, payload);
    } else if (type == kSettings && (flags & kAck) == 0) {
      for (; payload.size() >= 6; payload.remove_prefix(6)) {
        if (BigEndian(payload.substr(0, 2)) != kSettingInitialWindow) continue;
        const std::int64_t change = BigEndian(payload.substr(2, 4)) - stream_window_;
        stream_window_ += change;
        for (Answer& answer : answers_) answer.window += change;
      }
      Frame(kSettings, kAck, 0, {});
    }
  }

  // Returns whether the answer is complete.
  bool Continue(Answer& answer) {
    while (!answer.rest.empty()) {
      const auto size =
          std::min<std::int64_t>({std::ssize(answer.rest), kFrameMax, answer.window, window_});
      if (size <= 0) return false;
      Frame(kData, 0, answer.stream, answer.rest.substr(0, size));
      answer.rest.remove_prefix(size);
      answer.window -= size;
      window_ -= size;
    }
    Frame(kHeaders, kEndHeaders | kEndStream, answer.stream, kTrailers);
    return true;
  }

  std::string_view reply_;
  std::string in_, out_;
  std::size_t skip_ = kPrefaceBytes, sent_ = 0;
  std::int64_t window_ = kInitialWindow, stream_window_ = kInitialWindow;
  std::int64_t receive_window_ = kInitialWindow;
  std::vector<Answer> answers_;
};

int Fail(const char* what) {
  std::perror(what);
  return 1;
}

}  // namespace

int main(int argc, char** argv) {
  std::ifstream file(argc == 2 ? argv[1] : "", std::ios::binary);
  if (!file) return Fail("usage: coppice-floor REPLY_FILE");
  const std::string message(std::istreambuf_iterator<char>(file), {});
  std::string reply;
  AppendBigEndian(reply, message.size(), 5);  // gRPC's prefix: not compressed, and the length
  reply += message;

  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  auto* name = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  const int listener = socket(AF_INET, SOCK_STREAM, 0), poller = epoll_create1(0), on = 1;
  epoll_event wanted{EPOLLIN, {.fd = listener}};
  if (setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
      bind(listener, name, size) != 0 || listen(listener, SOMAXCONN) != 0 ||
      getsockname(listener, name, &size) != 0 ||
      epoll_ctl(poller, EPOLL_CTL_ADD, listener, &wanted) != 0) {
    return Fail("coppice-floor: cannot listen");
  }
  std::printf("%d\n", ntohs(address.sin_port));
  std::fflush(stdout);

  std::unordered_map<int, Connection> connections;
  for (std::array<epoll_event, 256> events{};;) {
    const int count = epoll_wait(poller, events.data(), events.size(), -1);
    for (int i = 0; i < count; ++i) {
      const int fd = events[i].data.fd;
      if (fd == listener) {
        const int client = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK);
        wanted = {EPOLLIN | EPOLLOUT | EPOLLET, {.fd = client}};
        if (client < 0 || epoll_ctl(poller, EPOLL_CTL_ADD, client, &wanted) != 0) {
          return Fail("coppice-floor: cannot accept");
        }
        connections.emplace(client, reply);
      } else if (!connections.at(fd).Serve(fd)) {
        connections.erase(fd);
        close(fd);
      }
    }
  }
}
