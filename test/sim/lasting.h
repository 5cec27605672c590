#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "test/sim/clients/patient.h"
#include "test/sim/ports.h"

namespace coppice::sim {

class Machine;
class World;

// Lasting runs the phase in which only a core is healthy: a quorum, a learner and a proxy. The
// other nodes have faults that stay, and patient clients of the core must finish their calls (P1).
// Thread: the world's.
class Lasting {
 public:
  // `plain` and `confined` are as in PatientWorld.
  Lasting(World& world, ClientWorld& plain, ClientWorld& confined);

  // The plan's slow nodes apply slowly from now on, until Run returns.
  void SlowDown();
  // Call it after each turn of a voter.
  void Turned(Machine& machine);
  // Call it when all other faults have just been healed. The world has to heal again afterwards.
  void Run();

 private:
  enum class Fault : std::uint8_t {
    kDead,
    kPoweredOff,
    kHung,
    kCutOff,
    kDeaf,
    kMute,
    kPartlyCut,
    kSlowLinks,
    kStutters,
    kSlowDisk,
    kFullLog,
    kFullStore,
    kCount,
  };
  struct Outsider {
    Machine* machine = nullptr;
    Fault fault = Fault::kDead;
    std::uint64_t capacity = 0;  // of a full disk
  };

  void ChooseCore();
  void ChooseVoters();
  void Strike(Machine& machine);
  void Cut(const Outsider& outsider);
  void Maintain(const Outsider& outsider, int tick);
  void StartClients();
  void RevokeLate();
  Patient& AddPatient(int endpoint, int healthy);
  void End();
  int AnyOf(const std::vector<int>& endpoints);
  Micros OneWay() const;
  std::string Describe() const;

  World& world_;
  PatientWorld patient_world_;
  Rng rng_;
  // The core, by endpoint. The first healthy node is a voter.
  std::vector<int> healthy_;
  std::vector<int> slow_;
  std::vector<Outsider> outsiders_;
  std::vector<std::unique_ptr<Patient>> patients_;
  std::unique_ptr<Crowd> crowd_;
};

}  // namespace coppice::sim
