#pragma once

#include <memory>
#include <optional>
#include <string_view>

#include "common/api/edge_call.h"
#include "common/api/load/delay_source.h"
#include "common/api/node.h"
#include "common/base/metrics.h"
#include "common/io/loop.h"
#include "common/load/accounting.h"
#include "common/load/delete_log.h"
#include "common/load/settings.h"
#include "common/load/slow_log.h"

namespace coppice::api {

class Identity;

// Meter accounts for the requests and watch events of one loop's own clients, and logs their slow
// requests and large deletes (ADR 0045). What other nodes forward is counted there, before any
// merging.
//
// A request is counted when it ends, and a read-only transaction once for each range. The 1,000
// oldest are also charged each second for their time and bytes so far. Thread: the loop's. The
// repliers that it makes may outlive it.
class Meter {
 public:
  // `authenticator` may be null. It and `metrics` outlive this.
  Meter(io::Loop& loop, Authenticator* authenticator, load::Settings settings,
        metrics::Registry& metrics);
  ~Meter();
  Meter(const Meter&) = delete;
  Meter& operator=(const Meter&) = delete;

  // The source must stay valid while requests can end.
  void SetDelaySource(const DelaySource& source) { source_ = &source; }

  // Returns a replier that counts the request, and passes its answer on.
  std::unique_ptr<Replier> Track(const Request& request, std::unique_ptr<Replier> replier);
  // Returns a PendingCall that counts itself, so that a unary call needs no wrapper.
  std::unique_ptr<Replier> Track(const PendingCall::Context& context, Request& request);
  // Counts the creation or the events of a watch that begins at `key`.
  void CountWatch(Identity& caller, std::string_view key, const load::Cost& cost) {
    const double weight = accounting_.Count(loop_.now(), cost);
    if (weight > 0) AttributeWatch(caller, key, cost, weight);
  }

  // Logs a read, also a forwarded one, whose client left while a worker thread was reading. The
  // client's own line cannot say that.
  void LogAbandoned(load::SlowRequest read, const Principal& principal);

  load::Usage Report() { return accounting_.Report(loop_.now()); }

 private:
  struct Ticket;
  template <typename Base>
  class Tracked;
  class TrackedParts;

  void Finish(Ticket& ticket, const Served* served, std::string_view error);
  void Charge(Ticket& ticket, bool ends);
  void Attribute(const Ticket& ticket, const load::Cost& cost, double weight);
  [[gnu::noinline]] void AttributeRanges(const Ticket& ticket, const load::Cost& cost,
                                         double weight);
  void AttributeWatch(Identity& caller, std::string_view key, const load::Cost& cost,
                      double weight);
  std::string_view PrefixOf(std::string_view key) const;
  std::string_view UserOf(const Principal& principal);
  bool IsSlow(const Ticket& ticket) const;
  load::Delays Explain(const Ticket& ticket) const;
  void ClientLeft(Ticket& ticket);
  [[gnu::noinline]] void LogSlow(Ticket& ticket, const Served* served, std::string_view error);
  void Log(load::SlowRequest request);
  [[gnu::noinline]] void LogDelete(const Ticket& ticket,
                                   std::span<const std::string_view> response);
  void ArmTimer();
  void Tick();

  io::Loop& loop_;
  Authenticator* const authenticator_;
  const DelaySource* source_ = nullptr;
  const load::Settings settings_;
  metrics::Counter& slow_requests_;
  load::Accounting accounting_;
  load::SlowLog slow_log_;
  load::DeleteLog delete_log_;
  PendingCalls::Link tickets_;  // the head of the ring of requests in progress, oldest first
  io::Loop::TimerId timer_ = 0;
};

// MeteredNode passes requests to another node, and has a Meter count them.
class MeteredNode final : public Node {
 public:
  MeteredNode(Meter& meter, Node& next) : meter_(meter), next_(next) {}

  void Serve(const Request& request, std::unique_ptr<Replier> replier) override {
    next_.Serve(request, meter_.Track(request, std::move(replier)));
  }
  bool Serves(Method method) const override { return next_.Serves(method); }
  Authenticator* authenticator() override { return next_.authenticator(); }

 private:
  Meter& meter_;
  Node& next_;
};

}  // namespace coppice::api
