#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/rng.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// P1: a patient client of the core finishes each call within this time, including its retries.
// The time for which the scenario pauses a node of the core does not count.
constexpr Micros kProgressMax = 20 * kSecond;

// What the clients of the lasting phase share. All of it outlives them.
struct PatientWorld {
  ClientWorld& plain;
  ClientWorld& confined;  // the same machine, connected to the listeners with kNamespace
  Coverage& coverage;
  std::function<void(std::string property, std::string what)> violated;
  Micros paused = 0;  // the total of the scenario's pauses of core nodes so far
};

// PatientCalls sends calls as root that the history does not record, and reports those that miss
// kProgressMax. It logs in at one endpoint whenever a call needs that. Thread: one.
class PatientCalls {
 public:
  struct Ask {
    std::string_view kind;  // a coverage line, which also names the call in a violation
    int endpoint = 0;
    CallOptions options;
    std::string request;
    bool confined = false;
    // An error that a repeated call gets if an earlier attempt has taken effect.
    StatusCode repeated = StatusCode::kOk;
    // Of a stream: whether this message completes the call.
    std::function<bool(std::string_view)> completes{};
  };
  struct Reply {
    Status status;
    std::string message;  // the last one
    int attempts = 1;
  };
  using Then = std::function<void(const Reply&)>;

  PatientCalls(const PatientWorld& world, int login_endpoint, Rng rng)
      : world_(world), login_endpoint_(login_endpoint), rng_(rng) {}
  ~PatientCalls() { *alive_ = false; }

  // Repeats the call until it succeeds.
  void Insist(Ask ask, Then then);
  // Succeeds also if authentication is off.
  void LogIn(int endpoint, Then then);
  // One attempt with this timeout.
  void Try(const Ask& ask, Micros timeout, Then then);
  void After(Micros delay, std::function<void()> task);

 private:
  struct Attempt;
  struct Insisting {
    Ask ask;
    Then then;
    bool is_login = false;
    bool done = false;
    Reply last{.status = OkStatus(), .message = {}, .attempts = 0};
  };
  using InsistingPtr = std::shared_ptr<Insisting>;

  void Begin(const InsistingPtr& call);
  void ExpectWithin(Micros time, const InsistingPtr& call);
  void Repeat(const InsistingPtr& call);
  void Answered(const InsistingPtr& call);
  bool TakeLogin(const Reply& reply);

  const PatientWorld& world_;
  const int login_endpoint_;
  Rng rng_;
  std::string token_;
  bool second_password_ = false;
  std::list<std::shared_ptr<Attempt>> attempts_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

template <typename Request>
PatientCalls::Ask AskFor(std::string_view kind, int endpoint, std::string_view path,
                         const Request& request) {
  PatientCalls::Ask ask{
      .kind = kind, .endpoint = endpoint, .options = {}, .request = request.SerializeAsString()};
  ask.options.path = path;
  return ask;
}

PatientCalls::Ask LoginAt(int endpoint, const std::string& password);

}  // namespace coppice::sim
