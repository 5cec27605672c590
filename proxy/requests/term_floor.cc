#include "proxy/requests/term_floor.h"

#include <functional>
#include <utility>

#include "common/api/relayed.h"
#include "common/api/wire/encode.h"
#include "common/base/flatten.h"

namespace coppice::proxy {
namespace {

// NewHeaderParts replaces the first `replaced` bytes of a source, which its first Take returns.
class NewHeaderParts final : public api::PartSource {
 public:
  NewHeaderParts(std::unique_ptr<api::PartSource> source, std::size_t replaced, std::string header)
      : source_(std::move(source)), replaced_(replaced), header_(std::move(header)) {}

  Next Take(std::string& out) override {
    const std::size_t begin = out.size();
    const Next next = source_->Take(out);
    if (replaced_ != 0 && out.size() > begin) {
      out.replace(begin, std::exchange(replaced_, 0), header_);
    }
    return next;
  }
  std::string_view Peek() const override { return replaced_ != 0 ? header_ : source_->Peek(); }
  void SetReady(std::function<void()> ready) override { source_->SetReady(std::move(ready)); }
  void ChargeTo(Charge&& charge) override { source_->ChargeTo(std::move(charge)); }
  api::Served served() const override { return source_->served(); }
  Status status() const override { return source_->status(); }

 private:
  const std::unique_ptr<api::PartSource> source_;
  std::size_t replaced_;
  const std::string header_;
};

}  // namespace

std::uint64_t TermFloor::Raise(std::uint64_t term) {
  std::uint64_t floor = term_.load();
  while (floor < term) {
    if (term_.compare_exchange_weak(floor, term)) return term;
  }
  return floor;
}

std::size_t TermFloor::CorrectHeader(api::Method method, std::string_view response,
                                     std::string& header) {
  api::ResponseHeader fields;
  const std::size_t size = api::ReadResponseHeader(method, response, fields);
  if (size == 0 || fields.cluster_id == 0) return 0;  // etcd leaves some headers empty
  marks_.revision.Raise(fields.revision);
  const Term floor(Raise(fields.raft_term.value()));
  if (floor == fields.raft_term) return 0;
  fields.raft_term = floor;
  api::EncodeHeaderOnly(fields, header);
  return size;
}

COPPICE_FLATTEN bool TermFloor::Correct(api::Method method,
                                        std::span<const std::string_view> pieces,
                                        std::string& out) {
  const std::size_t replaced = pieces.empty() ? 0 : CorrectHeader(method, pieces.front(), out);
  if (replaced == 0) return false;
  out += pieces.front().substr(replaced);
  for (const std::string_view piece : pieces.subspan(1)) out += piece;
  return true;
}

void TermFloor::Correct(api::Method method, std::uint64_t& total,
                        std::unique_ptr<api::PartSource>& source) {
  std::string header;
  const std::size_t replaced = CorrectHeader(method, source->Peek(), header);
  if (replaced == 0) return;
  total = total - replaced + header.size();
  source = std::make_unique<NewHeaderParts>(std::move(source), replaced, std::move(header));
}

}  // namespace coppice::proxy
