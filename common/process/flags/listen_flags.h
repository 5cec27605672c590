#pragma once

#include <vector>

#include "common/api/urls.h"
#include "common/io/net/address.h"
#include "common/process/flags/command_line.h"

namespace coppice::process {

// ListenFlags holds the HTTP-only listeners and the socket options of a process. Thread: main's.
struct ListenFlags {
  std::vector<api::Url> client_http_urls;
  io::ListenOptions sockets;
  bool reuse_address = false;  // SO_REUSEADDR is set either way, as it is in etcd on Linux
  bool ui_allow_anonymous = false;

  void Add(CommandLine& line);
};

}  // namespace coppice::process
