#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "common/api/node.h"
#include "common/base/status.h"
#include "common/io/loop.h"
#include "common/rpc/server.h"
#include "common/ui/gatherer.h"

namespace coppice::ui {

// PageServer adds the status page to the server of a metrics port:
//
//   GET /ui, /ui/FILE   the page, which holds no data
//   POST /ui/data       the Gatherer's report; needs a session or token while authentication is on
//   POST /ui/login      {"name", "password"} to {"token"}, which opens only this process's page
//   POST /ui/logout     ends the session of that token
//
// The report names keys, namespaces, users and client addresses only to root. While authentication
// is off, it does so only with `show_names`.
//
// Thread: the server's loop's, which may differ from the node's.
class PageServer {
 public:
  // The functions are called on `loop`. Everything outlives the PageServer.
  struct Source {
    io::Loop& loop;
    api::Node& node;  // has an authenticator
    Gatherer& gatherer;
    // Fails while the node's users and roles cannot be relied on. Null: they always can.
    std::function<Status()> check_rules;
    bool allow_anonymous;
    bool show_names;             // while authentication is off
    std::vector<Status> logins;  // by rpc::Call::listener(): why it takes no credentials, or OK
  };

  PageServer(io::Loop& loop, Source source);
  ~PageServer();

  // Returns a server that leaves all other paths to `http`. It must not outlive this.
  std::unique_ptr<rpc::Server> MakeServer(rpc::ServerOptions options, rpc::HttpHandler http);

 private:
  class Impl;
  io::Loop& loop_;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::ui
