#pragma once

#include <string>
#include <vector>

#include "client/ctl/history/reader.h"

namespace coppice::ctl {

// SpanFlags reads the key range of `history` and `diff` as `get` does. No argument means all keys.
struct SpanFlags {
  bool prefix = false;
  bool from_key = false;

  void Add(FlagSet& flags);
  Outcome Build(const std::vector<std::string>& arguments, KeySpan& span) const;
};

Outcome RequireSimpleOrJson(const Options& options);

}  // namespace coppice::ctl
