#pragma once

#include <cstdint>
#include <functional>
#include <map>

#include "common/io/loop.h"
#include "common/links/request_server.h"
#include "common/ui/figures.h"
#include "common/ui/sampler.h"

namespace coppice::ui {

// Responder answers requests for figures on one I/O loop of a voter or learner. They arrive only
// on peer connections, so no client can make one.
//
// Proxies have no peer port. A voter therefore asks the proxies that are connected to it, and
// passes their answers on with its next sample. Thread: its loop's.
class Responder {
 public:
  // `on_stopping` is called with the sender of a StopNotice.
  Responder(io::Loop& loop, links::RequestServer& requests, Sampler& sampler,
            std::function<void(NodeId)> on_stopping);
  Responder(const Responder&) = delete;
  Responder& operator=(const Responder&) = delete;

  // Adds the recent figures of this loop's proxies, and asks them again.
  void AddProxies(const FiguresRequest& request, Sample& sample);

 private:
  struct Answer {
    Time at = 0;
    Figures figures;
  };

  void AskProxies();
  void OnFrame(io::Connection& connection, const io::Frame& frame);

  io::Loop& loop_;
  links::RequestServer& requests_;
  Sampler& sampler_;
  const std::function<void(NodeId)> on_stopping_;
  std::map<NodeId, Answer> answers_;
  NamespaceLists namespaces_;  // of those answers
  Time ask_at_ = 0;            // the proxies are not asked again before this
};

}  // namespace coppice::ui
