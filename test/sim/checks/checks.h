#pragma once

#include <cstddef>
#include <map>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "test/check/oracle.h"
#include "test/sim/checks/findings.h"
#include "test/sim/clients/record.h"
#include "test/sim/coverage.h"
#include "test/sim/ports.h"

// The properties of docs/internals/simulator.md, each checked over a whole run against the oracle,
// which is replayed from a surviving voter's log. A violation is named by its property's letter.
namespace coppice::sim {

// So long after everything was healed nothing that was wrong excuses anything.
constexpr Micros kHealthyAfter = 15 * kSecond;

// Every checker. `coverage`: what they had to look at.
std::vector<Violation> CheckRun(const RunHistory& history, const Aftermath& aftermath,
                                Coverage& coverage);

// Returned holds the revisions and compactions in the responses of each process, from its start to
// its end.
class Returned {
 public:
  struct Marks {
    Acks revisions;
    Acks compactions;
  };
  Returned(const RunHistory& history, const Aftermath& aftermath);
  // Of the process that was last started at this endpoint by `time`.
  const Marks& By(const std::string& endpoint, Time time) const;

 private:
  using Process = std::pair<std::string, std::ptrdiff_t>;
  Process ProcessAt(const std::string& endpoint, Time time) const;

  const Aftermath& aftermath_;
  std::map<Process, Marks> marks_;
  Marks none_;
};

// What the checkers of operations and watches look at.
struct Evidence {
  const RunHistory& history;
  const loadgen::Oracle& oracle;
  const Acks& acks;         // revisions in any response
  const Acks& compactions;  // acknowledged ones
  const Returned& returned;
  // The longest that a process may have taken for a duration D, in true time, is D * this.
  double slowest = 1;
  // How long events may take to a client that reads, in quiet times; 0: not judged.
  Micros delivery_max = 0;
  // The shortest is D / this, unless clocks jump.
  double fastest = 1;
  bool clocks_jump = false;
  // As in Aftermath.
  std::span<const Time> committed_at{};
  Micros token_ttl = 0;
  bool faultless = false;
  double slowest_client = 1;  // like `slowest`

  Micros TrueMin(Micros measured) const {
    return static_cast<Micros>(static_cast<double>(measured) / fastest) - 1;
  }
  Micros TrueMax(Micros measured) const {
    return static_cast<Micros>(static_cast<double>(measured) * slowest) + 1;
  }
};

// U1 U2 U5 once, L1 L2, B1 B2 B3, S1 S2, sessions, live, patience; U4 of HashKV. Also of cached
// reads.
void CheckOps(const Evidence& evidence, Findings& findings);
// cache-own-writes, cache-monotonic.
void CheckCaches(const Evidence& evidence, Findings& findings);
// connection-reads, connection-writes.
void CheckConnections(const Evidence& evidence, Findings& findings);
// W1 to W13, and what creation promises: L1, B1, B2, sessions, watch-created.
void CheckWatches(const Evidence& evidence, Findings& findings, Coverage& coverage);
// Each key as a register, by a search that ignores revisions.
void CheckRegisters(const Evidence& evidence, Findings& findings);
// E1 and E2. That leases end (E4) is waited for before the run does.
void CheckLeases(const Evidence& evidence, Findings& findings, Coverage& coverage);
// K1 and K2.
void CheckLocks(const Evidence& evidence, Findings& findings, Coverage& coverage);
// auth-read, auth-watch, auth-write, auth-login, auth-refusal, auth-revoked.
void CheckAuth(const Evidence& evidence, Findings& findings, Coverage& coverage);
// leased-read, leased-trailer.
void CheckReadLeases(const Evidence& evidence, Findings& findings, Coverage& coverage);
// U4: logs, states and hashes of all nodes agree.
void CheckStores(const loadgen::Oracle& oracle, const Aftermath& aftermath, Findings& findings);

}  // namespace coppice::sim
