#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <string_view>

#include "common/api/part_source.h"
#include "common/base/shared_bytes.h"
#include "proxy/requests/coalescer.h"

namespace coppice::proxy {

// SharedAnswers keeps one copy of a group's large answer, and gives it to the clients by reference.
// Each turn serves a few megabytes' worth of them, oldest first, so that under overload some finish
// in time instead of all finishing late. Thread: its loop's.
class SharedAnswers {
 public:
  static constexpr std::size_t kBytesMin = 4U << 10;  // smaller answers are copied

  // `answer` is empty if the source was lost.
  using OnGathered = std::function<void(const SharedBytes& answer, const api::PartSource& source)>;

  // `memory` is null in tests that have no limit.
  SharedAnswers(Coalescer& coalescer, Budget* memory) : coalescer_(coalescer), memory_(memory) {}

  // Takes all of `source`, so that the slowest client does not hold back the others. Returns false,
  // and leaves `source` alone, if there is no memory for it and it is not `required`.
  bool Gather(std::uint64_t total, bool required, std::unique_ptr<api::PartSource>& source,
              OnGathered done);
  // Returns nothing if there is no memory for it.
  SharedBytes Copy(std::string_view answer);

  void Deliver(GroupId id, SharedBytes answer, const api::Served& served);
  bool delivering() const { return !deliveries_.empty(); }
  void OnTurn();  // while delivering

 private:
  struct Buffer;
  struct Gathering {
    std::shared_ptr<Buffer> buffer;
    std::unique_ptr<api::PartSource> source;
    OnGathered done;
  };
  struct Delivery {
    GroupId id;
    SharedBytes answer;
    api::Served served;
  };

  std::shared_ptr<Buffer> Allocate(std::uint64_t bytes);
  void Continue(std::list<Gathering>::iterator it);
  // Returns true once every client has the answer.
  bool DeliverSome(const Delivery& delivery);

  Coalescer& coalescer_;
  Budget* const memory_;
  std::list<Gathering> gathering_;
  std::deque<Delivery> deliveries_;
};

}  // namespace coppice::proxy
