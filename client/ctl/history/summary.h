#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "client/ctl/history/reader.h"

namespace coppice::ctl {

// RevisionSummary is what `history` prints of one revision.
struct RevisionSummary {
  struct Change {
    std::string key;
    bool put = false;
    std::string preview;
    std::size_t value_bytes = 0;
  };
  Revision revision = 0;
  std::size_t puts = 0;
  std::size_t deletes = 0;
  std::vector<Change> changes{};  // the first few
  std::optional<Stamp> stamp{};   // if stamps are shown
};
void PrintRevision(const RevisionSummary& summary, const Options& options);

struct SummaryFilter {
  std::int64_t keys = 5;  // shown of each revision; 0: all
  std::int64_t deletes_min = 0;
  bool stamps = false;
  std::string user{};  // empty: any; needs `stamps`
};
// Answers with one stamp for each change.
using AskStamps = std::function<Outcome(const StampsRequest&, StampsResponse&)>;
// Asks the server. The call fails if that cannot, or will not, show what the filter needs.
AskStamps AskServerForStamps(HistoryReader& reader, const SummaryFilter& filter);

// Returns false if no more are wanted.
using TakeSummary = std::function<bool(const RevisionSummary&)>;

// Summarizer groups events by revision, fetches their stamps in batches, and passes on the
// revisions that match. Thread: one; calls block. The references outlive it.
class Summarizer {
 public:
  Summarizer(AskStamps ask, const SummaryFilter& filter, const TakeSummary& take)
      : ask_(std::move(ask)), filter_(filter), take_(take) {}

  // Returns false once no more events are wanted, or after a failure that Flush will return.
  bool Add(const mvccpb::Event& event);
  // Call it after the last event of a revision.
  Outcome Flush();

 private:
  void CloseRevision();
  void Deliver();
  Outcome FetchStamps();

  const AskStamps ask_;
  const SummaryFilter& filter_;
  const TakeSummary& take_;
  RevisionSummary open_;
  std::vector<RevisionSummary> closed_;
  std::size_t held_bytes_ = 0;  // of keys, since the last delivery
  bool wanted_ = true;
  Outcome failed_;
};

}  // namespace coppice::ctl
