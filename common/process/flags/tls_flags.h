#pragma once

#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/io/stream_filter.h"
#include "common/process/flags/command_line.h"
#include "common/tls/credentials.h"

namespace coppice::process {

// TlsFlags is how the connections of a process are encrypted: those of its clients, and those
// between the cluster's processes. Flags and their meaning are etcd's. Thread: main's; the filters
// any.
struct TlsFlags {
  tls::Options client;
  tls::Options peer;
  bool client_is_made = false;  // --auto-tls
  bool peer_is_made = false;
  int made_for_years = 1;
  bool peer_auth_declined = false;  // --peer-client-cert-auth=false
  bool peer_is_optional = false;    // --peer-tls-optional: the peer port also accepts plain text

  // What Open makes of them. Null: plain text.
  io::MakeStreamFilter client_filter = nullptr;  // of addresses with https://
  io::MakeStreamFilter peer_filter = nullptr;    // of every connection, unless it is optional
  bool peer_urls_are_plain = false;              // outgoing peer connections do not use the filter
  io::MakeStreamFilter FilterFor(const api::Url& client_url) const {
    return client_url.tls ? client_filter : nullptr;
  }
  // Who passes it has a certificate of the cluster's authority.
  bool peers_are_certified() const { return peer_filter != nullptr && !peer_is_made; }

  void Add(CommandLine& line);
  // Reads the files. `clients` are the addresses that clients are served at, `peers` all that are
  // known of voters and learners, this one's included. A flag without effect is an error if it
  // restricts access, and is otherwise appended to `warnings`.
  Status Open(const std::vector<api::Url>& clients, const std::vector<api::Url>& peers,
              std::vector<std::string>& warnings);

 private:
  Status OpenClient(const std::vector<api::Url>& clients, std::vector<std::string>& warnings);
  Status OpenPeer(const std::vector<api::Url>& peers, std::vector<std::string>& warnings);
};

}  // namespace coppice::process
