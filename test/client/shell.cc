// Lets cpp_client.py call the client library's leases, sessions, mutexes and elections.
//
//   client-shell ENDPOINT[,ENDPOINT...] [USER PASSWORD]
//
// Reads one command per line, and answers with "ok ..." or the status. It prefers the endpoints in
// their order. Lease IDs are decimal, times are milliseconds, and a timeout of -1 means none.

#include <dlfcn.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <pthread.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <iostream>
#include <map>
#include <sstream>
#include <thread>

#include "absl/strings/str_split.h"
#include "client/client.h"
#include "client/election.h"
#include "client/lease.h"
#include "client/mutex.h"
#include "client/session.h"

namespace coppice::client {
namespace {

using Answer = StatusOr<std::string>;

thread_local bool refuses_threads = false;

Answer Plain(const Status& status) {
  return status.ok() ? Answer("") : Answer(status);
}

class Shell {
 public:
  explicit Shell(const ClientOptions& options)
      : options_(options), client_(options), leases_(client_) {}

  Answer Run(const std::string& line) {
    words_ = std::istringstream(line);
    const std::string object = Word();
    const std::string verb = Word();
    if (object == "threads") return std::to_string(refuses_threads = verb == "refuse");
    if (object == "other") return OnOtherClient(verb);
    if (object == "lease") return OnLease(verb);
    if (object == "session") return OnSession(verb);
    if (object == "leader") return OnLeader(verb, Word());
    // A label is a name, optionally followed by "#N" for another object with that name.
    const std::string label = Word();
    const std::string name = label.substr(0, label.find('#'));
    if (verb == "destroy") return std::to_string(mutexes_.erase(label) + elections_.erase(label));
    if (verb == "contend") return Contend(name);
    if (object == "mutex") {
      return OnMutex(verb, mutexes_.try_emplace(label, *session_, name).first->second);
    }
    return OnElection(verb, elections_.try_emplace(label, *session_, name).first->second);
  }

 private:
  std::string Word() {
    std::string word;
    words_ >> word;
    return word;
  }
  std::int64_t Number() {
    const std::string word = Word();
    return word.empty() ? -1 : std::stoll(word);
  }
  std::optional<Micros> Timeout() {
    const std::int64_t ms = Number();
    return ms < 0 ? std::nullopt : std::optional(ms * kMillisecond);
  }
  // Reads a timeout, and then a time after which to request a stop.
  WaitOptions Limits() {
    WaitOptions options{.timeout = Timeout()};
    if (const std::optional<Micros> after = Timeout()) {
      stopper_ = std::jthread([after, source = stop_ = std::stop_source()]() mutable {
        std::this_thread::sleep_for(std::chrono::microseconds(*after));
        source.request_stop();
      });
      options.stop = stop_.get_token();
    }
    return options;
  }

  Answer OnOtherClient(const std::string& verb) {
    if (verb == "create") {
      other_.emplace(options_);
      return "";
    }
    if (verb == "list") return Plain(Leases(*other_).List().status());
    const auto watcher = other_->Watch({});
    etcdserverpb::WatchResponse response;
    watcher->Next(response);
    return Plain(watcher->status());
  }

  Answer OnLease(const std::string& verb) {
    const std::int64_t number = Number();
    if (verb == "revoke") return Plain(leases_.Revoke(number));
    if (verb == "list") {
      COPPICE_ASSIGN_OR_RETURN(const auto ids, leases_.List());
      return fmt::format("{}", fmt::join(ids, " "));
    }
    if (verb == "ttl" || verb == "keys") {
      COPPICE_ASSIGN_OR_RETURN(const LeaseInfo info, verb == "ttl"
                                                         ? leases_.TimeToLive(number)
                                                         : leases_.TimeToLiveWithKeys(number));
      return fmt::format("{} {} {}", info.remaining_s, info.granted_s, fmt::join(info.keys, " "));
    }
    if (verb == "put") {
      etcdserverpb::PutRequest put;
      put.set_key(Word());
      put.set_lease(number);
      return Plain(client_.Put(put).status);
    }
    COPPICE_ASSIGN_OR_RETURN(
        const Lease lease, verb == "grant" ? leases_.Grant(number) : leases_.KeepAliveOnce(number));
    return fmt::format("{} {}", lease.id, lease.ttl_s);
  }

  Answer OnSession(const std::string& verb) {
    if (verb == "open" || verb == "resume") {
      mutexes_.clear();
      elections_.clear();
      const SessionOptions options =
          verb == "open" ? SessionOptions{.ttl_s = Number()} : SessionOptions{.lease = Number()};
      COPPICE_ASSIGN_OR_RETURN(session_, Session::Open(client_, options));
      return fmt::format("{} {}", session_->lease(), session_->ttl_s());
    }
    if (verb == "wait") return Plain(session_->Wait(Limits()));
    if (verb == "close") return Plain(session_->Close());
    if (verb == "left") return std::to_string(session_->time_left() / kMillisecond);
    if (verb == "ended") return fmt::format("{}", session_->ended().stop_requested());
    if (verb == "orphan") session_->Orphan();
    return Plain(verb == "status" ? session_->status() : OkStatus());
  }

  Answer OnMutex(const std::string& verb, Mutex& mutex) {
    if (verb == "unlock") return Plain(mutex.Unlock({.timeout = Timeout()}));
    if (verb == "held") return fmt::format("{}", mutex.held());
    if (verb == "owns") return Compare(mutex.IsOwner());
    if (verb == "try") {
      COPPICE_ASSIGN_OR_RETURN(const bool locked, mutex.TryLock());
      return fmt::format("{}", locked);
    }
    COPPICE_RETURN_IF_ERROR(mutex.Lock(Limits()));
    return fmt::format("{} {}", mutex.key(), mutex.revision());
  }

  Answer OnElection(const std::string& verb, Election& election) {
    if (verb == "resign") return Plain(election.Resign());
    if (verb == "leading") return fmt::format("{}", election.leading());
    if (verb == "owns") return Compare(election.IsLeader());
    const std::string value = Word();
    if (verb == "proclaim") return Plain(election.Proclaim(value));
    COPPICE_RETURN_IF_ERROR(election.Campaign(value, Limits()));
    return fmt::format("{} {}", election.key(), election.revision());
  }

  Answer OnLeader(const std::string& verb, const std::string& name) {
    if (verb == "get") {
      COPPICE_ASSIGN_OR_RETURN(const Leader leader, GetLeader(client_, name));
      return fmt::format("{} {} {} {}", leader.value, leader.key, leader.revision, leader.lease);
    }
    const std::string last = Word();
    const auto print = [&](const Leader& leader) {
      std::cout << "ok " << leader.value << std::endl;
      return leader.value != last;
    };
    return Plain(ObserveLeader(client_, name, print, Limits()));
  }

  Answer Compare(const etcdserverpb::Compare& compare) {
    etcdserverpb::TxnRequest txn;
    *txn.add_compare() = compare;
    const auto result = client_.Txn(txn);
    if (!result.ok()) return result.status;
    return fmt::format("{}", result.reply.succeeded());
  }

  // Four threads of this session take the lock in turn. Counts the entries at which the lock was
  // exclusive, confirmed by the server, and had a higher fencing token than before.
  Answer Contend(const std::string& name) {
    const std::int64_t rounds = Number();
    std::atomic<int> inside{0};
    std::atomic<int> good{0};
    std::atomic<Revision> fence{0};
    std::vector<std::jthread> threads(4);
    for (std::jthread& thread : threads) {
      thread = std::jthread([&] {
        for (std::int64_t round = 0; round < rounds; ++round) {
          Mutex mutex(*session_, name);
          if (!mutex.Lock().ok()) continue;
          const bool alone = ++inside == 1;
          const bool owns = Compare(mutex.IsOwner()).value_or("") == "true";
          if (fence.exchange(mutex.revision()) < mutex.revision() && alone && owns) ++good;
          --inside;
        }
      });
    }
    threads.clear();
    return std::to_string(good);
  }

  const ClientOptions options_;
  Client client_;
  std::optional<Client> other_;
  Leases leases_;
  std::unique_ptr<Session> session_;
  std::map<std::string, Mutex> mutexes_;
  std::map<std::string, Election> elections_;
  std::istringstream words_;
  std::stop_source stop_;
  std::jthread stopper_;
};

}  // namespace
}  // namespace coppice::client

// A sanitizer's own pthread_create, if there is one.
extern "C" [[gnu::weak]] decltype(pthread_create) __interceptor_pthread_create;

// A real limit would also refuse the threads that gRPC starts in the background.
extern "C" int pthread_create(pthread_t* thread, const pthread_attr_t* attr, void* (*run)(void*),
                              void* argument) noexcept {
  if (coppice::client::refuses_threads) return EAGAIN;
  if (__interceptor_pthread_create)
    return __interceptor_pthread_create(thread, attr, run, argument);
  const auto next = reinterpret_cast<decltype(&pthread_create)>(dlsym(RTLD_NEXT, "pthread_create"));
  return next(thread, attr, run, argument);
}

int main(int argc, char** argv) {
  if (argc != 2 && argc != 4) return 2;
  coppice::client::ClientOptions options{.endpoints = absl::StrSplit(argv[1], ','),
                                         .prefer = coppice::client::Prefer::kInOrder};
  if (argc == 4) options.credentials = {.user = argv[2], .password = argv[3]};
  coppice::client::Shell shell(options);
  for (std::string line; std::getline(std::cin, line);) {
    const auto answer = shell.Run(line);
    std::cout << (answer.ok() ? "ok " + *answer : answer.status().ToString()) << std::endl;
  }
  return 0;
}
