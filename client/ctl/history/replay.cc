#include "client/ctl/history/replay.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <thread>
#include <utility>

#include "client/ctl/text.h"
#include "client/retry.h"

namespace coppice::ctl {
namespace {

// etcd drops a progress request while the watch is catching up, so it is repeated.
constexpr std::chrono::milliseconds kAskProgressEvery(50);
constexpr Micros kOldEtcdQuiet = kSecond;

// HistoryReplay is one replay. `options_.first` is the next revision to visit.
class HistoryReplay {
 public:
  HistoryReplay(HistoryReader& reader, ReplayOptions options, const VisitEvent& visit)
      : reader_(reader),
        options_(std::move(options)),
        visit_(visit),
        early_progress_(reader.bugs().early_progress) {}

  Outcome Run() {
    while (!done()) {
      const Revision before = options_.first;
      const auto result = reader_.client().Call<etcdserverpb::WatchResponse>(
          Kind::kRead, HistoryReader::Linearizable(),
          [this](const Stubs& stubs, grpc::ClientContext& call, auto& response) {
            return Watch(stubs, call, response);
          });
      if (Mentions(result.status, "exceed the memory limit")) {
        // The oversized revision is the next change only if no puts were omitted.
        if (std::exchange(options_.skip_puts, false)) continue;
        if (Outcome failed = Reconstruct()) return failed;
      } else if (!result.ok() && options_.first == before) {
        return reader_.Report(result);
      }
    }
    return {};
  }

 private:
  bool done() const { return options_.first > options_.last; }

  grpc::Status Watch(const Stubs& stubs, grpc::ClientContext& call,
                     etcdserverpb::WatchResponse& response) {
    // Fragments are not requested: etcd takes quadratic time to split many small events.
    etcdserverpb::WatchRequest request;
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(options_.span.key);
    create.set_range_end(options_.span.end);
    create.set_start_revision(options_.first);
    if (options_.skip_puts && !early_progress_) {
      create.add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
    }
    const auto stream = stubs.watch->Watch(&call);
    stream->Write(request);  // A failure shows in Finish.
    if (stream->Read(&response) && !response.canceled()) {
      heard_at_ = client::Now();
      request.mutable_progress_request();
      const std::jthread asker([&](const std::stop_token& stop) {
        while (!stop.stop_requested() && stream->Write(request)) {
          std::this_thread::sleep_for(kAskProgressEvery);
        }
      });
      while (!done() && stream->Read(&response) && !response.canceled()) Take(response);
      if (done()) call.TryCancel();
    }
    if (response.canceled()) call.TryCancel();
    for (etcdserverpb::WatchResponse rest; stream->Read(&rest);) {
    }
    const grpc::Status ended = stream->Finish();
    if (done()) return grpc::Status::OK;
    if (response.canceled()) return WhyCanceled(response);
    return ended.ok() ? grpc::Status(grpc::UNAVAILABLE, "the server closed the watch") : ended;
  }

  static grpc::Status WhyCanceled(const etcdserverpb::WatchResponse& response) {
    if (const auto refusal = client::AuthErrorOfWatch(response.cancel_reason())) {
      return {static_cast<grpc::StatusCode>(refusal->code()), std::string(MessageOf(*refusal))};
    }
    return {client::MayReopen(response.cancel_reason()) ? grpc::UNAVAILABLE : grpc::OUT_OF_RANGE,
            EscapeControls(CancelReason(response))};
  }

  void Take(const etcdserverpb::WatchResponse& response) {
    if (response.events().empty()) {
      if (early_progress_ && client::Now() - heard_at_ < kOldEtcdQuiet) return;
      options_.first = std::max(options_.first, response.header().revision() + 1);
      return;
    }
    for (const mvccpb::Event& event : response.events()) Visit(event);
    options_.first = response.events().rbegin()->kv().mod_revision() + 1;
    heard_at_ = client::Now();
  }

  void Visit(const mvccpb::Event& event) {
    if (event.kv().mod_revision() <= options_.last && !visit_(event)) options_.last = 0;
  }

  // The cancellation may have come before earlier changes, so this searches for the next one.
  Outcome Reconstruct() {
    Revision revision = 0;
    if (Outcome failed =
            reader_.FindChange(options_.span, options_.first - 1, options_.last, revision)) {
      return failed;
    }
    options_.first = revision + 1;
    if (revision > options_.last) return {};
    const auto visit = [&](const std::string& key, const mvccpb::KeyValue* put) {
      mvccpb::Event event;
      event.set_type(put != nullptr ? mvccpb::Event::PUT : mvccpb::Event::DELETE);
      if (put != nullptr) *event.mutable_kv() = *put;
      event.mutable_kv()->set_key(key);
      event.mutable_kv()->set_mod_revision(revision);
      Visit(event);
      return Outcome();
    };
    return reader_.Compare(
        options_.span, revision - 1, revision, [&](const std::string& key, bool deleted) {
          if (deleted) return visit(key, nullptr);
          const std::string_view keys[] = {key};
          return reader_.Lookup(keys, revision, [&](std::size_t, const mvccpb::KeyValue* put) {
            return visit(key, put);
          });
        });
  }

  HistoryReader& reader_;
  ReplayOptions options_;
  const VisitEvent& visit_;
  const bool early_progress_;
  Time heard_at_ = 0;
};

}  // namespace

Outcome ReplayHistory(HistoryReader& reader, const ReplayOptions& options,
                      const VisitEvent& visit) {
  const Revision distance = reader.current() - options.first;
  if (!reader.is_coppice() && !options.force && distance > kEtcdReplayMax) {
    return Error(fmt::format(
        "revision {} is {} revisions old. etcd would load them all into memory, and pause that "
        "member's writes meanwhile. Use `diff`, or `snapshot save` and `snapshot extract --rev`, "
        "or repeat with --force at a follower",
        options.first, distance));
  }
  return HistoryReplay(reader, options, visit).Run();
}

}  // namespace coppice::ctl
