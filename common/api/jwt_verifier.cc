#include "common/api/jwt_verifier.h"

#include <algorithm>

#include "common/auth/jwt.h"
#include "common/base/status.h"

namespace coppice::api {
namespace {

constexpr std::size_t kVerdictBytesMax = 16U << 20;  // of each cache, which is emptied when full
constexpr std::size_t kVerdictOverhead = 64;
constexpr std::size_t kJwtWaiterOverhead = 512;
constexpr std::size_t kJwtQueueBytesMax = 32U << 20;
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

void JwtVerifier::Add(std::string_view token, const io::Origin& client, Waiter waiter) {
  Queued queued{std::move(waiter), tokens_.emplace(token, ++last_id_)};
  queue_.Push(last_id_, {std::move(queued), io::FlowOf(client), kJwtWaiterOverhead + token.size()},
              /*cost=*/1);
  while (std::optional<Queued> evicted = queue_.Evict(kJwtQueueBytesMax)) {
    tokens_.erase(evicted->token);
    Finish(std::move(evicted->waiter), std::nullopt);
  }
  if (checking_.empty()) StartBatch();
}

void JwtVerifier::StartBatch() {
  const auto verdicts = std::make_shared<std::map<std::string, bool>>();
  while (!queue_.empty() && checking_.size() < kChecksPerBatch) {
    Queued next = queue_.Pop();
    std::string token = std::move(tokens_.extract(next.token).key());
    if (next.waiter.awaited()) {
      verdicts->emplace(token, false);
      checking_.emplace_back(std::move(next.waiter), std::move(token));
    } else {
      Finish(std::move(next.waiter), std::nullopt);
    }
  }
  if (checking_.empty()) return;
  offload_(
      [verdicts, keys = keys_] {
        for (auto& [token, valid] : *verdicts) valid = AnyKeyVerifies(keys, token);
      },
      [this, verdicts] { FinishBatch(*verdicts); });
}

void JwtVerifier::FinishBatch(const std::map<std::string, bool>& verdicts) {
  for (auto& [waiter, token] : std::exchange(checking_, {})) {
    Finish(std::move(waiter), verdicts.at(token));
  }
  for (const auto& [token, valid] : verdicts) {
    Remember(token, valid);
    for (auto [at, end] = tokens_.equal_range(token); at != end; at = tokens_.erase(at)) {
      Finish(queue_.Take(at->second).waiter, valid);
    }
  }
  StartBatch();
}

void JwtVerifier::Finish(Waiter waiter, std::optional<bool> valid) {
  finished_.emplace_back(std::move(waiter), valid);
  if (timer_ == 0) timer_ = loop_.RunAt(loop_.now(), [this] { ReleaseSome(); });
}

void JwtVerifier::ReleaseSome() {
  for (int i = 0; i < kJwtWaitersPerTurn && !finished_.empty(); ++i) {
    auto [waiter, valid] = std::move(finished_.front());
    finished_.pop_front();
    if (waiter.awaited()) waiter.done(valid);
  }
  timer_ = finished_.empty() ? 0 : loop_.RunAt(loop_.now() + 1, [this] { ReleaseSome(); });
}

}  // namespace coppice::api
