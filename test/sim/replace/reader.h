#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <string>
#include <string_view>
#include <vector>

#include "test/sim/replace/histories.h"
#include "test/sim/replace/unary_calls.h"

namespace coppice::sim {

// HistoryReader lists and watches all keys at one learner or proxy, anonymously and with the tokens
// of all histories. It checks each answer for H1 as it arrives. Thread: the world's.
class HistoryReader {
 public:
  HistoryReader(ClientWorld& world, int endpoint, const Histories& histories, Coverage& coverage,
                std::vector<Violation>& violations);
  ~HistoryReader();

  // Names a kind of read or a watch that has not reached this revision of the newest history.
  // Empty if all have.
  std::string Behind(Revision revision) const;
  std::uint64_t succeeded() const { return succeeded_; }

 private:
  enum Kind : std::uint8_t { kLinearizable, kBounded, kSerializable, kInWrite, kKinds };
  // What was known when a request was sent.
  struct Sent {
    std::string_view what;
    Histories::Login login;
    Histories::Id oldest = 0;   // the answer must come from this history or a later one
    Revision revision_min = 0;  // if it comes from `oldest`
  };
  class Watcher;

  void Tick();
  Sent Prepare(std::string_view what, CallOptions& options);
  void List(Kind kind);
  void CheckList(Kind kind, const Sent& sent, const std::string& response);
  void Check(const Sent& sent, const Histories::Write& write);
  void Fail(const Sent& sent, std::string_view what);

  ClientWorld& world_;
  const int endpoint_;
  const Histories& histories_;
  Coverage& coverage_;
  std::vector<Violation>& violations_;
  UnaryCalls calls_;
  std::list<Watcher> watchers_;
  Histories::Id served_ = 0;  // the newest author in any answer
  std::array<Histories::Write, kKinds> listed_{};
  Status last_error_;
  std::size_t ticks_ = 0;
  std::uint64_t succeeded_ = 0;
};

}  // namespace coppice::sim
