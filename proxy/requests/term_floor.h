#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "common/api/high_water_marks.h"
#include "common/api/node.h"

namespace coppice::proxy {

// TermFloor holds the highest Raft term that any loop of a proxy has seen, and raises the raft_term
// of responses to it. Backends learn of a new term at different times, and clients such as Patroni
// take a falling term for a stale server.
//
// It lives as long as the proxy follows one cluster, so a cluster that replaces this one starts
// from its own term (ADR 0027). A response with the current term costs one scan of its header and
// one load. The same scan raises the revision in the proxy's HighWaterMarks. Thread: any.
class TermFloor {
 public:
  // Raises the floor to `term`, and returns the floor.
  std::uint64_t Raise(std::uint64_t term);
  const std::atomic<std::uint64_t>& term() const { return term_; }
  api::HighWaterMarks& marks() { return marks_; }

  // If the response's term is below the floor, writes the corrected response to `out` and returns
  // true. Otherwise raises the floor to that term. The header must be within the first piece.
  bool Correct(api::Method method, std::span<const std::string_view> pieces, std::string& out);
  // The same for a response in parts, whose size may change.
  void Correct(api::Method method, std::uint64_t& total, std::unique_ptr<api::PartSource>& source);

 private:
  // Returns how many bytes at the start of `response` must be replaced by `header`; 0 if none.
  std::size_t CorrectHeader(api::Method method, std::string_view response, std::string& header);

  std::atomic<std::uint64_t> term_{0};
  api::HighWaterMarks marks_;
};

}  // namespace coppice::proxy
