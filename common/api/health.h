#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <unordered_set>

#include "common/api/stream_handler.h"

namespace coppice::api {

// grpc.health.v1 for the server as a whole (service "") and for each of the services it has.
// These report readiness. Further names may have checks of their own.
// Thread: one loop's. Outlives the server.
class Health {
 public:
  // `serving` is asked at each Check.
  explicit Health(std::function<bool()> serving);
  ~Health();

  void AddService(const std::string& name, std::function<bool()> serving);

  StreamHandler& check();
  StreamHandler& watch();
  // Asks again and tells the watchers if the answer has changed. Call it where it may have, or each
  // second or so.
  void Update();

 private:
  class Check;
  class Watch;
  struct Service {
    std::function<bool()> serving;
    std::unordered_set<rpc::Call*> watchers = {};
    bool reported = false;  // the status that the watchers have
  };

  Service* Find(const std::string& name);  // null: unknown

  std::map<std::string, Service> services_;
  std::unique_ptr<Check> check_;
  std::unique_ptr<Watch> watch_;
};

}  // namespace coppice::api
