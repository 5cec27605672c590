#include "proxy/requests/shared_answers.h"

#include <optional>
#include <string>
#include <utility>

#include "common/io/reservation.h"

namespace coppice::proxy {
namespace {

constexpr std::size_t kDeliveredPerTurnBytes = 4U << 20;
constexpr std::uint64_t kGatheredBytesMax = 1U << 30;  // the size is only the backend's word

}  // namespace

struct SharedAnswers::Buffer {
  std::optional<ByteSemaphore::Permit> permit;
  Held held;
  std::string bytes;
};

std::shared_ptr<SharedAnswers::Buffer> SharedAnswers::Allocate(std::uint64_t bytes) {
  auto buffer = std::make_shared<Buffer>();
  if (memory_ == nullptr) return buffer;
  if (bytes > io::Reservation::kExemptBytes) {
    ByteSemaphore& pool = memory_->pool(Budget::Pool::kWhole);
    if (bytes > pool.limit() || bytes > kGatheredBytesMax) return nullptr;
    if (!buffer->permit.emplace(pool).TryResize(bytes)) return nullptr;
  }
  buffer->held = Held(*memory_);
  buffer->held.Force(bytes);
  buffer->bytes.reserve(bytes);
  return buffer;
}

SharedBytes SharedAnswers::Copy(std::string_view answer) {
  const std::shared_ptr<Buffer> buffer = Allocate(answer.size());
  return buffer == nullptr ? SharedBytes() : SharedBytes(buffer, buffer->bytes.append(answer));
}

bool SharedAnswers::Gather(std::uint64_t total, bool required,
                           std::unique_ptr<api::PartSource>& source, OnGathered done) {
  std::shared_ptr<Buffer> buffer = Allocate(total);
  if (buffer == nullptr && required) buffer = Allocate(0);
  if (buffer == nullptr) return false;
  const auto it =
      gathering_.insert(gathering_.end(), {std::move(buffer), std::move(source), std::move(done)});
  it->source->SetReady([this, it] { Continue(it); });
  Continue(it);
  return true;
}

void SharedAnswers::Continue(std::list<Gathering>::iterator it) {
  using Next = api::PartSource::Next;
  auto next = Next::kMore;
  while (next == Next::kMore) next = it->source->Take(it->buffer->bytes);
  if (next == Next::kWait) return;
  std::list<Gathering> over;  // its source goes last: this is called from it
  over.splice(over.end(), gathering_, it);
  it->done(next == Next::kLost ? SharedBytes() : SharedBytes(it->buffer, it->buffer->bytes),
           *it->source);
}

// A small group does not queue behind a crowd.
void SharedAnswers::Deliver(GroupId id, SharedBytes answer, const api::Served& served) {
  Delivery delivery{id, std::move(answer), served};
  if (!DeliverSome(delivery)) deliveries_.push_back(std::move(delivery));
}

void SharedAnswers::OnTurn() {
  if (DeliverSome(deliveries_.front())) deliveries_.pop_front();
}

bool SharedAnswers::DeliverSome(const Delivery& delivery) {
  const std::string_view piece = delivery.answer.view();
  for (std::size_t bytes = 0; bytes < kDeliveredPerTurnBytes; bytes += piece.size()) {
    const std::unique_ptr<api::Replier> replier = coalescer_.TakeFirst(delivery.id);
    if (replier == nullptr) return true;
    replier->OnShared(delivery.answer);
    replier->Ok({&piece, 1}, delivery.served);
  }
  return coalescer_.Find(delivery.id) == nullptr;
}

}  // namespace coppice::proxy
