#include "common/links/link.h"

#include <optional>
#include <utility>

#include "common/base/backoff.h"

namespace coppice::links {

class Link::Impl final : public io::ConnectionHandler, public std::enable_shared_from_this<Impl> {
 public:
  Impl(Link& link, io::Loop& loop, io::Transport& transport, Options options, Observer& observer,
       Rng rng)
      : link(link),
        loop(loop),
        transport(transport),
        options(std::move(options)),
        observer(observer),
        rng(rng),
        backoff(this->options.pause_min, this->options.pause_max) {}

  void Dial() {
    timer = 0;
    refused = false;
    self = shared_from_this();  // until the dial has ended one way or the other
    io::Destination destination{options.alternates, options.node_id, options.ip};
    destination.addresses.insert(destination.addresses.begin(), {options.host, options.port});
    transport.DialAny(destination, options.connection_class, *this,
                      [this](const io::DialFailure& failure) {
                        const auto keep = std::move(self);
                        if (stopped) return;
                        refused = failure.refused;
                        observer.OnFailed(link, failure.status);
                        if (!stopped && options.redial) Later();
                      });
  }

  void Stop() {
    stopped = true;
    if (timer != 0) loop.Cancel(timer);
    if (connection != nullptr) {
      connection->Close(MakeStatus(StatusCode::kCancelled, "not needed any more"));
    }
  }

  void OnOpen(io::Connection& opened) override {
    connection = &opened;
    if (stopped) return opened.Close(MakeStatus(StatusCode::kCancelled, "not needed any more"));
    observer.OnUp(link, opened);
  }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& frame) override {
    backoff.Reset();
    if (!stopped) observer.OnFrame(link, frame);
  }
  void OnPartialFrame(io::Connection& /*connection*/) override {
    if (!stopped) observer.OnPartialFrame(link);
  }
  void OnClosed(io::Connection& /*connection*/, const Status& reason) override {
    const auto keep = std::move(self);
    connection = nullptr;
    if (stopped) return;
    observer.OnDown(link, reason);
    if (!stopped && options.redial) Later();
  }

  void Later() {
    const Micros pause = std::exchange(next_pause, std::nullopt).value_or(backoff.Next(rng));
    timer = loop.RunAt(loop.now() + pause, [keep = shared_from_this()] {
      if (!keep->stopped) keep->Dial();
    });
  }

  Link& link;  // it may be gone once this has stopped, and so may the observer
  io::Loop& loop;
  io::Transport& transport;
  const Options options;
  Observer& observer;
  Rng rng;
  std::shared_ptr<Impl> self;
  io::Connection* connection = nullptr;
  Backoff backoff;
  std::optional<Micros> next_pause;
  io::Loop::TimerId timer = 0;
  bool stopped = false;
  bool refused = false;
};

Link::Link(io::Loop& loop, io::Transport& transport, Options options, Observer& observer, Rng rng)
    : impl_(std::make_shared<Impl>(*this, loop, transport, std::move(options), observer, rng)) {}

Link::~Link() {
  impl_->Stop();
}

void Link::Start() {
  if (impl_->options.first_pause == 0) return impl_->Dial();
  RedialAfter(impl_->options.first_pause);
  impl_->Later();
}

void Link::RedialAfter(Micros pause) {
  impl_->next_pause = pause;
}

io::Connection* Link::connection() const {
  return impl_->connection;
}

void Link::Send(io::FrameType type, std::string_view payload) {
  if (impl_->connection != nullptr) impl_->connection->Send(type, payload);
}

const Link::Options& Link::options() const {
  return impl_->options;
}

bool Link::refused() const {
  return impl_->refused;
}

void Link::Close(const Status& reason) {
  if (impl_->connection != nullptr) impl_->connection->Close(reason);
}

}  // namespace coppice::links
