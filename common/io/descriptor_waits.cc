#include "common/io/descriptor_waits.h"

#include <sys/socket.h>

#include <utility>
// Boost.Asio 1.74 needs <utility> before it.
#include <boost/asio/posix/basic_stream_descriptor.hpp>
#include <optional>

#include "common/base/log.h"
#include "common/io/asio_context.h"

namespace coppice::io {

struct DescriptorWaits::State {
  // The default executor is type-erased, and would be copied for each wait.
  using Socket =
      boost::asio::posix::basic_stream_descriptor<boost::asio::io_context::executor_type>;

  Task& task(bool write) { return write ? on_writable : on_readable; }

  std::optional<Socket> socket;  // borrows the descriptor; empty once cancelled
  Task on_readable;
  Task on_writable;
};

DescriptorWaits::DescriptorWaits(AsioContext& context, int descriptor)
    : context_(context), descriptor_(descriptor), state_(std::make_shared<State>()) {
  state_->socket.emplace(context.io_.get_executor());
  context.waits_.insert(this);
}

void DescriptorWaits::Cancel() {
  if (state_ == nullptr) return;
  context_.waits_.erase(this);
  state_->socket->release();
  state_->socket.reset();
  state_.reset();
}

// The direction is a template parameter so that the event fits into an Event without an allocation.
template <bool Write>
void DescriptorWaits::Await(Task task, bool ready) {
  if (state_ == nullptr || std::exchange(state_->task(Write), std::move(task)) != nullptr) return;
  auto event = [state = state_] {
    if (state->socket) std::exchange(state->task(Write), nullptr)();
  };
  if (ready || !Register(Write)) {
    context_.due_.emplace_back(priority_, std::move(event));
    return;
  }
  state_->socket->async_wait(
      Write ? State::Socket::wait_write : State::Socket::wait_read,
      [&events = context_.events_, priority = priority_, event = std::move(event)](
          const boost::system::error_code&) mutable { events.Push(priority, std::move(event)); });
}

bool DescriptorWaits::Register(bool write) {
  State::Socket& socket = *state_->socket;
  // Asio never withdraws its interest in writing, so each later read wait would wake the reactor
  // for nothing. A new registration does withdraw it.
  if (!awaits_writable() && std::exchange(reports_writable_, false)) socket.release();
  if (write) reports_writable_ = true;
  if (socket.is_open()) return true;
  boost::system::error_code error;
  socket.assign(descriptor_, error);
  if (!error) return true;
  // The kernel lacks memory, or fs.epoll.max_user_watches is reached. The owner then sees the
  // connection end.
  COPPICE_LOG(kError, "cannot wait for a socket, closing it: {}", error.message());
  ::shutdown(descriptor_, SHUT_RDWR);
  return false;
}

void DescriptorWaits::AwaitReadable(Task task, bool ready) {
  Await</*Write=*/false>(std::move(task), ready);
}

void DescriptorWaits::AwaitWritable(Task task) {
  Await</*Write=*/true>(std::move(task), /*ready=*/false);
}

bool DescriptorWaits::awaits_readable() const {
  return state_ != nullptr && state_->on_readable != nullptr;
}

bool DescriptorWaits::awaits_writable() const {
  return state_ != nullptr && state_->on_writable != nullptr;
}

}  // namespace coppice::io
