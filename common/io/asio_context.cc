#include "common/io/asio_context.h"

#include <boost/asio/post.hpp>
#include <chrono>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/io/descriptor_waits.h"

namespace coppice::io {

std::unique_ptr<AsioContext> AsioContext::Create(Event on_timer) {
  std::unique_ptr<AsioContext> context;
  try {
    // The timer makes Asio open all of its descriptors now, so no later call can throw for them.
    context.reset(new AsioContext(std::move(on_timer)));
  } catch (const boost::system::system_error& error) {
    COPPICE_LOG(kError, "Boost.Asio: {}", error.what());
  }
  COPPICE_CHECK(context != nullptr,
                "cannot create an event loop: raise the limit of open files (ulimit -n)");
  return context;
}

AsioContext::~AsioContext() {
  while (!waits_.empty()) (*waits_.begin())->Cancel();
}

std::size_t AsioContext::Collect(bool block) {
  // run_one also returns for a replaced timer, and for input that nothing waits for.
  while (block && events_.size() == 0 && due_.empty()) io_.run_one();
  // This ends, because no handler starts another wait. Nothing may stay in Asio's queue: timers
  // would overtake that input, and Asio would report a closed socket's event to the next new one.
  io_.poll();
  for (auto& [priority, event] : due_) events_.Push(priority, std::move(event));
  due_.clear();
  return events_.size();
}

bool AsioContext::DispatchOne() {
  if (events_.size() == 0) return false;
  events_.Pop()();
  return true;
}

void AsioContext::SetTimer(Micros delay) {
  timer_.expires_after(std::chrono::microseconds(delay));
  timer_.async_wait([this](const boost::system::error_code& replaced) {
    if (!replaced) events_.Push(Priority::kPeer, [this] { on_timer_(); });
  });
}

void AsioContext::Interrupt() {
  boost::asio::post(io_, [this] { events_.Push(Priority::kPeer, [] {}); });
}

}  // namespace coppice::io
