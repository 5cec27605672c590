#pragma once

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "client/cache_core.h"

namespace coppice::client {

// CacheHarness plays the driver and the server for a CacheCore of the prefix "p/".
class CacheHarness : public ::testing::Test {
 protected:
  using Keys = std::vector<std::pair<std::string, Revision>>;

  CacheHarness() { Reset({.prefix = "p/", .bytes_max = 1U << 20, .endpoints = 2}); }

  void Reset(CacheCoreOptions options) {
    options.prefer = Prefer::kInOrder;
    core_.emplace(options, Rng(1));
  }

  void Step(CacheInput input) {
    CacheEffects effects;
    core_->Step(now_, std::move(input), effects);
    for (CacheEffect& effect : effects) {
      if (auto* open = std::get_if<OpenStream>(&effect)) stream_ = *open;
      if (auto* send = std::get_if<SendRange>(&effect)) range_ = *send;
      if (auto* change = std::get_if<CacheChange>(&effect)) changes_.push_back(*change);
      if (std::holds_alternative<RequestProgress>(effect)) ++progress_requests_;
      if (std::holds_alternative<AbandonCalls>(effect)) {
        stream_ = {};
        range_ = {};
      }
    }
  }
  void Tick() {
    now_ = std::max(now_, core_->NextDeadline());
    Step(Timer{});
  }
  template <typename Condition>
  void TickUntil(Condition done) {
    for (int i = 0; i < 100 && !done(); ++i) Tick();
    ASSERT_TRUE(done());
  }
  void AwaitStream() {
    TickUntil([this] { return stream_.id != 0; });
  }
  void AwaitRange() {
    TickUntil([this] { return range_.id != 0; });
  }

  // --- The server.
  template <typename Response>
  Response At(Revision revision) const {
    Response response;
    response.mutable_header()->set_cluster_id(cluster_);
    response.mutable_header()->set_revision(revision);
    return response;
  }
  void Create(Revision revision, const std::string& history = "h") {
    AwaitStream();
    auto response = At<etcdserverpb::WatchResponse>(revision);
    response.set_created(true);
    Step(StreamReceived{stream_.id, response, history});
  }
  // Without events, it is progress.
  void Deliver(Revision header, const Keys& puts = {}) {
    auto response = At<etcdserverpb::WatchResponse>(header);
    for (const auto& [key, revision] : puts)
      *response.add_events()->mutable_kv() = Kv(key, revision);
    Step(StreamReceived{stream_.id, response});
  }
  void CancelWatch(const std::string& reason, Revision compact_revision = 0) {
    etcdserverpb::WatchResponse response;
    response.set_canceled(true);
    response.set_cancel_reason(reason);
    response.set_compact_revision(compact_revision);
    Step(StreamReceived{stream_.id, response});
  }
  void Break(StatusCode code = StatusCode::kUnavailable, const std::string& history = "") {
    Step(StreamEnded{stream_.id, MakeStatus(code, "broken"), history});
  }
  void Answer(Revision revision, const Keys& keys = {}, bool more = false) {
    AwaitRange();
    auto response = At<etcdserverpb::RangeResponse>(revision);
    for (const auto& [key, mod] : keys) *response.add_kvs() = Kv(key, mod);
    response.set_more(more);
    Step(RangeEnded{std::exchange(range_, {}).id, OkStatus(), response});
  }
  void Refuse(StatusCode code) {
    AwaitRange();
    Step(RangeEnded{std::exchange(range_, {}).id, MakeStatus(code, "refused")});
  }
  // Loads p/a at revision 10.
  void Load(const std::string& history = "h") {
    Create(10, history);
    Answer(10, {{"p/a", 5}});
    changes_.clear();
  }
  static mvccpb::KeyValue Kv(const std::string& key, Revision revision) {
    mvccpb::KeyValue kv;
    kv.set_key(key);
    kv.set_mod_revision(revision);
    return kv;
  }

  // --- The application.
  // Lists the prefix as "REVISION: KEY@MOD ...", or says "miss".
  std::string List(Micros bound = kNever, const Metadata& metadata = {}) const {
    etcdserverpb::RangeRequest request;
    request.set_key("p/");
    request.set_range_end("p0");
    const auto hit = core_->Read(now_, {request, bound, metadata, core_->floor()});
    if (!hit) return "miss";
    std::string out = std::to_string(hit->reply.header().revision()) + ":";
    for (const mvccpb::KeyValue& kv : hit->reply.kvs()) {
      out += " " + kv.key() + "@" + std::to_string(kv.mod_revision());
    }
    return out;
  }
  CacheStats Stats() const { return core_->Stats(now_); }
  Revision WatchStart() const { return stream_.request.create_request().start_revision(); }

  std::optional<CacheCore> core_;
  Time now_ = 100 * kSecond;
  std::uint64_t cluster_ = 0xc0;
  OpenStream stream_;  // its ID is 0 if none runs
  SendRange range_;    // likewise
  std::vector<CacheChange> changes_;
  int progress_requests_ = 0;
};

}  // namespace coppice::client
