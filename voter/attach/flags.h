#pragma once

#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/process/flags/command_line.h"
#include "common/process/host.h"
#include "voter/attach/grpc_link.h"
#include "voter/attach/options.h"

namespace coppice::attach {

// Flags are the voter's --attach-* flags. Thread: main's.
class Flags {
 public:
  void Add(process::CommandLine& line);
  // Checks them against each other, and reads the files that they name.
  Status Resolve(const process::CommandLine& line);
  // After Resolve. Snapshots are downloaded to `directory`. `host` outlives the voter.
  Options OptionsFor(process::Host& host, const std::string& directory) const;
  // After Resolve. Null without https:// URLs.
  const io::MakeStreamFilter& tls() const { return addresses_.grpc_tls; }

 private:
  Status OpenTls();

  EtcdAddresses addresses_;
  std::string ca_file_;
  std::string cert_file_;
  std::string key_file_;
  std::string user_;
  std::string password_file_;
  std::string password_;
};

}  // namespace coppice::attach
