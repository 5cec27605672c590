#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/backoff.h"
#include "common/base/thread.h"
#include "common/io/loop.h"
#include "common/io/net/address.h"
#include "common/rpc/client.h"
#include "common/trace/otlp.h"
#include "common/trace/tracer.h"

namespace coppice::trace {

// Exporter sends a tracer's spans to an OTLP/gRPC collector, one batch at a time. It has its own
// thread and event loop, so a collector can only make the tracer's queue overflow. It connects when
// there is a span to send. After a failure it backs off, for at least the delay that the collector
// asks for, and ShouldRetryExport decides whether the batch is sent again or dropped.
// Thread: any one constructs and destroys it.
class Exporter final : private rpc::ClientConnection::Observer {
 public:
  Exporter(std::shared_ptr<Tracer> tracer, io::HostPort collector, Resource resource);
  // Sends what is queued for at most 250 ms, and not at all if the last export failed.
  ~Exporter() override;
  Exporter(const Exporter&) = delete;
  Exporter& operator=(const Exporter&) = delete;

 private:
  enum class State : std::uint8_t { kIdle, kSending, kFinishing };

  void OnMessage(std::uint64_t tag, std::string_view message) override;
  void OnTrailer(std::uint64_t tag, std::string_view name, std::string_view value) override;
  void OnFinish(std::uint64_t tag, const Status& status) override;

  void Export();
  void Send();
  void Finish(const Status& status);
  void Stop();
  void After(Micros delay, io::Loop::Task task);
  Micros UnixOffset();

  const std::shared_ptr<Tracer> tracer_;
  const io::HostPort collector_;
  const Resource resource_;

  // Only the exporter's thread uses these while it runs.
  io::Loop loop_{"traces"};
  std::unique_ptr<rpc::ClientConnection> connection_;
  rpc::ClientConnection::Template headers_ = 0;
  io::Loop::TimerId timer_ = 0;  // the next export, or the timeout or end of the current one
  std::vector<Span> batch_;
  std::uint64_t rejected_ = 0;         // of the batch, according to the collector
  std::optional<Micros> retry_delay_;  // that the collector asked for in this export
  Time failing_since_ = kNever;        // of the batch
  State state_ = State::kIdle;
  bool stopping_ = false;
  Backoff backoff_;  // reset when an export succeeds
  Micros unix_offset_ = 0;

  Thread thread_;
};

}  // namespace coppice::trace
