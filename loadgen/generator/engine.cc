#include "loadgen/generator/engine.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "common/base/check.h"
#include "loadgen/generator/wire.h"

namespace coppice::loadgen {
namespace {

// How long a client that got an error waits: a cluster without a leader answers at once.
constexpr Micros kRestAfterError = 10 * kMillisecond;
constexpr Micros kTickMin = 200;
// The loop rounds longer timers up, which would count as latency.
constexpr Micros kTickMax = 10 * kMillisecond;

// Spread evenly over the clients whatever their number: the golden ratio's multiples, modulo 1,
// are.
bool KeepsSession(std::uint32_t client, double share) {
  constexpr double kGoldenRatio = 0.6180339887498949;
  return std::fmod((client + 1) * kGoldenRatio, 1.0) < share;
}

}  // namespace

Engine::Engine(io::Loop& loop, const Options& options, Values values, PutLog& puts)
    : loop_(loop),
      options_(options),
      names_(options.prefix, options.keys, Distribution::kUniform, 0),
      values_(std::move(values)),
      puts_(puts) {
  const auto connections = static_cast<std::uint32_t>(options.connections);
  const auto streams = static_cast<std::uint32_t>(options.streams);
  slots_.resize(std::size_t{connections} * streams);
  idle_.resize(connections);
  for (std::uint32_t i = 0; i < connections; ++i) {
    channels_.push_back(
        std::make_unique<Channel>(loop, options, options.thread.first_connection + i,
                                  [this, i](const Status& status) { OnChannel(i, status); }));
  }
  for (std::uint32_t i = 0; i < slots_.size(); ++i) {
    slots_[i].channel = i % connections;
    slots_[i].result.client = i;
    slots_[i].result.in_session = KeepsSession(i, options.sessions);
    idle_[i % connections].push_back(i);
  }
}

Engine::~Engine() {
  loop_.Forget(*this);
  if (tick_ != 0) loop_.Cancel(tick_);
}

void Engine::Connect(std::function<void(const Status&)> done) {
  connected_ = std::move(done);
  connecting_ = channels_.size();
  for (auto& channel : channels_) channel->Connect();
}

bool Engine::AnyUsable() const {
  return std::any_of(channels_.begin(), channels_.end(),
                     [](const auto& channel) { return channel->usable(); });
}

void Engine::OnChannel(std::uint32_t, const Status& status) {
  if (connected_ && (!status.ok() || --connecting_ == 0)) {
    std::exchange(connected_, nullptr)(status);
    return;
  }
  if (!status.ok()) ++reconnects_;
  loop_.Wake(*this, io::Loop::Phase::kCore);
}

void Engine::Start(OpSource& source, OpListener& listener, double rate,
                   std::function<void()> done) {
  source_ = &source;
  listener_ = &listener;
  done_ = std::move(done);
  stopping_ = exhausted_ = false;
  rate_ = rate;
  started_ = loop_.Refresh();
  issued_ = 0;
  loop_.Wake(*this, io::Loop::Phase::kCore);
}

void Engine::Stop() {
  stopping_ = true;
  loop_.Wake(*this, io::Loop::Phase::kCore);
}

void Engine::Abandon(const std::function<void(const Op&, const OpResult&)>& record) {
  for (Slot& slot : slots_) {
    if (!std::exchange(slot.in_flight, false)) continue;
    slot.result.outcome = Outcome::kError;
    slot.result.found = false;
    slot.result.end = clock_.Now();
    record(slot.op, slot.result);
  }
}

void Engine::OnTurn(Time now) {
  if (source_ == nullptr) return;
  Time intended = now;
  std::uint32_t slot = 0;
  while (!stopping_ && Due(now, intended) && TakeIdle(slot)) {
    if (Issue(slot, intended, now)) continue;
    idle_[slots_[slot].channel].push_back(slot);
    break;
  }
  if (rate_ > 0 && !stopping_) ArmTick(now);
  CheckDone();
}

bool Engine::Due(Time now, Time& intended) {
  if (rate_ <= 0) return true;
  // Threads take turns, so that requests do not arrive in bursts. Counted runs must end together.
  const double offset =
      options_.operations > 0 ? 0 : static_cast<double>(options_.thread.index) / options_.threads;
  intended = started_ + static_cast<Time>((static_cast<double>(issued_) + offset) * (1e6 / rate_));
  return SendTime(intended) <= now;
}

Time Engine::SendTime(Time intended) const {
  const Micros interval = std::max<Micros>(options_.send_interval, 1);
  return started_ + (intended - started_ + interval - 1) / interval * interval;
}

// The next channel in turn that has a free place and stands.
bool Engine::TakeIdle(std::uint32_t& slot) {
  for (std::size_t tried = 0; tried < channels_.size(); ++tried) {
    next_channel_ = (next_channel_ + 1) % static_cast<std::uint32_t>(channels_.size());
    auto& idle = idle_[next_channel_];
    if (idle.empty() || !channels_[next_channel_]->usable()) continue;
    slot = idle.back();
    idle.pop_back();
    return true;
  }
  return false;
}

// False: the source has nothing.
bool Engine::Issue(std::uint32_t index, Time intended, Time now) {
  Slot& slot = slots_[index];
  exhausted_ = !source_->Next(slot.op);
  if (exhausted_) return false;
  Op& op = slot.op;
  ++issued_;
  op.intended = intended;
  op.invoke = now;
  slot.replied = false;
  slot.value_id.clear();
  OpResult& result = slot.result;
  result.outcome = Outcome::kOk;
  result.revision = result.mod_revision = result.min_revision = 0;
  result.found = false;
  result.served = {};
  result.verdict = Verdict::kUnconfirmed;
  result.values = {};
  const bool sent = op.kind == OpKind::kPut ? SendPut(index) : SendRead(index);
  slot.in_flight = true;
  ++in_flight_;
  if (!sent) {
    result.outcome = Outcome::kNotSent;
    OnFinish(index, MakeStatus(StatusCode::kUnavailable, "not sent"));
  }
  return true;
}

bool Engine::SendPut(std::uint32_t index) {
  COPPICE_CHECK(!options_.existing_keys, "a run on existing keys must not write");
  Slot& slot = slots_[index];
  slot.op.sequence = puts_.Add(slot.op.intended);
  const std::string_view key = names_.Name(slot.op.key);
  const std::string_view value = values_.Make(key, slot.op.sequence);
  slot.result.values.Add(value.size());
  const auto encode = options_.scenario == Scenario::kTxn ? EncodeUpdate : EncodePut;
  encode(request_, key, value);
  return channels_[slot.channel]->Put(request_, index, *this);
}

bool Engine::SendRead(std::uint32_t index) {
  Slot& slot = slots_[index];
  const Op& op = slot.op;
  const bool is_list = op.kind == OpKind::kList;
  const std::string range_end(is_list ? Name(op.end_key) : "");
  // The owner of existing keys can add any number of them to the range.
  const std::uint64_t limit = is_list && options_.found ? options_.list_keys : 0;
  // etcd's flag also goes to Coppice, so the read is serializable wherever it arrives.
  EncodeGet(request_, Name(op.key), op.mode == ReadMode::kSerializable, range_end, limit);
  const Revision session = slot.result.in_session ? slot.seen : 0;
  slot.result.min_revision = std::max(options_.min_revision, session);
  return channels_[slot.channel]->Get({op.mode, session, default_is_weaker_}, request_, index,
                                      *this);
}

std::string_view Engine::Name(std::uint64_t key) {
  if (!options_.found) return names_.Name(key);
  const FoundKeys& found = *options_.found;
  return key < found.names.size() ? found.names[key] : found.end;
}

void Engine::OnMessage(std::uint64_t tag, std::string_view message) {
  Slot& slot = slots_[tag];
  slot.replied = true;
  Scan(slot, message);
}

void Engine::OnTrailer(std::uint64_t tag, std::string_view name, std::string_view value) {
  slots_[tag].result.served.OnTrailer(name, value);
}

void Engine::Scan(Slot& slot, std::string_view message) {
  OpResult& result = slot.result;
  if (slot.op.kind == OpKind::kPut) {
    const auto scan = options_.scenario == Scenario::kTxn ? ScanUpdateReply : ScanPutReply;
    if (!scan(message, result.revision) || result.revision == 0) {
      result.outcome = Outcome::kWrong;
    }
    return;
  }
  if (slot.op.kind == OpKind::kList) return ScanList(slot, message);
  RangeReply reply;
  if (!ScanRangeReply(message, reply) || reply.kvs > 1 || reply.revision == 0) {
    result.outcome = Outcome::kWrong;
    return;
  }
  result.revision = reply.revision;
  result.found = reply.kvs == 1;
  if (!result.found) return;
  const std::string_view key = Name(slot.op.key);
  result.mod_revision = reply.kv.mod_revision;
  result.values.Add(reply.kv.value.size());
  if (reply.kv.key != key || !(options_.found || Values::BelongsTo(reply.kv.value, key))) {
    result.outcome = Outcome::kWrong;
  } else if (!options_.record_path.empty()) {
    slot.value_id = Values::IdOf(reply.kv.value, key);
  }
}

// The keys must be of the range and in order. The list counts as found if none is absent.
void Engine::ScanList(Slot& slot, std::string_view message) {
  const Op& op = slot.op;
  std::uint64_t next = op.key;
  const auto generated = [&](const KeyValueView& kv) {
    while (next < op.end_key && names_.Name(next) != kv.key) ++next;
    return next++ < op.end_key && Values::BelongsTo(kv.value, kv.key);
  };
  std::string_view previous;
  const auto existing = [&](const KeyValueView& kv) {
    return std::exchange(previous, kv.key) < kv.key && Name(op.key) <= kv.key &&
           kv.key < Name(op.end_key);
  };
  OpResult& result = slot.result;
  const bool valid = ScanListReply(message, result.revision, [&](const KeyValueView& kv) {
    result.values.Add(kv.value.size());
    return options_.found ? existing(kv) : generated(kv);
  });
  if (!valid || result.revision == 0) result.outcome = Outcome::kWrong;
  result.found = result.values.count >= op.end_key - op.key;
}

void Engine::CheckConsistency(Slot& slot) {
  OpResult& result = slot.result;
  result.verdict = Judge(slot.op.mode, result.served);
  if (result.verdict != Verdict::kWrong) return;
  result.outcome = Outcome::kWrong;
  if (slot.op.mode == ReadMode::kLinearizable) default_is_weaker_ = true;
}

void Engine::OnFinish(std::uint64_t tag, const Status& status) {
  const auto index = static_cast<std::uint32_t>(tag);
  Slot& slot = slots_[index];
  OpResult& result = slot.result;
  result.status = status;
  result.end = clock_.Now();
  result.value_id = slot.value_id;
  if (!status.ok()) {
    if (result.outcome != Outcome::kNotSent) result.outcome = Outcome::kError;
  } else if (!slot.replied) {
    result.outcome = Outcome::kWrong;
  } else if (slot.op.kind != OpKind::kPut) {
    CheckConsistency(slot);
  }
  slot.in_flight = false;
  slot.seen = std::max(slot.seen, result.revision);
  --in_flight_;
  listener_->OnOp(slot.op, result);
  if (status.ok()) {
    Release(index);
  } else {
    channels_[slot.channel]->RenewToken(status);
    Rest(index);
  }
}

void Engine::Rest(std::uint32_t slot) {
  ++resting_;
  loop_.RunAt(loop_.now() + kRestAfterError, [this, slot] {
    --resting_;
    Release(slot);
  });
}

void Engine::Release(std::uint32_t slot) {
  idle_[slots_[slot].channel].push_back(slot);
  loop_.Wake(*this, io::Loop::Phase::kCore);
}

void Engine::ArmTick(Time now) {
  if (tick_ != 0) return;
  Time next = 0;
  Due(now, next);
  tick_ = loop_.RunAt(std::clamp(SendTime(next), now + kTickMin, now + kTickMax), [this] {
    tick_ = 0;
    loop_.Wake(*this, io::Loop::Phase::kCore);
  });
}

void Engine::CheckDone() {
  if (in_flight_ > 0 || resting_ > 0 || !(stopping_ || exhausted_)) return;
  source_ = nullptr;
  if (tick_ != 0) loop_.Cancel(std::exchange(tick_, 0));
  std::exchange(done_, nullptr)();
}

}  // namespace coppice::loadgen
