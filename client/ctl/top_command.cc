#include "client/ctl/top_command.h"

#include <fmt/format.h>

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "client/ctl/top_screen.h"
#include "client/ctl/top_text.h"

namespace coppice::ctl {
namespace {

constexpr std::chrono::seconds kTopInterval{1};
constexpr std::size_t kTopPipeRows = 10;

// Leaves `reply` as it is if the call fails.
Outcome CallTop(Session& session, std::stop_token stop, coppice::TopResponse& reply) {
  client::CallOptions options = session.AsFlagsSay();
  options.stop = std::move(stop);
  auto result =
      session.client().Call<coppice::TopResponse>(Kind::kRead, options, Unary(&AdminStub::Top));
  if (options.stop.stop_requested()) return {};
  if (result.status.code() == StatusCode::kUnimplemented) {
    return Error("the server does not support top; it needs Coppice");
  }
  if (Outcome failed = session.Report(result)) return failed;
  if (Outcome failed = session.CheckReplySize(result.reply)) return failed;
  reply = std::move(result.reply);
  return {};
}

// TopPoller calls Top once a second on its own thread, so that a slow server delays no key or
// signal. It wakes the screen after each call, and is the session's only user while it exists.
class TopPoller {
 public:
  struct Latest {
    coppice::TopResponse reply;  // of the last call that succeeded
    std::string error{};         // of the last call
  };

  TopPoller(Session& session, coppice::TopResponse first)
      : latest_{std::move(first)},
        thread_([this, &session](const std::stop_token& stop) { Poll(session, stop); }) {}

  Latest latest() {
    const std::lock_guard lock(mutex_);
    return latest_;
  }

 private:
  void Poll(Session& session, const std::stop_token& stop) {
    std::condition_variable_any timer;
    std::unique_lock lock(mutex_);
    auto next = std::chrono::steady_clock::now() + kTopInterval;
    while (!timer.wait_until(lock, stop, next, [&] { return stop.stop_requested(); })) {
      next = std::chrono::steady_clock::now() + kTopInterval;
      coppice::TopResponse reply = latest_.reply;
      lock.unlock();
      const Outcome failed = CallTop(session, stop, reply);
      lock.lock();
      latest_ = {std::move(reply), failed ? failed->message : ""};
      FullScreen::Wake();
    }
  }

  std::mutex mutex_;
  Latest latest_;
  std::jthread thread_;
};

void ShowTopUntilQuit(Session& session, coppice::TopResponse first, TopView view) {
  TopPoller poller(session, std::move(first));
  FullScreen screen;
  while (true) {
    const TopPoller::Latest latest = poller.latest();
    view.error = latest.error;
    view.screen = FullScreen::Size();
    FullScreen::Draw(TopText(latest.reply, view));
    for (const char key : screen.Wait()) {
      if (key == 'q') return;
      ApplyTopKey(key, view);
    }
  }
}

class TopCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("sort", &sort_,
               "requests, bytes, time, events, or any: the leader of each first (default any)");
    flags.Suggest({"any", "requests", "bytes", "time", "events"});
    flags.Bool("connections", &connections_, "list clients by address and port");
    flags.Int("limit", &limit_,
              "rows in each list (default: what fits; 10 in a pipe or table; all in JSON)");
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (!arguments.empty()) return BadArgs("top takes no argument");
    const std::optional<TopSort> sort = ParseTopSort(sort_);
    if (!sort) return BadArgs("--sort must be any, requests, bytes, time or events");
    if (limit_ < 0) return BadArgs("--limit must not be negative");
    const std::string& format = context.options.write_out;
    if (format != "simple" && format != "table" && format != "json") {
      return BadFeature(format + " not supported as output format");
    }
    coppice::TopResponse reply;
    if (Outcome failed = CallTop(context.session, {}, reply)) return failed;
    TopView view{.sort = *sort,
                 .connections = connections_,
                 .hex = context.options.hex,
                 .limit = static_cast<std::size_t>(limit_)};
    if (format == "json") {
      fmt::print("{}", TopJson(reply, view));
    } else if (format == "simple" && FullScreen::Available()) {
      context.options.show_served = false;  // its line would scroll the screen
      ShowTopUntilQuit(context.session, std::move(reply), view);
    } else {
      if (view.limit == 0) view.limit = kTopPipeRows;
      fmt::print("{}", format == "table" ? TopTable(reply, view) : TopText(reply, view));
    }
    return {};
  }

 private:
  std::string sort_ = "any";
  bool connections_ = false;
  std::int64_t limit_ = 0;
};

}  // namespace

void AddTopCommand(Commands& out) {
  AddCommand<TopCommand>(
      out, {"top", "", "Shows the clients, users and key prefixes that cause the most load"});
}

}  // namespace coppice::ctl
