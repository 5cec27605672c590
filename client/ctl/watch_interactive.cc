#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <condition_variable>
#include <cstdio>
#include <map>
#include <mutex>
#include <optional>
#include <thread>

#include "client/ctl/input_text.h"
#include "client/ctl/server_probe.h"
#include "client/ctl/text.h"
#include "client/ctl/watch.h"
#include "client/retry.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kCommandLineBytesMax = 4U << 20;
constexpr int kInputPollMs = 50;
constexpr Micros kWatchForever = 365 * 24 * 3600 * kSecond;

// CommandInput reads lines from standard input, and can be stopped while it waits.
class CommandInput {
 public:
  // Leaves `line` unset if it was stopped.
  Outcome Next(const std::stop_token& stop, std::optional<std::string>& line) {
    while (!stop.stop_requested()) {
      if (const std::size_t end = buffer_.find('\n'); end != std::string::npos) {
        line = buffer_.substr(0, end);
        buffer_.erase(0, end + 1);
        return DropBom(*line);
      }
      if (buffer_.size() > kCommandLineBytesMax) return InputError("the line is longer than 4 MiB");
      pollfd input{STDIN_FILENO, POLLIN, 0};
      if (poll(&input, 1, kInputPollMs) <= 0) continue;
      std::array<char, 1U << 16> bytes{};
      const ssize_t got = read(STDIN_FILENO, bytes.data(), bytes.size());
      if (got < 0 && (errno == EINTR || errno == EAGAIN)) continue;
      if (got <= 0) return InputError("EOF");
      buffer_.append(bytes.data(), static_cast<std::size_t>(got));
    }
    return {};
  }

 private:
  static Failure InputError(const std::string& cause) {
    return {kExitInvalidInput, "cannot read the next command: " + cause};
  }

  std::string buffer_;
};

// InteractiveWatch keeps all watches on one stream, because `progress` is a request of the stream.
// After a failure it creates them again on the next stream, each from its next revision.
//
// Thread: the caller of Attempt reads responses; a second thread reads commands and sends requests.
class InteractiveWatch {
 public:
  explicit InteractiveWatch(Printer& printer) : printer_(printer) {}

  // Runs one stream. OK: the command is over, and ended() says why.
  grpc::Status Attempt(const Stubs& stubs, grpc::ClientContext& call) {
    const auto stream = stubs.watch->Watch(&call);
    std::optional<grpc::Status> reopen;
    {
      const std::jthread sender(
          [&](const std::stop_token& stop) { End(SendRequests(*stream, stop), call); });
      etcdserverpb::WatchResponse reply;
      while (stream->Read(&reply)) {
        if (reopen || ended()) continue;
        reopen = ReasonToReopen(reply);
        if (reopen) {
          call.TryCancel();
        } else {
          End(Receive(reply), call);
        }
      }
    }
    const grpc::Status status = stream->Finish();
    if (ended()) return grpc::Status::OK;
    if (reopen) return *reopen;
    return status.ok() ? grpc::Status(grpc::StatusCode::UNAVAILABLE, "the stream ended") : status;
  }

  Outcome ended() {
    const std::lock_guard lock(mutex_);
    return ended_;
  }

 private:
  using Stream = grpc::ClientReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>;

  static std::optional<grpc::Status> ReasonToReopen(const etcdserverpb::WatchResponse& reply) {
    if (client::MayReopen(reply.cancel_reason())) {
      return grpc::Status(grpc::StatusCode::UNAVAILABLE, reply.cancel_reason());
    }
    const auto refusal = client::AuthErrorOfWatch(reply.cancel_reason());
    if (!refusal || !client::IsTokenError(*refusal)) return std::nullopt;
    return grpc::Status(grpc::StatusCode::UNAUTHENTICATED, std::string(MessageOf(*refusal)));
  }

  void End(const Outcome& failed, grpc::ClientContext& call) {
    if (!failed) return;
    {
      const std::lock_guard lock(mutex_);
      if (!ended_) ended_ = failed;
    }
    call.TryCancel();
  }

  Outcome SendRequests(Stream& stream, const std::stop_token& stop) {
    for (const auto& [id, job] : Jobs()) Create(stream, id, job, stop);
    while (true) {
      std::optional<std::string> line;
      if (Outcome failed = input_.Next(stop, line); failed || !line) return failed;
      std::vector<std::string> words;
      if (!SplitWords(*line, words)) words.clear();
      if (!words.empty() && words[0] == "progress") {
        etcdserverpb::WatchRequest request;
        request.mutable_progress_request();
        stream.Write(request);
      } else if (!words.empty() && words[0] == "watch") {
        words.erase(words.begin());
        if (Outcome failed = AddWatch(stream, words, stop)) return failed;
      } else {
        fmt::print(stderr, "Invalid command {}: expected watch or progress\n", Quote(*line));
      }
    }
  }

  Outcome AddWatch(Stream& stream, std::vector<std::string>& words, const std::stop_token& stop) {
    WatchJob job;
    job.share_input = false;
    if (Outcome failed = SplitProgram(words, job.program)) return failed;
    WatchFlags watch;
    FlagSet flags;
    watch.Add(flags);
    std::vector<std::string> arguments;
    if (const Outcome failed = flags.Parse(words, arguments)) return BadArgs(failed->message);
    if (const Outcome failed = watch.Build(arguments, job.create)) {
      fmt::print(stderr, "Invalid command: {}\n", failed->message);
    } else {
      Create(stream, ++last_id_, job, stop);
    }
    return {};
  }

  // Waits for the server's answer, because a refusal does not name its watch.
  void Create(Stream& stream, std::int64_t id, const WatchJob& job, const std::stop_token& stop) {
    etcdserverpb::WatchRequest request;
    *request.mutable_create_request() = job.create;
    request.mutable_create_request()->set_watch_id(id);
    {
      const std::lock_guard lock(mutex_);
      jobs_.emplace(id, job);
      creating_ = id;
    }
    stream.Write(request);  // A failure shows when the stream is read.
    std::unique_lock lock(mutex_);
    created_.wait(lock, stop, [this] { return creating_ == 0; });
  }

  std::map<std::int64_t, WatchJob> Jobs() {
    const std::lock_guard lock(mutex_);
    return jobs_;
  }

  Outcome Receive(const etcdserverpb::WatchResponse& reply) {
    std::vector<WatchJob> receivers;
    {
      const std::lock_guard lock(mutex_);
      const std::int64_t id = reply.created() ? std::exchange(creating_, 0) : reply.watch_id();
      // The ID -1 marks progress of the whole stream, which each watch prints.
      const auto range = id == -1 ? std::pair(jobs_.begin(), jobs_.end()) : jobs_.equal_range(id);
      for (auto it = range.first; it != range.second; ++it) {
        if (it->first == creating_) continue;
        it->second.Advance(reply);
        receivers.push_back(it->second);
      }
      if (reply.canceled()) jobs_.erase(id);
    }
    created_.notify_all();
    for (const WatchJob& job : receivers) {
      if (Outcome failed = job.Show(printer_, reply)) return failed;
    }
    return {};
  }

  Printer& printer_;
  // Used only by the sending thread.
  CommandInput input_;
  std::int64_t last_id_ = 0;

  std::mutex mutex_;  // protects the members below
  std::condition_variable_any created_;
  std::map<std::int64_t, WatchJob> jobs_;
  std::int64_t creating_ = 0;  // the watch that awaits its confirmation
  Outcome ended_;
};

}  // namespace

Outcome WatchInteractively(Context& context) {
  // Only a server that was reached once is awaited without limit.
  if (const auto login = context.session.client().LogIn(); !login.ok()) {
    return context.session.Report(login);
  }
  client::CallOptions call_options = context.session.AsFlagsSay();
  call_options.metadata.emplace_back("hasleader", "true");
  InteractiveWatch watch(context.printer);
  const auto attempt = [&](client::ClientOptions options, std::string& silent) {
    options.unreached_passes_max = 0;
    options.timeout = options.attempt_timeout = kWatchForever;
    const auto result = client::Client(options).Call<etcdserverpb::WatchResponse>(
        Kind::kRead, call_options, [&](const Stubs& stubs, grpc::ClientContext& call, auto&) {
          const ServerProbe probe(context.options, {&stubs}, [&](const std::string& endpoint) {
            silent = endpoint;
            call.TryCancel();
          });
          return watch.Attempt(stubs, call);
        });
    if (result.ok()) silent.clear();
    return result.ok() ? watch.ended() : context.session.Report(result);
  };
  return ReconnectWhenSilent(context.session, attempt);
}

}  // namespace coppice::ctl
