#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "voter/attach/link.h"

namespace coppice::io {
class Loop;
}

namespace coppice::attach {

// The limits of copying. The simulator lowers them.
struct Limits {
  Revision gap_revisions = 20'000;         // a longer gap is loaded from a snapshot
  std::size_t spool_bytes = 256U << 20;    // of events that wait for the log
  std::size_t entry_bytes = 1U << 20;      // of rows in one log entry, if revisions allow
  std::size_t revision_bytes = 32U << 20;  // a larger revision is staged in several entries
};

// Options says which etcd a voter attaches to, and how it gets there.
struct Options {
  std::vector<std::string> endpoints;  // URLs; empty: --attach-etcd was not given
  std::string user;                    // empty: no login
  std::string password;
  // Reads the password anew, and blocks. Null if it cannot change.
  std::function<StatusOr<std::string>()> read_password;
  Limits limits;
  // Connects to endpoints[endpoint].
  std::function<std::unique_ptr<Link>(io::Loop& loop, std::size_t endpoint, Link::Sink sink)>
      connect;
};

}  // namespace coppice::attach
