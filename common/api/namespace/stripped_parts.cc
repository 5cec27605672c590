#include "common/api/namespace/stripped_parts.h"

#include <functional>
#include <string>
#include <utility>

#include "common/api/namespace/stream_stripper.h"
#include "common/api/wire/parse.h"

namespace coppice::api {
namespace {

class StrippedParts final : public PartSource {
 public:
  StrippedParts(std::string_view prefix, const KeyLayout& layout,
                std::unique_ptr<PartSource> source)
      : stripper_(prefix, layout), source_(std::move(source)) {}

  Next Take(std::string& out) override {
    std::string part;
    const Next next = source_->Take(part);
    out.reserve(out.size() + part.size());
    malformed_ = !stripper_.Append(part, out) || (next == Next::kEnd && !stripper_.complete());
    return malformed_ ? Next::kLost : next;
  }
  std::string_view Peek() const override { return source_->Peek(); }
  void SetReady(std::function<void()> ready) override { source_->SetReady(std::move(ready)); }
  void ChargeTo(Charge&& charge) override { source_->ChargeTo(std::move(charge)); }
  Served served() const override { return source_->served(); }
  Status status() const override { return malformed_ ? Malformed("response") : source_->status(); }

 private:
  StreamStripper stripper_;
  const std::unique_ptr<PartSource> source_;
  bool malformed_ = false;
};

class SharedParts final : public PartSource {
 public:
  SharedParts(SharedBytes response, const Served& served)
      : rest_(std::move(response)), served_(served) {}

  Next Take(std::string& out) override {
    out.append(Peek());
    rest_.RemovePrefix(Peek().size());
    return rest_.empty() ? Next::kEnd : Next::kMore;
  }
  std::string_view Peek() const override { return rest_.view().substr(0, kBytes); }
  void SetReady(std::function<void()> /*ready*/) override {}
  Served served() const override { return served_; }
  Status status() const override { return OkStatus(); }

 private:
  static constexpr std::size_t kBytes = 64U << 10;

  SharedBytes rest_;
  const Served served_;
};

}  // namespace

std::unique_ptr<PartSource> StripParts(std::string_view prefix, const KeyLayout& layout,
                                       std::unique_ptr<PartSource> source) {
  return std::make_unique<StrippedParts>(prefix, layout, std::move(source));
}

std::unique_ptr<PartSource> PartsOf(SharedBytes response, const Served& served) {
  return std::make_unique<SharedParts>(std::move(response), served);
}

}  // namespace coppice::api
