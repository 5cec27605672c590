#pragma once

#include <cstdint>
#include <string>

#include "common/base/coding.h"
#include "common/replica/lineage.h"

namespace coppice::replica {

// The lineage after an election. ID 0 stands for a leader or a node of a release before 0.14.
inline Lineage Elected(const Lineage& lineage, std::uint64_t id, std::uint64_t terms_later = 1) {
  std::string payload;
  if (id != 0) PutLe(payload, id);
  const EntryPtr noop = Entry::Make(lineage.last.term + terms_later, lineage.last.index + 1,
                                    RecordKind::kNoop, payload);
  return {Extended(lineage.terms, *noop, lineage.last.term), {noop->index(), noop->term()}};
}

inline Lineage Written(Lineage lineage, std::uint64_t entries) {
  lineage.last.index = lineage.last.index + entries;
  return lineage;
}

}  // namespace coppice::replica
