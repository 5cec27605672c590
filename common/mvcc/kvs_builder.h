#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "common/mvcc/reader.h"

namespace coppice::mvcc {

// KvsBuilder builds the kvs of a range that has superseded versions. The index knows their sizes,
// so it lays the response out in key order, and then fills it in the order of the engine's rows.
// Its functions return false if the read is to stop. Thread: the reader's.
class KvsBuilder {
 public:
  // It appends to `out`, which is of no use after a read has stopped.
  KvsBuilder(const ReadState& state, bool keys_only, std::string& out)
      : state_(state), keys_only_(keys_only), out_(out) {}

  bool empty() const { return places_.empty(); }
  // Adds the next key in the response. `version` exists.
  bool Add(const Slot& slot, const Version& version);
  // Appends the keys that were added since the last call.
  bool Flush();

 private:
  // Bounds the builder's own memory to about 3 MiB.
  static constexpr std::size_t kKeysMax = 64U << 10;

  struct Place {
    const Record* record;  // null: it is in wanted_
    std::size_t offset;    // from the end of out_ before the flush
    std::size_t size;      // unframed; an upper bound until it is filled
  };

  const ReadState& state_;
  const bool keys_only_;
  std::string& out_;
  std::vector<Place> places_;
  std::vector<WantedRow> wanted_;
  std::size_t bytes_ = 0;  // of all places, framed
};

}  // namespace coppice::mvcc
