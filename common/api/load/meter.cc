#include "common/api/load/meter.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>

#include "common/api/authenticator.h"
#include "common/api/identity.h"
#include "common/api/load/deleted.h"
#include "common/api/load/subject.h"
#include "common/api/relayed.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"
#include "common/base/flatten.h"
#include "common/base/log.h"
#include "common/base/recycled.h"

namespace coppice::api {
namespace {

constexpr std::uint64_t kNeverPostponedBytes = 1024;
constexpr int kChargedPerTickMax = 1000;
constexpr Micros kChargedAfter = 500 * kMillisecond;
constexpr std::string_view kAbandoned = "the client canceled it, or its deadline passed";
constexpr const char* kClientTimedOut = "context deadline exceeded";
// A client cancels at its own deadline, which comes a little before the server's.
constexpr Micros kDeadlineSkewMax = 100 * kMillisecond;

// The base of a Tracked that is no call, and so never hears that its client has left.
class WrappedReplier : public ForwardingReplier {
 public:
  explicit WrappedReplier(std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)) {}
  virtual void OnDone() {}
};

void WriteSlowLine(const std::optional<std::string>& line) {
  if (line) COPPICE_LOG(kWarn, "{}", *line);
}

}  // namespace

// A request in progress. The views are valid until it is answered.
struct Meter::Ticket : PendingCalls::Link {
  Ticket(Meter& its_meter, const Request& request, const rpc::Call* call)
      : meter(&its_meter),
        method(request.method),
        mode(request.consistency.mode),
        requests(RequestsIn(request.method, request.bytes)),
        bytes(request.bytes),
        principal(request.principal),
        origin(request.origin),
        arrived(its_meter.loop_.wake_time()),
        opened(call == nullptr ? arrived : std::min(call->opened_at(), arrived)),
        deadline(call == nullptr ? kNever : call->deadline()),
        charged_until(arrived) {
    InsertBefore(its_meter.tickets_);
  }

  void InsertBefore(PendingCalls::Link& other) {
    prev = other.prev;
    next = &other;
    prev->next = next->prev = this;
  }
  void Detach() {
    if (std::exchange(meter, nullptr) == nullptr) return;
    prev->next = next;
    next->prev = prev;
  }
  void Finish(const Served* served, std::string_view error) {
    if (meter != nullptr) meter->Finish(*this, served, error);
  }
  bool Writes() const {
    const MethodInfo* const info = FindMethod(method);
    return info != nullptr && info->writes && !OnlyReads(method, bytes);
  }
  bool MayDelete() const {
    return meter != nullptr && (method == Method::kDeleteRange || method == Method::kTxn);
  }

  Meter* meter;  // null once it is counted, or the meter is gone
  Method method;
  ReadMode mode;
  bool was_limited = false;
  bool logged = false;
  std::uint32_t requests;           // that it counts as
  const char* left_with = nullptr;  // the error of a client that no longer waits
  std::string_view bytes;
  Principal principal;
  io::Origin origin;
  Time arrived;
  Time opened;    // earlier, if the call waited for its own upload or for memory
  Time deadline;  // the client's own
  std::uint64_t group = 0;
  const load::Delays* before_sending = nullptr;  // of a response in parts
  Time charged_until;
  Micros limited = 0;
  Time sending_since = 0;  // 0: it has no response in parts
  std::uint64_t bytes_out = 0;
  std::uint64_t charged_bytes_out = 0;
};

// A large response is counted as it leaves.
class Meter::TrackedParts final : public PartSource {
 public:
  // Takes the place of `from`, whose views end with its replier's answer.
  TrackedParts(Ticket& from, std::unique_ptr<PartSource> source)
      : ticket_(from), source_(std::move(source)) {
    Request request;
    request.bytes = from.bytes;
    request.principal = from.principal;
    request.CopyTo(memory_);
    ticket_.bytes = request.bytes;
    ticket_.principal = request.principal;
    ticket_.sending_since = from.meter->loop_.now();
    if (ticket_.sending_since - from.arrived >= Wait::kMin) delays_ = from.meter->Explain(from);
    ticket_.before_sending = &delays_;
    ticket_.InsertBefore(from);
    from.Detach();
  }
  ~TrackedParts() override { ticket_.Finish(nullptr, kAbandoned); }
  TrackedParts(const TrackedParts&) = delete;
  TrackedParts& operator=(const TrackedParts&) = delete;

  Next Take(std::string& out) override {
    const std::size_t before = out.size();
    const Next next = source_->Take(out);
    ticket_.bytes_out += out.size() - before;
    if (next == Next::kEnd) {
      const Served served = source_->served();
      ticket_.Finish(&served, {});
    } else if (next == Next::kLost) {
      ticket_.Finish(nullptr, MessageOf(source_->status()));
    }
    return next;
  }
  std::string_view Peek() const override { return source_->Peek(); }
  void SetReady(std::function<void()> ready) override { source_->SetReady(std::move(ready)); }
  void ChargeTo(coppice::Charge&& charge) override { source_->ChargeTo(std::move(charge)); }
  Served served() const override { return source_->served(); }
  Status status() const override { return source_->status(); }

 private:
  Ticket ticket_;
  std::string memory_;
  load::Delays delays_;
  const std::unique_ptr<PartSource> source_;
};

// Adds a ticket to a replier. It asks for room before it counts a response, because the edge would
// drop one that has none.
template <typename Base>
class Meter::Tracked final : public Base, public Recycled<Tracked<Base>> {
 public:
  using Recycled<Tracked>::operator new;
  using Recycled<Tracked>::operator delete;

  // The base may point the request's views to its own copy, which the ticket then uses.
  template <typename... Args>
  Tracked(Meter& meter, const Request& request, const rpc::Call* call, Args&&... args)
      : Base(std::forward<Args>(args)...), ticket_(meter, request, call) {}
  ~Tracked() override { ticket_.Finish(nullptr, kAbandoned); }
  Tracked(const Tracked&) = delete;
  Tracked& operator=(const Tracked&) = delete;

  bool Postpone(std::uint64_t bytes) override {
    if (!Base::Postpone(bytes)) return false;
    ticket_.Detach();  // it is counted when it is served again
    return true;
  }
  void OnLimited(Micros wait) override {
    ticket_.was_limited = true;
    ticket_.limited += wait;
    ticket_.charged_until += wait;
    Base::OnLimited(wait);
  }
  bool OnGrouped(std::uint64_t group) override {
    ticket_.group = group;
    return Base::OnGrouped(group);
  }
  void OnDone() override {
    Base::OnDone();
    if (ticket_.meter != nullptr) ticket_.meter->ClientLeft(ticket_);
  }
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    for (const std::string_view piece : pieces) ticket_.bytes_out += piece.size();
    if (ticket_.bytes_out > kNeverPostponedBytes && Postpone(ticket_.bytes_out)) return;
    if (ticket_.MayDelete()) ticket_.meter->LogDelete(ticket_, pieces);
    ticket_.Finish(&served, {});
    Base::Ok(pieces, served);
  }
  void Fail(const Status& status) override {
    ticket_.Finish(nullptr, Base::IsAwaited() ? MessageOf(status) : kAbandoned);
    Base::Fail(status);
  }
  void FailNotProposed(const Status& status) override {
    ticket_.Finish(nullptr, Base::IsAwaited() ? MessageOf(status) : kAbandoned);
    Base::FailNotProposed(status);
  }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    if (total <= kAnswerBytesMax && Postpone(total)) return;
    if (ticket_.MayDelete()) {
      const std::string_view start = source->Peek();
      ticket_.meter->LogDelete(ticket_, {&start, 1});
    }
    if (ticket_.meter != nullptr) {
      source = std::make_unique<TrackedParts>(ticket_, std::move(source));
    }
    Base::Parts(total, std::move(source));
  }

 private:
  Ticket ticket_;
};

Meter::Meter(io::Loop& loop, Authenticator* authenticator, load::Settings settings,
             metrics::Registry& metrics)
    : loop_(loop),
      authenticator_(authenticator),
      settings_(std::move(settings)),
      slow_requests_(metrics.AddCounter("coppice_slow_requests_total",
                                        "Requests over a --warning-*-duration, logged or not.")) {}

Meter::~Meter() {
  if (timer_ != 0) loop_.Cancel(timer_);
  while (tickets_.next != &tickets_) static_cast<Ticket*>(tickets_.next)->Detach();
}

std::unique_ptr<Replier> Meter::Track(const Request& request, std::unique_ptr<Replier> replier) {
  if (timer_ == 0) ArmTimer();
  return std::make_unique<Tracked<WrappedReplier>>(*this, request, nullptr, std::move(replier));
}

std::unique_ptr<Replier> Meter::Track(const PendingCall::Context& context, Request& request) {
  if (timer_ == 0) ArmTimer();
  return std::make_unique<Tracked<PendingCall>>(*this, request, &context.call, context, request);
}

inline void Meter::Finish(Ticket& ticket, const Served* served, std::string_view error) {
  ticket.Detach();
  Charge(ticket, /*ends=*/true);
  if (IsSlow(ticket) || (served != nullptr && served->work >= settings_.slow_work)) {
    LogSlow(ticket, served, error);
  }
}

// A wait at a rate limit is intended.
inline bool Meter::IsSlow(const Ticket& ticket) const {
  return loop_.now() - ticket.opened - ticket.limited >= settings_.slow_request;
}

// The node may hold the request for much longer, and fail it with an error that nobody gets.
void Meter::ClientLeft(Ticket& ticket) {
  const Micros skew = std::min((ticket.deadline - ticket.opened) / 4, kDeadlineSkewMax);
  const bool expired = loop_.Refresh() >= ticket.deadline - skew;
  ticket.left_with = expired ? kClientTimedOut : "context canceled";
  if (IsSlow(ticket)) LogSlow(ticket, nullptr, {});
}

[[gnu::always_inline]] inline void Meter::Charge(Ticket& ticket, bool ends) {
  const Time now = loop_.now();
  const Micros time = std::max<Micros>(now - ticket.charged_until, 0);
  ticket.charged_until += time;
  const auto bytes = static_cast<std::int64_t>(
      ticket.bytes_out - std::exchange(ticket.charged_bytes_out, ticket.bytes_out) +
      (ends ? ticket.bytes.size() : 0));
  load::Cost cost{};
  cost[load::kRequests] = ends ? ticket.requests : 0;
  cost[load::kBytes] = static_cast<double>(bytes);
  cost[load::kSeconds] = static_cast<double>(time) * (1.0 / kSecond);
  cost[load::kLimited] = ends && ticket.was_limited ? ticket.requests : 0;
  const double weight = accounting_.Count(now, cost);
  if (weight > 0) Attribute(ticket, cost, weight);
}

COPPICE_FLATTEN void Meter::Attribute(const Ticket& ticket, const load::Cost& cost, double weight) {
  if (ticket.requests > 1) return AttributeRanges(ticket, cost, weight);
  load::Accounting::Cause cause{ticket.origin, UserOf(ticket.principal),
                                SubjectOf(ticket.method, ticket.bytes).key};
  if (cause.prefix) cause.prefix = PrefixOf(*cause.prefix);
  accounting_.Attribute(cause, cost, weight);
}

// Each range has an equal part of the cost. Neighbours with the same prefix are added together.
void Meter::AttributeRanges(const Ticket& ticket, const load::Cost& cost, double weight) {
  load::Accounting::Cause cause{ticket.origin, UserOf(ticket.principal), std::nullopt};
  const double share = weight / ticket.requests;
  double sum = 0;
  for (const std::string_view range : RangesOfTxn(ticket.bytes)) {
    std::optional<std::string_view> prefix = SubjectOf(Method::kRange, range).key;
    if (prefix) prefix = PrefixOf(*prefix);
    if (sum > 0 && prefix != cause.prefix)
      accounting_.Attribute(cause, cost, std::exchange(sum, 0));
    cause.prefix = prefix;
    sum += share;
  }
  accounting_.Attribute(cause, cost, sum);
}

void Meter::AttributeWatch(Identity& caller, std::string_view key, const load::Cost& cost,
                           double weight) {
  Request request;
  caller.SetCaller(request);
  accounting_.Attribute({request.origin, UserOf(request.principal), PrefixOf(key)}, cost, weight);
}

[[gnu::always_inline]] inline std::string_view Meter::PrefixOf(std::string_view key) const {
  if (key.empty() || (key.size() == 1 && key[0] == '\0')) return "(all keys)";
  return load::PrefixOf({key.data(), std::min(key.size(), load::kNameBytesMax)},
                        settings_.prefix_depth);
}

// Without authentication, a certificate still names its holder.
std::string_view Meter::UserOf(const Principal& principal) {
  const auth::Rules* const rules = authenticator_ == nullptr ? nullptr : authenticator_->rules();
  if (!auth::IsEnabled(rules)) return principal.name;
  const auth::User* const user = authenticator_->AccessOf(rules, principal).user();
  return user == nullptr ? principal.name : std::string_view(user->name);
}

load::Delays Meter::Explain(const Ticket& ticket) const {
  if (ticket.before_sending != nullptr) return *ticket.before_sending;
  const Time from = ticket.arrived + ticket.limited;
  if (source_ == nullptr || from >= loop_.now()) return {};
  return source_->Explain(WaitPathOf(ticket.Writes(), ticket.mode), ticket.group, from,
                          loop_.now());
}

void Meter::Log(load::SlowRequest request) {
  if (source_ != nullptr) request.name_of = [this](NodeId node) { return source_->NodeName(node); };
  WriteSlowLine(slow_log_.Add(request));
}

void Meter::LogSlow(Ticket& ticket, const Served* served, std::string_view error) {
  // A backup is always long.
  if (ticket.method == Method::kSnapshot || std::exchange(ticket.logged, true)) return;
  slow_requests_.Add(ticket.requests);
  const Served known = served == nullptr ? Served() : *served;
  const Time now = loop_.now();
  // After a pause, the answer may be read before the client's cancellation.
  if (ticket.left_with == nullptr && now >= ticket.deadline) ticket.left_with = kClientTimedOut;
  const Subject subject = SubjectOf(ticket.method, ticket.bytes);
  const MethodInfo* const info = FindMethod(ticket.method);
  Log({
      .method = info == nullptr ? "a request" : info->name,
      .writes = ticket.Writes(),
      .key = subject.key,
      .range_end = subject.range_end,
      .operations = subject.operations,
      .requests = ticket.requests,
      .user = UserOf(ticket.principal),
      .origin = ticket.origin,
      .took = now - ticket.opened,
      .flow_control = ticket.arrived - ticket.opened,
      .limited = ticket.limited,
      .work = known.work,
      .sending = ticket.sending_since == 0 ? 0 : now - ticket.sending_since,
      .keys = known.keys,
      .bytes_in = ticket.bytes.size(),
      .bytes_out = ticket.bytes_out,
      .served_by = known.by,
      .error = ticket.left_with != nullptr ? ticket.left_with : error,
      .delays = [&] { return Explain(ticket); },
  });
}

// A write's response is one piece.
void Meter::LogDelete(const Ticket& ticket, std::span<const std::string_view> response) {
  if (response.empty()) return;
  const Deleted deleted = DeletedBy(ticket.method, ticket.bytes, response.front());
  if (deleted.keys < load::DeleteLog::kKeysMin) return;
  ResponseHeader header;
  ReadResponseHeader(ticket.method, response.front(), header);
  const Subject subject = SubjectOf(Method::kDeleteRange, deleted.largest);
  std::string details =
      load::DescribeCall({.method = FindMethod(ticket.method)->name,
                          .key = subject.key,
                          .range_end = subject.range_end,
                          .operations = SubjectOf(ticket.method, ticket.bytes).operations,
                          .user = UserOf(ticket.principal),
                          .origin = ticket.origin});
  if (deleted.partial) details += "; its later operations are not counted";
  if (const auto line = delete_log_.Add(loop_.now(), header.revision, deleted.keys, details)) {
    COPPICE_LOG(kInfo, "{}", *line);
  }
}

void Meter::LogAbandoned(load::SlowRequest read, const Principal& principal) {
  if (read.work < settings_.slow_work) return;
  read.user = UserOf(principal);
  read.error = "the client left during the read";
  Log(std::move(read));
  if (timer_ == 0) ArmTimer();
}

[[gnu::noinline]] void Meter::ArmTimer() {
  timer_ = loop_.RunAt(loop_.now() + kSecond, [this] { Tick(); });
}

void Meter::Tick() {
  timer_ = 0;
  PendingCalls::Link* link = tickets_.next;
  for (int i = 0; i < kChargedPerTickMax && link != &tickets_; ++i, link = link->next) {
    auto& ticket = static_cast<Ticket&>(*link);
    if (loop_.now() - ticket.arrived < kChargedAfter) break;
    Charge(ticket, /*ends=*/false);
  }
  WriteSlowLine(slow_log_.Tick());
  if (tickets_.next != &tickets_ || !slow_log_.idle()) ArmTimer();
}

}  // namespace coppice::api
