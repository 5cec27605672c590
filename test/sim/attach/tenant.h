#pragma once

#include <string>

#include "test/sim/attach/clients.h"

namespace coppice::sim {

// Tenant is a user with few rights, whom an administrator changes in etcd. It checks its logins and
// permissions through the attached cluster, before and after the cutover. Thread: the world's.
class Tenant {
 public:
  // Enables authentication in etcd. A change must arrive within `delay_max`, and by the cutover.
  Tenant(Fabric& fabric, AttachClients& clients, ModelEtcd& etcd, TrueHistory& history,
         Micros delay_max);

  // Adds a role, revokes the tenant's second role, or changes its password.
  void Administer(bool may_change_password);
  void Request();

 private:
  Time now() const { return fabric_.scheduler.now(); }
  bool InForce(Time changed_at, Time sent) const;
  void LogIn();
  void Use(const std::string& key, bool write);

  Fabric& fabric_;
  AttachClients& clients_;
  ModelEtcd& etcd_;
  TrueHistory& history_;
  const Micros delay_max_;
  Rng rng_{fabric_.seed, 0xa77ac3};
  std::string token_;
  bool token_of_first_password_ = false;
  Time revoked_at_ = kNever;
  Time password_changed_at_ = kNever;
};

}  // namespace coppice::sim
