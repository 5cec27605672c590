#include "common/replica/replica_wire.h"

#include <algorithm>
#include <limits>

#include "common/base/coding.h"
#include "control.pb.h"

namespace coppice::replica {
namespace {

constexpr std::size_t kPathMax = 64;       // far above kRelayDepthMax: a longer one is no message
constexpr std::size_t kBundleMax = 65536;  // renewals or joins in one bundle

// Durations travel plus one, so that -1 ("none") is the default that is left out.
std::uint64_t PackAge(Micros age) {
  return age < 0 ? 0 : static_cast<std::uint64_t>(age) + 1;
}
Micros UnpackAge(std::uint64_t value) {
  constexpr auto kMax = static_cast<std::uint64_t>(std::numeric_limits<Micros>::max());
  return value == 0 ? -1 : static_cast<Micros>(value > kMax ? kMax : value - 1);
}

constexpr std::size_t kNodeStateBytesMax = 64U << 10;  // bounds what the parser allocates
constexpr std::size_t kWaitsMax = 32;
constexpr Micros kWaitAgeMsMax = 0xfff;
constexpr Micros kWaitLengthMsMax = 0xffffff;

std::uint64_t PackWait(const Wait& wait) {
  const auto ms = [](Micros time, Micros max) {
    return static_cast<std::uint64_t>(std::clamp<Micros>(time / kMillisecond, 0, max));
  };
  return ms(wait.ended - wait.began, kWaitLengthMsMax) << 20 | ms(-wait.ended, kWaitAgeMsMax) << 8 |
         (wait.open ? 1U : 0U) << 7 | static_cast<std::uint64_t>(wait.path) << 4 |
         static_cast<std::uint64_t>(wait.stage);
}

// Skips the stages and paths of later releases.
void UnpackWait(std::uint64_t packed, std::vector<Wait>& out) {
  const auto stage = static_cast<WaitStage>(packed & 0xf);
  const std::uint64_t path = packed >> 4 & 7;
  if (stage == WaitStage::kNone || stage > WaitStage::kNoLeader || path >= kWaitPaths) return;
  const Time ended = -(static_cast<Micros>(packed >> 8) & kWaitAgeMsMax) * kMillisecond;
  const Micros length = (static_cast<Micros>(packed >> 20) & kWaitLengthMsMax) * kMillisecond;
  out.push_back({stage, static_cast<WaitPath>(path), ended - length, ended, (packed & 0x80) != 0});
}

// TailBehind and TailRefused are both a number, and addresses to turn to.
std::string EncodeReferral(std::uint64_t number, const std::vector<std::string>& addresses) {
  std::string out;
  PutIntField(out, 1, number);
  for (const std::string& address : addresses) PutBytesField(out, 2, address);
  return out;
}

bool DecodeReferral(std::string_view bytes, std::uint64_t& number,
                    std::vector<std::string>& addresses) {
  return ForEachField(
      bytes,
      [&](std::uint32_t field, std::uint64_t value) {
        if (field == 1) number = value;
        return true;
      },
      [&](std::uint32_t field, std::string_view value) {
        if (field == 2) addresses.emplace_back(value);
        return addresses.size() <= kPathMax && value.size() <= kRegistrationUrlBytesMax;
      });
}

}  // namespace

std::string EncodeTailSubscribe(const TailSubscribe& m) {
  std::string out;
  PutIntField(out, 1, m.cluster_id);
  PutIntField(out, 2, m.node.value());
  PutIntField(out, 3, m.index.value());
  PutIntField(out, 4, m.term.value());
  PutIntField(out, 5, m.credit);
  PutIntField(out, 6, m.insist ? 1 : 0);
  return out;
}

bool DecodeTailSubscribe(std::string_view bytes, TailSubscribe& out) {
  out = {};
  return ForEachNumber(bytes, [&](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.cluster_id = value;
    if (field == 2) out.node = NodeId(value);
    if (field == 3) out.index = Index(value);
    if (field == 4) out.term = Term(value);
    if (field == 5) out.credit = value;
    if (field == 6) out.insist = value != 0;
    return true;
  });
}

std::size_t TailEntriesSize(const TailEntries& m) {
  std::size_t size = sizeof(std::uint64_t);
  for (const EntryPtr& entry : m.entries) size += entry->record().size();
  return size;
}

void AppendTailEntries(const TailEntries& m, std::string& out) {
  out.reserve(out.size() + TailEntriesSize(m));
  PutLe<std::uint64_t>(out, m.commit.value());
  for (const EntryPtr& entry : m.entries) out.append(entry->record());
}

std::string EncodeTailEntries(const TailEntries& m) {
  std::string out;
  AppendTailEntries(m, out);
  return out;
}

bool DecodeTailEntries(std::string_view bytes, TailEntries& out) {
  out = {};
  if (bytes.size() < sizeof(std::uint64_t)) return false;
  out.commit = Index(GetLe<std::uint64_t>(bytes.data()));
  bytes.remove_prefix(sizeof(std::uint64_t));
  while (!bytes.empty()) {
    EntryPtr entry;
    if (Entry::Read(bytes, entry) != RecordError::kOk) return false;
    const bool first = out.entries.empty();
    if (entry->index() == Index(0) ||
        (!first && entry->index() != out.entries.back()->index() + 1)) {
      return false;
    }
    out.entries.push_back(std::move(entry));
  }
  return true;
}

std::string EncodeTailBehind(const TailBehind& m) {
  return EncodeReferral(m.first_index.value(), m.voters);
}

bool DecodeTailBehind(std::string_view bytes, TailBehind& out) {
  out = {};
  std::uint64_t first_index = 0;
  if (!DecodeReferral(bytes, first_index, out.voters)) return false;
  out.first_index = Index(first_index);
  return true;
}

std::string EncodeTailRefused(const TailRefused& m) {
  return EncodeReferral(static_cast<std::uint64_t>(m.reason), m.instead);
}

bool DecodeTailRefused(std::string_view bytes, TailRefused& out) {
  out = {};
  std::uint64_t reason = 0;
  if (!DecodeReferral(bytes, reason, out.instead) || reason < 1 || reason > 5) return false;
  out.reason = static_cast<TailRefusal>(reason);
  return true;
}

std::string EncodeTailState(const TailState& m) {
  std::string out;
  PutIntField(out, 1, m.cluster_id);
  for (const NodeId id : m.path) PutIntField(out, 2, id.value());
  PutIntField(out, 3, m.leader ? 1 : 0);
  PutIntField(out, 4, m.commit.value());
  PutIntField(out, 5, PackAge(m.round_age));
  PutIntField(out, 7, m.leader_id.value());
  PutIntField(out, 8, m.term.value());
  PutIntField(out, 6, m.rooted ? 1 : 0);
  return out;
}

bool DecodeTailState(std::string_view bytes, TailState& out) {
  out = {};
  return ForEachNumber(bytes, [&](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.cluster_id = value;
    if (field == 2) out.path.emplace_back(value);
    if (field == 3) out.leader = value != 0;
    if (field == 4) out.commit = Index(value);
    if (field == 5) out.round_age = UnpackAge(value);
    if (field == 7) out.leader_id = NodeId(value);
    if (field == 8) out.term = Term(value);
    if (field == 6) out.rooted = value != 0;
    return out.path.size() <= kPathMax;
  });
}

std::string EncodeReadRound(const ReadRound& m) {
  std::string out;
  PutIntField(out, 1, m.id);
  PutIntField(out, 2, m.relaxed ? 1 : 0);
  PutIntField(out, 3, m.term.value());
  PutBytesField(out, 4, m.traces);
  if (m.applied != Index(0)) PutIntField(out, 5, m.applied.value());
  if (m.paused != 0) PutIntField(out, 6, static_cast<std::uint64_t>(m.paused));
  return out;
}

bool DecodeReadRound(std::string_view bytes, ReadRound& out) {
  out = {};
  const auto number = [&](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.id = value;
    if (field == 2) out.relaxed = value != 0;
    if (field == 3) out.term = Term(value);
    if (field == 5) out.applied = Index(value);
    if (field == 6) out.paused = static_cast<Micros>(std::min<std::uint64_t>(value, kSecond));
    return true;
  };
  return ForEachField(bytes, number, [&](std::uint32_t field, std::string_view value) {
    if (field == 4) out.traces = value;
    return true;
  });
}

std::string EncodeReadRoundReply(const ReadRoundReply& m) {
  std::string out;
  PutIntField(out, 1, m.id);
  PutIntField(out, 2, m.ok ? 1 : 0);
  PutIntField(out, 3, m.index.value());
  if (m.commit_stalled) PutIntField(out, 4, 1);
  if (m.unapplied != 0) PutIntField(out, 5, m.unapplied);
  return out;
}

bool DecodeReadRoundReply(std::string_view bytes, ReadRoundReply& out) {
  out = {};
  return ForEachNumber(bytes, [&](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.id = value;
    if (field == 2) out.ok = value != 0;
    if (field == 3) out.index = Index(value);
    if (field == 4) out.commit_stalled = value != 0;
    if (field == 5) out.unapplied = value;
    return true;
  });
}

std::string EncodeTailCredit(std::uint32_t bytes) {
  std::string out;
  PutLe(out, bytes);
  return out;
}

bool DecodeTailCredit(std::string_view bytes, std::uint32_t& out) {
  if (bytes.size() != sizeof(out)) return false;
  out = GetLe<std::uint32_t>(bytes.data());
  return true;
}

std::string EncodeRenewBundle(const RenewBundle& m) {
  std::string out;
  for (const Renewal& renewal : m.renewals) PutBytesField(out, 1, EncodeRenewal(renewal));
  for (const Registration& join : m.joins) {
    std::string one;
    PutRegistration(one, join);
    PutBytesField(out, 2, one);
  }
  return out;
}

bool DecodeRenewBundle(std::string_view bytes, RenewBundle& out) {
  out = {};
  return ForEachField(
      bytes, [](std::uint32_t, std::uint64_t) { return true; },
      [&](std::uint32_t field, std::string_view value) {
        if (field == 1) {
          out.renewals.emplace_back();
          return out.renewals.size() <= kBundleMax && DecodeRenewal(value, out.renewals.back());
        }
        if (field == 2) {
          out.joins.emplace_back();
          return out.joins.size() <= kBundleMax && ReadRegistration(value, out.joins.back());
        }
        return true;
      });
}

std::string EncodeNodeState(const NodeState& state) {
  control::NodeStatus m;
  m.set_id(state.id.value());
  m.set_role(static_cast<std::uint32_t>(state.role));
  m.set_ready(state.ready);
  m.set_draining(state.draining);
  m.set_leader(state.leader.value());
  m.set_term(state.term.value());
  m.set_applied(state.applied.value());
  m.set_revision(state.revision);
  m.set_staleness(PackAge(state.staleness));
  m.set_registry_version(state.registry_version);
  m.set_alarms(state.alarms);
  m.set_reads_max(state.reads_max);
  m.set_overloaded(state.overloaded);
  m.set_has_state(state.has_state);
  m.set_busy(state.busy);
  m.set_commit_stalled(state.commit_stalled);
  m.set_attached(state.attached);
  m.set_loop(state.loop);
  m.set_loops(state.loops);
  m.set_slow(state.slow);
  m.set_registry_sent(state.registry_sent);
  m.set_proxies(state.proxies);
  m.set_idle(state.idle);
  for (const Wait& wait : state.waits) m.add_waits(PackWait(wait));
  return m.SerializeAsString();
}

bool DecodeNodeState(std::string_view bytes, NodeState& out) {
  control::NodeStatus m;
  if (bytes.size() > kNodeStateBytesMax ||
      !m.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) || m.role() < 1 ||
      m.role() > 3) {
    return false;
  }
  out = {.id = NodeId(m.id()),
         .role = static_cast<NodeRole>(m.role()),
         .ready = m.ready(),
         .draining = m.draining(),
         .leader = NodeId(m.leader()),
         .term = Term(m.term()),
         .applied = Index(m.applied()),
         .revision = m.revision(),
         .staleness = UnpackAge(m.staleness()),
         .registry_version = m.registry_version(),
         .alarms = m.alarms(),
         .reads_max = m.reads_max(),
         .overloaded = m.overloaded(),
         .has_state = m.has_state(),
         .busy = m.busy(),
         .commit_stalled = m.commit_stalled(),
         .attached = m.attached(),
         .loop = m.loop(),
         .loops = m.loops(),
         .slow = m.slow(),
         .registry_sent = m.registry_sent(),
         .proxies = m.proxies(),
         .idle = m.idle()};
  for (const std::uint64_t wait : m.waits()) {
    if (out.waits.size() < kWaitsMax) UnpackWait(wait, out.waits);
  }
  return true;
}

std::string EncodeRegistryFollow(const RegistryFollow& m) {
  std::string out;
  PutIntField(out, 1, m.version);
  PutIntField(out, 2, m.end ? 1 : 0);
  if (m.partial) PutIntField(out, 3, 1);
  if (!m.name.empty()) PutBytesField(out, 4, m.name);
  return out;
}

bool DecodeRegistryFollow(std::string_view bytes, RegistryFollow& out) {
  out = {};
  return ForEachField(
      bytes,
      [&](std::uint32_t field, std::uint64_t value) {
        if (field == 1) out.version = value;
        if (field == 2) out.end = value != 0;
        if (field == 3) out.partial = value != 0;
        return true;
      },
      [&](std::uint32_t field, std::string_view value) {
        if (field == 4) out.name = value.substr(0, kRegistrationNameMax);
        return true;
      });
}

}  // namespace coppice::replica
