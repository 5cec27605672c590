#pragma once

#include <functional>
#include <memory>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/mvcc/store.h"
#include "common/node/ports.h"
#include "common/node/requests/forwarder.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/admin_service.h"
#include "common/node/services/auth_service.h"
#include "common/node/services/backup_service.h"
#include "common/node/services/cluster_service.h"
#include "common/node/services/downgrade_service.h"
#include "common/node/services/hash_service.h"
#include "common/node/services/key_usage_service.h"
#include "common/node/services/kv_service.h"
#include "common/node/services/lease_service.h"
#include "common/node/services/login_service.h"
#include "common/node/services/maintenance_service.h"
#include "common/node/services/method_table.h"
#include "common/node/services/read_lease_service.h"
#include "common/node/services/stamp_service.h"
#include "common/node/services/state_sender.h"
#include "common/node/services/top_service.h"

namespace coppice::node {

// IoNode has the unary services of one io loop of a voter or learner, and gives each request to the
// one that handles its method. Thread: its io loop's.
class IoNode final : public api::Node {
 public:
  struct Options : StateAccess::Options {         // its `node` is this one
    std::function<double()> requests_per_second;  // AdminService
    std::uint64_t seed = 0;                       // LeaseService
    bool authenticates_peers = false;             // ClusterService
  };

  IoNode(io::Loop& loop, const Options& options, mvcc::Store& store, CorePort& core,
         Forwarder& forwarder);

  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override;
  bool Serves(api::Method method) const override { return methods_.Has(method); }
  api::Authenticator* authenticator() override { return &state_.authenticator(); }

  void FactsChanged(const FactsPtr& facts) { state_.FactsChanged(facts); }

  // For services that are streams, and for the core's replies.
  StateAccess& state() { return state_; }
  PasswordWork& passwords() { return passwords_; }
  TopService& top() { return top_; }
  const StateSender& sender() const { return sender_; }
  bool idle() const {
    return state_.idle() && backups_.idle() && hashes_.idle() && passwords_.idle();
  }

 private:
  void Dispatch(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess state_;
  KvService kv_{state_};
  LeaseService leases_;
  ClusterService cluster_;
  MaintenanceService maintenance_;
  TopService top_{state_};
  AdminService admin_;
  PasswordWork passwords_;
  AuthService auth_;
  LoginService logins_;
  DowngradeService downgrade_;
  ReadLeaseService read_leases_{state_};
  KeyUsageService key_usage_{state_};
  StampService stamps_;
  StateSender sender_;
  BackupService backups_;
  HashService hashes_;
  MethodTable methods_;
};

}  // namespace coppice::node
