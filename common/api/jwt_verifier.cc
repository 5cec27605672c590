#include "common/api/jwt_verifier.h"

#include <algorithm>

#include "common/auth/jwt.h"
#include "common/base/status.h"

namespace coppice::api {
namespace {

constexpr std::size_t kVerdictBytesMax = 16U << 20;  // of each cache, which is emptied when full
constexpr std::size_t kVerdictOverhead = 64;
constexpr std::size_t kJwtWaiterOverhead = 512;
constexpr std::size_t kJwtQueueCrowdedBytes = 16U << 20;
constexpr std::size_t kJwtQueueClientBytes = 64U << 10;  // of one client, once it is crowded
constexpr std::size_t kJwtQueueBytesMax = 64U << 20;
constexpr std::size_t kChecksPerBatch = 8;
constexpr int kJwtWaitersPerTurn = 500;

bool AnyKeyVerifies(const std::vector<std::shared_ptr<const auth::Jwt>>& keys,
                    std::string_view token) {
  return std::any_of(keys.begin(), keys.end(), [token](const auto& key) {
    auth::JwtClaims claims;
    return key->Verify(token, claims);
  });
}

}  // namespace

JwtVerifier::JwtVerifier(io::Loop& loop, const auth::Settings& settings, Offload offload)
    : loop_(loop), offload_(std::move(offload)) {
  for (const auto& key : {settings.jwt, settings.accepted_jwt}) {
    if (key != nullptr) keys_.push_back(key);
  }
}

JwtVerifier::~JwtVerifier() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

std::optional<bool> JwtVerifier::Find(std::string_view token) {
  if (keys_.empty()) return false;
  if (valid_.tokens.contains(ToAbsl(token))) return true;
  if (invalid_.tokens.contains(ToAbsl(token))) return false;
  if (offload_) return std::nullopt;
  const bool valid = AnyKeyVerifies(keys_, token);
  Remember(token, valid);
  return valid;
}

void JwtVerifier::Remember(std::string_view token, bool valid) {
  Cache& cache = valid ? valid_ : invalid_;
  if (cache.bytes > kVerdictBytesMax) cache = {};
  cache.bytes += token.size() + kVerdictOverhead;
  cache.tokens.insert(std::string(token));
}

bool JwtVerifier::HasCapacity(const io::Origin& client) const {
  if (bytes_ < kJwtQueueCrowdedBytes) return true;
  const auto own = client_bytes_.find({client.high, client.low, client.port});
  return bytes_ < kJwtQueueBytesMax &&
         (own == client_bytes_.end() || own->second < kJwtQueueClientBytes);
}

void JwtVerifier::Add(std::string_view token, const io::Origin& client, Waiter waiter) {
  const auto [entry, is_new] = waiting_.try_emplace(std::string(token));
  const Client key{client.high, client.low, client.port};
  const std::size_t bytes = kJwtWaiterOverhead + (is_new ? 2 * token.size() : 0);
  bytes_ += bytes;
  client_bytes_[key] += bytes;
  entry->second.push_back({std::move(waiter), key, bytes});
  if (is_new) unstarted_.emplace(order_.Place(client, 1), token);
  StartBatch();
}

void JwtVerifier::StartBatch() {
  if (working_) return;
  const auto batch = std::make_shared<std::vector<Check>>();
  while (!unstarted_.empty() && batch->size() < kChecksPerBatch) {
    auto next = unstarted_.extract(unstarted_.begin());
    order_.Took(next.key());
    Check check{std::move(next.mapped())};
    const std::vector<Queued>& waiters = waiting_.at(check.token);
    if (std::any_of(waiters.begin(), waiters.end(),
                    [](const Queued& queued) { return queued.waiter.awaited(); })) {
      batch->push_back(std::move(check));
    } else {
      Finish(check);
    }
  }
  if (batch->empty()) return;
  working_ = true;
  offload_(
      [batch, keys = keys_] {
        for (Check& check : *batch) check.valid = AnyKeyVerifies(keys, check.token);
      },
      [this, batch] {
        working_ = false;
        for (const Check& check : *batch) {
          Remember(check.token, check.valid);
          Finish(check);
        }
        StartBatch();
      });
}

void JwtVerifier::Finish(const Check& check) {
  const auto entry = waiting_.extract(check.token);
  for (Queued& queued : entry.mapped()) {
    queued.valid = check.valid;
    finished_.push_back(std::move(queued));
  }
  if (timer_ == 0) timer_ = loop_.RunAt(loop_.now(), [this] { ReleaseSome(); });
}

void JwtVerifier::ReleaseSome() {
  for (int i = 0; i < kJwtWaitersPerTurn && !finished_.empty(); ++i) {
    Queued queued = std::move(finished_.front());
    finished_.pop_front();
    bytes_ -= queued.bytes;
    if ((client_bytes_[queued.client] -= queued.bytes) == 0) client_bytes_.erase(queued.client);
    if (queued.waiter.awaited()) queued.waiter.done(queued.valid);
  }
  timer_ = finished_.empty() ? 0 : loop_.RunAt(loop_.now() + 1, [this] { ReleaseSome(); });
}

}  // namespace coppice::api
