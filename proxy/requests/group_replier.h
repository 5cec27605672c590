#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

#include "common/base/recycled.h"
#include "proxy/requests/proxy_node.h"

namespace coppice::proxy {

// GroupReplier takes one backend's answer to a group's request. An attempt has one, or more if it
// is hedged. The first answer ends the attempt, and whatever else comes of it is dropped: by then
// the group may be waiting for a retry, with clients that joined after this copy was sent.
class ProxyNode::GroupReplier final : public api::Replier, public Recycled<GroupReplier> {
 public:
  GroupReplier(ProxyNode& node, GroupId id, BackendId backend, const links::Backend& link,
               bool hedge)
      : node_(node),
        link_(link),
        id_(id),
        attempt_(node.TripOf(id).attempt),
        backend_(backend),
        hedge_(hedge) {}

  bool IsAwaited() const override {
    return node_.TripOf(id_).attempt == attempt_ && node_.coalescer_.Find(id_) != nullptr;
  }
  void OnHeld() override { node_.coalescer_.OnHeld(id_); }

  void Ok(std::span<const std::string_view> pieces, const api::Served& served) override {
    // A backend gives its answer in one piece.
    if (TakeAnswer(pieces.front(), pieces.front().size(), served))
      node_.Answered(id_, pieces, served);
  }
  void Parts(std::uint64_t total, std::unique_ptr<api::PartSource> source) override {
    if (TakeAnswer(source->Peek(), total, {})) node_.AnsweredInParts(id_, total, std::move(source));
  }
  void Fail(const Status& status) override {
    if (TakeFailure()) node_.Refused(id_, status, false);
  }
  void FailNotProposed(const Status& status) override {
    if (TakeFailure()) node_.Refused(id_, status, true);
  }

  // This copy has failed. True if that ends the attempt. A hedge's failure does not: the first
  // backend may still answer.
  bool TakeFailure() {
    if (!IsAwaited()) return false;
    if (hedge_) {
      node_.TripOf(id_).sent.racing = false;
    } else {
      node_.EndAttempt(id_);
    }
    return !hedge_;
  }

  GroupId id() const { return id_; }

 private:
  // `start` has at least the header.
  bool TakeAnswer(std::string_view start, std::uint64_t bytes, const api::Served& served) {
    if (!IsAwaited()) return false;
    node_.EndAttempt(id_);
    node_.NoteAnswer(id_, backend_, bytes, served);
    return node_.PassesNewestRules(id_, link_) && node_.RepeatIfOlder(id_, backend_, start);
  }

  ProxyNode& node_;
  const links::Backend& link_;  // used only while it delivers the answer
  const GroupId id_;
  const std::uint32_t attempt_;
  const BackendId backend_;
  const bool hedge_;
};

}  // namespace coppice::proxy
