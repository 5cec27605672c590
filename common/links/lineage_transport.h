#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <tuple>
#include <unordered_map>

#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/links/own_lineage.h"

namespace coppice::links {

// LineageTransport keeps everything of another history from the handlers of its connections
// (ADR 0052). An acceptor sends its lineage first, and again before any frame that follows a
// change. A dialer opens the connection only if that lineage is compatible with its own, and closes
// it as soon as it is not. Before a voter or learner gets a successful reply that it may relay, the
// peer's terms are added to its own lineage. Error replies are relayed without that.
// The parts of a snapshot count as such replies, so that its spool comes from the same history.
//
// A name may lead to several nodes, of which the first is of no use. So after a connection that was
// refused or has ended early, the next dial of that name and class begins at its next IP address.
//
// Connections between voters, to other clusters and to peers without io::kFeatureLineage pass
// unchecked. The process's own Hello must have that feature. Thread: its loop's.
class LineageTransport final : public io::Transport {
 public:
  using MakeTransport = std::function<std::unique_ptr<io::Transport>(io::Accept)>;
  // `own` outlives it. `accept` is null in a process without a peer port.
  LineageTransport(io::Loop& loop, OwnLineage& own, NodeRole role, const MakeTransport& make,
                   io::Accept accept);
  ~LineageTransport() override;

  void Dial(const std::string& host, std::uint16_t port, io::ConnectionClass connection_class,
            io::ConnectionHandler& handler, OnFailure on_failure) override;
  void DialAny(const io::Destination& destination, io::ConnectionClass connection_class,
               io::ConnectionHandler& handler, OnFailure on_failure) override;
  std::unique_ptr<Lookup> Resolve(const std::string& host, const OnResolved& done) override {
    return inner_->Resolve(host, done);
  }

  // The transport below: listeners hand connections to it, and its own dials are not checked.
  io::Transport& inner() { return *inner_; }

 private:
  class Dialed;
  class Accepted;
  using Route = std::tuple<std::string, std::uint16_t, io::ConnectionClass>;  // by host and port

  bool Covers(const io::Hello& peer) const;
  io::ConnectionHandler* Accept(const io::Hello& peer);

  io::Loop& loop_;
  OwnLineage& own_;
  const NodeRole role_;
  const io::Accept accept_;
  std::map<Route, std::size_t> rotations_;  // for io::Destination
  // Each removes itself when its connection or dial ends.
  std::unordered_map<io::ConnectionHandler*, std::unique_ptr<io::ConnectionHandler>> handlers_;
  const std::unique_ptr<io::Transport> inner_;
};

}  // namespace coppice::links
