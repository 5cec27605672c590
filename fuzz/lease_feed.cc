#include "fuzz/lease_feed.h"

#include <utility>
#include <variant>

#include "common/base/check.h"
#include "common/replica/testing/leased_prefixes.h"

namespace coppice::fuzz {
namespace {

template <typename Direction>
void CheckSurvivesEncoding(const Direction& message) {
  const replica::ReadLeaseFrame frame = replica::EncodeReadLease(message);
  Direction again;
  COPPICE_CHECK(replica::DecodeReadLease(frame.type, frame.payload, again) && again == message);
}

}  // namespace

LeaseFeed::LeaseFeed() {
  agent_.SetList(replica::ListOf());
  StepAndCheck();
}

void LeaseFeed::OnFrame(const io::Frame& frame) {
  const Time arrived_at = now_ + frame.method * 10 * kMillisecond;
  replica::ToHolder from_above;
  replica::FromChild from_below{frame.flags, {}};
  if (replica::DecodeReadLease(frame.type, frame.payload, from_above)) {
    CheckSurvivesEncoding(from_above);
    agent_.Receive(arrived_at, from_above);
  } else if (replica::DecodeReadLease(frame.type, frame.payload, from_below.message)) {
    CheckSurvivesEncoding(from_below.message);
    agent_.Receive(arrived_at, std::move(from_below));
  } else {
    return;
  }
  now_ = arrived_at;
  StepAndCheck();
}

void LeaseFeed::StepAndCheck() {
  replica::LeaseAgent::Output out;
  agent_.Step(now_, {.read_here = replica::kSlotA}, out);
  COPPICE_CHECK(agent_.NextDeadline() > now_, "a step does all that is due");
  for (const replica::ToGrantor& message : out.up) {
    CheckSurvivesEncoding(message);
    const auto* const release = std::get_if<replica::ReadLeaseRelease>(&message);
    COPPICE_CHECK(release == nullptr || (release->prefixes & agent_.held()) == 0);
  }
  for (const replica::ToChild& to : out.down) {
    const auto* const grant = std::get_if<replica::ReadLeaseGrant>(&to.message);
    if (grant == nullptr) continue;
    for (const replica::ReadLeaseGrant::Item& item : grant->items) {
      COPPICE_CHECK(item.slot < 2 && item.length > 0);
      COPPICE_CHECK(agent_.UsableUntil(item.slot, item.index) > now_, "it lends what it holds");
    }
  }
}

}  // namespace coppice::fuzz
