#include "common/io/net/resolver.h"

#include <netdb.h>
#include <sys/prctl.h>

#include <boost/asio/ip/tcp.hpp>
#include <cstring>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <utility>

#include "common/base/thread.h"

namespace coppice::io {
namespace {

void NameResolverThread() {
  prctl(PR_SET_NAME, "resolve");
}

}  // namespace

Resolved ResolveBlocking(const std::string& name) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* list = nullptr;
  if (const int error = ::getaddrinfo(name.c_str(), nullptr, &hints, &list); error != 0) {
    const bool absent = error == EAI_NONAME || error == EAI_NODATA;
    return MakeStatus(absent ? StatusCode::kNotFound : StatusCode::kUnavailable,
                      ::gai_strerror(error));
  }
  std::vector<boost::asio::ip::address> addresses;
  for (const addrinfo* entry = list; entry != nullptr; entry = entry->ai_next) {
    boost::asio::ip::tcp::endpoint endpoint;
    std::memcpy(endpoint.data(), entry->ai_addr, entry->ai_addrlen);
    addresses.push_back(endpoint.address());
  }
  ::freeaddrinfo(list);
  return addresses;
}

struct Resolver::Shared {
  // Both require `mutex`.
  void Remember(const std::string& name, const Resolved& result);
  void Finish(const std::string& name, Resolved result);

  Lookup lookup;
  std::mutex mutex;  // protects the two below
  std::map<std::string, std::set<Waiter*>> running;
  std::map<std::string, std::vector<boost::asio::ip::address>> known;
};

class Resolver::Waiter final : public Request {
 public:
  Waiter(std::shared_ptr<Shared> shared, Loop& loop, std::string name, Done done)
      : shared_(std::move(shared)),
        loop_(loop),
        name_(std::move(name)),
        done_(std::make_shared<Done>(std::move(done))) {}
  ~Waiter() override {
    loop_.Cancel(timer_);
    *done_ = nullptr;
    const std::lock_guard lock(shared_->mutex);
    const auto it = shared_->running.find(name_);
    if (it != shared_->running.end()) it->second.erase(this);
  }

  // Any thread. The caller holds the mutex, which keeps this waiter and so its loop alive.
  void Answer(const Resolved& result) { loop_.Post(Delivery(result)); }
  void FallBackTo(const Resolved& known) {
    timer_ = loop_.RunAt(loop_.Refresh() + kUseKnownAfter, Delivery(known));
  }

 private:
  Loop::Task Delivery(const Resolved& result) const {
    return [done = done_, result] {
      if (*done) std::exchange(*done, nullptr)(result);
    };
  }

  const std::shared_ptr<Shared> shared_;
  Loop& loop_;
  const std::string name_;
  const std::shared_ptr<Done> done_;  // empty once answered or canceled
  Loop::TimerId timer_ = 0;
};

void Resolver::Shared::Remember(const std::string& name, const Resolved& result) {
  if (result.status().code() == StatusCode::kNotFound) known.erase(name);
  if (!result.ok()) return;
  if (known.size() >= kKnownNamesMax && !known.contains(name)) known.erase(known.begin());
  known[name] = *result;
}

void Resolver::Shared::Finish(const std::string& name, Resolved result) {
  Remember(name, result);
  if (const auto it = known.find(name); it != known.end()) result = it->second;
  for (Waiter* waiter : running[name]) waiter->Answer(result);
  running.erase(name);
}

Resolver::Resolver(Lookup lookup) : shared_(std::make_shared<Shared>()) {
  shared_->lookup = std::move(lookup);
}

Resolver& Resolver::System() {
  static Resolver resolver(ResolveBlocking);
  return resolver;
}

void Resolver::StartStandbyThread() {
  const std::lock_guard lock(shared_->mutex);
  if (standby_ == nullptr) standby_ = std::make_unique<StandbyThreads>(1, NameResolverThread);
}

std::unique_ptr<Resolver::Request> Resolver::Resolve(Loop& loop, const std::string& name,
                                                     Done done) {
  auto waiter = std::make_unique<Waiter>(shared_, loop, name, std::move(done));
  const std::lock_guard lock(shared_->mutex);
  if (const auto it = shared_->known.find(name); it != shared_->known.end()) {
    waiter->FallBackTo(it->second);
  }
  const auto [running, is_new] = shared_->running.try_emplace(name);
  running->second.insert(waiter.get());
  if (!is_new) return waiter;
  if (shared_->running.size() > kLookupsMax) {
    shared_->Finish(name, MakeStatus(StatusCode::kUnavailable,
                                     "too many DNS look-ups are pending; check the name servers"));
    return waiter;
  }
  const auto look_up = [shared = shared_, name] {
    NameResolverThread();
    Resolved result = shared->lookup(name);
    const std::lock_guard finishing(shared->mutex);
    shared->Finish(name, std::move(result));
  };
  if (std::thread thread = TryStartThread(look_up); thread.joinable()) {
    thread.detach();
  } else if (standby_ != nullptr) {
    standby_->Post(look_up);
  } else {
    shared_->Finish(name, MakeStatus(StatusCode::kUnavailable, "no thread for a DNS look-up"));
  }
  return waiter;
}

}  // namespace coppice::io
