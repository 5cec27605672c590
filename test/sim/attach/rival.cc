#include "test/sim/attach/rival.h"

#include "coppice.pb.h"

namespace coppice::sim {

Rival::Rival(Fabric& fabric, const Plan& plan, ModelEtcd& etcd, TrueHistory& history)
    : fabric_(fabric),
      history_(history),
      machine_(fabric, plan, NodeRole::kVoter, name_, fabric.network.AddHost(), {{name_}, ""},
               MakeHooks()),
      client_(fabric, {.index = TrueHistory::kRival, .host = fabric.network.AddHost()}, endpoints_,
              {{machine_.host(), kClientPort}}),
      clients_(fabric, client_, etcd, history) {
  fabric.names[name_] = machine_.host();
}

Machine::Hooks Rival::MakeHooks() {
  Machine::Hooks hooks;
  hooks.after_turn = [this](Machine& machine) {
    if (machine.voter() != nullptr) log_.Take(*machine.voter(), fabric_.scheduler.now());
    while (taken_ < log_.entries().size())
      history_.Committed(log_.entries()[taken_++], TrueHistory::kRival);
  };
  hooks.ending = [](Machine& /*machine*/) {};
  hooks.ended = [this](Machine& /*machine*/) { history_.Violated("Start", name_ + " ended"); };
  hooks.refused = [this](Machine& /*machine*/, const Status& status) {
    history_.Violated("Start", name_ + ": " + status.ToString());
  };
  return hooks;
}

void Rival::CutOver() {
  coppice::AttachCutoverRequest request;
  request.set_force(true);
  clients_.Ask(0, api::Method::kAttachCutover, request.SerializeAsString(),
               [](const Status& /*status*/, std::string_view /*response*/) {});
}

}  // namespace coppice::sim
