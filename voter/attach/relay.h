#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "voter/attach/session.h"

namespace coppice::attach {

// Appends the answer to `question`.
void Answer(Context& context, const node::EtcdQuestion& question, node::EtcdAnswer answer);

// Relay passes clients' writes, lease calls and logins to etcd. It never repeats a write whose
// outcome is unknown. Pure.
class Relay {
 public:
  Relay(Context& context, Micros election_timeout)
      : context_(context), election_timeout_(election_timeout) {}

  void Pass(Session& session, node::EtcdQuestion question);
  // Answers all that are in flight. Writes fail with `unknown`.
  void ConnectionEnded(const Status& unknown);

 private:
  struct Passed {
    node::EtcdQuestion question;  // without the request, except for a login
    std::size_t bytes = 0;
  };

  void Take(Session& session, std::uint64_t number, Reply& reply);
  void Finish(std::uint64_t number, node::EtcdAnswer answer);
  bool RoundHolds(const node::EtcdQuestion& question) const;

  Context& context_;
  const Micros election_timeout_;
  std::map<std::uint64_t, Passed> passed_;
  std::uint64_t last_number_ = 0;
  std::size_t bytes_ = 0;
  std::size_t logins_ = 0;
};

}  // namespace coppice::attach
