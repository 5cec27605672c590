#pragma once

#include <string>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::sim {

class Machine;
struct Plan;

// ServedRevision checks S3 for one voter or learner: it never offers a revision below one that it
// has offered, even after its process crashed. The exception is a restarted learner that has been
// cut off for 10 s. Every turn counts, whether a client reads in it or not. Thread: the world's.
class ServedRevision {
 public:
  // After a turn of the machine's process. Returns the violation; empty if there is none.
  std::string Turned(Machine& machine, const Plan& plan);
  // The machine has lost its power or its data, or has moved to another history.
  void Forget() { highest_ = 0; }

 private:
  Revision highest_ = 0;
  std::size_t starts_ = 0;
  Time started_at_ = 0;   // by the machine's clock
  bool serving_ = false;  // since that start
};

}  // namespace coppice::sim
