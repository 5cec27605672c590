#include "client/ctl/history/recovery.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <iostream>

#include "client/ctl/progress_bar.h"
#include "client/ctl/text.h"
#include "common/process/flags/flag_values.h"
#include "common/process/signals.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kPlanLines = 10;  // of each kind

std::atomic<bool> g_recovery_interrupted{false};

// The first signal lets the current transaction finish. A second one ends the process.
void InterruptRecovery(int number) {
  g_recovery_interrupted = true;
  std::signal(number, process::ExitBySignal);
}

Outcome AskToProceed() {
  if (isatty(STDIN_FILENO) != 1) {
    return Error("nothing was written: standard input is not a terminal, so confirm with --yes");
  }
  fmt::print(stderr, "Proceed? [y/N] ");
  std::string answer;
  std::getline(std::cin, answer);
  answer = Upper(std::string(process::TrimValue(answer)));
  if (answer == "Y" || answer == "YES") return {};
  return Error("canceled; nothing was written");
}

}  // namespace

void RecoveryFlags::Add(FlagSet& flags, bool* bare_prefix) {
  flags.Text(
      "prefix", &prefix,
      bare_prefix == nullptr
          ? "only keys with this prefix"
          : "after a key: all keys that begin with it; otherwise takes the prefix as its value");
  flags.BareAfter(2, bare_prefix);
  flags.RequireSingleValue();  // An unset shell variable must not select all keys.
  flags.Bool("include-leased", &leases.include_leased,
             "also write keys that have a live lease, or would get one back");
  flags.Bool("without-lease", &leases.without_lease,
             "restore keys whose lease has ended, as keys that never expire");
  flags.Bool("yes", &yes, "do not ask for confirmation", 'y');
  flags.Bool("dry-run", &dry_run, "list the whole plan, and write nothing");
  flags.Bool("force", &force,
             "start even if that may stall etcd, or only a part fits in the quota");
  flags.Int("quota-backend-bytes", &quota_bytes,
            "the quota, if the servers report none; -1: do not check for space");
  flags.Int("max-txn-ops", &txn_ops_max, "as the server allows (default 128)");
}

Outcome RecoveryFlags::Check() const {
  if (txn_ops_max < 1) return BadArgs("--max-txn-ops must be positive");
  // Elsewhere --prefix has no value, so `--prefix --yes` is an easy mistake.
  if (prefix == "--yes" || prefix == "--dry-run") return BadArgs("--prefix needs a value here");
  return {};
}

Recovery::Recovery(Context& context, const RecoveryFlags& flags)
    : context_(context),
      options_(context.options),
      flags_(flags),
      reader_(context, flags.key.empty() ? KeySpan::OfPrefix(flags.prefix) : KeySpan{flags.key, ""},
              static_cast<std::size_t>(flags.txn_ops_max)),
      writer_(reader_, spool_, space_,
              static_cast<std::size_t>(std::max<std::int64_t>(options_.request_bytes_max, 0)),
              flags.leases) {}

Outcome Recovery::SetTarget(KeyRepair& repair, const mvccpb::KeyValue* target) {
  repair.remove = target == nullptr;
  if (target == nullptr) return {};
  repair.lease = target->lease();
  repair.was_lock = IsLockKey(repair.key, repair.lease);
  return spool_.Add(target->value(), repair.value);
}

Outcome Recovery::Run(const std::function<void()>& after_prompt) {
  if (Count(KeyRepair::State::kPending) == 0) {
    PrintResult();
    return {};
  }
  const bool anonymous = options_.credentials.user.empty() && options_.credentials.token.empty() &&
                         options_.cert.empty();
  if (!flags_.dry_run) {
    if (Outcome failed = CheckSpace()) return failed;
    if (Outcome failed = anonymous ? Outcome() : writer_.CheckRights(repairs_)) return failed;
  }
  const std::size_t transactions = writer_.CountTransactions(repairs_);
  PrintPlan(transactions);
  if (flags_.dry_run) return {};
  if (transactions > 1 && !space_.Fits(repairs_)) {
    fmt::print(stderr, "Warning: space is short, so the command may stop before the last key\n");
  }
  if (!flags_.yes) {
    if (Outcome failed = AskToProceed()) return failed;
    if (after_prompt) after_prompt();
  }
  Outcome failed = Write(transactions == 1);
  PrintResult();
  if (failed) {
    failed->message += fmt::format(". Run the command again for the remaining {}",
                                   CountOf(Count(KeyRepair::State::kPending), "key"));
  } else if (const std::size_t large = Count(KeyRepair::State::kTooLarge); large > 0) {
    return Error(fmt::format("{} did not fit in the server's --max-request-bytes with a comparison",
                             CountOf(large, "key")));
  }
  return failed;
}

std::size_t Recovery::Count(KeyRepair::State state) const {
  return static_cast<std::size_t>(std::ranges::count(repairs_, state, &KeyRepair::state));
}

std::uint64_t Recovery::PendingBytes() const {
  std::uint64_t bytes = 0;
  for (const KeyRepair& repair : repairs_) {
    if (repair.pending() && !repair.remove) bytes += repair.key.size() + repair.value.bytes;
  }
  return bytes;
}

// The deleted values still take their space, and a NOSPACE alarm stops every client's writes.
Outcome Recovery::CheckSpace() {
  if (flags_.quota_bytes < 0) return {};
  space_.Start(ProbeMembers(context_, reader_, flags_.quota_bytes), repairs_);
  if (flags_.force) return {};
  const auto left = static_cast<std::uint64_t>(space_.QuotaLeft());
  const std::uint64_t bytes = PendingBytes();
  if (bytes + bytes / 2 <= left) return {};  // Stored rows are larger than their contents.
  return Error(
      fmt::format("writing {} could raise the NOSPACE alarm: {} of the quota is left. Raise the "
                  "quota, narrow the plan with --prefix, or repeat with --force to write what fits",
                  HumanBytes(bytes), HumanBytes(left)));
}

void Recovery::List(const std::function<bool(const KeyRepair&)>& wanted, std::string_view heading,
                    bool all) const {
  const auto count = static_cast<std::size_t>(std::ranges::count_if(repairs_, wanted));
  if (count == 0) return;
  fmt::print("{}: {}\n", heading, CountOf(count, "key"));
  std::size_t shown = 0;
  for (const KeyRepair& repair : repairs_) {
    if (!wanted(repair)) continue;
    if (!all && shown++ == kPlanLines) {
      return fmt::print("  ... and {} more, which --dry-run lists\n", count - kPlanLines);
    }
    fmt::print("{}\n", RepairLine(repair, options_.hex));
  }
}

void Recovery::PrintPlan(std::size_t transactions) const {
  const bool all = flags_.dry_run;
  List([](const KeyRepair& r) { return r.pending() && r.expected == 0; }, "To restore", all);
  List([](const KeyRepair& r) { return r.pending() && r.expected != 0 && !r.remove; }, "To revert",
       all);
  List([](const KeyRepair& r) { return r.pending() && r.remove; }, "To delete", all);
  List(&KeyRepair::left_alone, "To leave alone", all);
  if (flags_.dry_run || !flags_.yes) PrintLeaseHint();
  fmt::print("This writes {} in {}.\n", HumanBytes(PendingBytes()),
             CountOf(transactions, "transaction"));
  fmt::print(
      "Each key is guarded separately: one that changes meanwhile is skipped, and the others are "
      "still written.\n");
  if (transactions > 1) {
    fmt::print("Clients will see it in parts. It is safe to interrupt and repeat.\n");
  }
  std::fflush(stdout);
}

Outcome Recovery::Write(bool atomic) {
  ProgressBar bar("Writing", ProgressUnit::kKeys);
  for (const int number : {SIGINT, SIGTERM}) {
    if (std::signal(number, InterruptRecovery) == SIG_IGN) std::signal(number, SIG_IGN);
  }
  for (std::span<KeyRepair> rest = repairs_; !rest.empty();) {
    if (g_recovery_interrupted) return Failure{kExitInterrupted, "interrupted"};
    if (Outcome failed = writer_.WriteNext(rest, atomic)) return failed;
    const std::size_t done = repairs_.size() - rest.size();
    if (!atomic) bar.Update(done, repairs_.size());
  }
  return {};
}

void Recovery::PrintResult() const {
  List(&KeyRepair::left_alone, "Left alone", true);
  if (const std::size_t same = Count(KeyRepair::State::kUnneeded); same > 0) {
    fmt::print("Already in place: {}\n", CountOf(same, "key"));
  }
  const Revision first = writer_.first_revision();
  const Revision last = writer_.last_revision();
  std::string where;
  if (first != 0) {
    where = first == last ? fmt::format(" at revision {}", first)
                          : fmt::format(" at revisions {}..{}", first, last);
  }
  fmt::print("Wrote {}{}.\n", CountOf(Count(KeyRepair::State::kWritten), "key"), where);
  if (first != 0 && std::ranges::any_of(repairs_, &KeyRepair::left_alone)) {
    fmt::print(
        "The result is partial: check whether the written keys depend on the skipped ones.\n");
  }
  const auto permanent =
      static_cast<std::size_t>(std::ranges::count_if(repairs_, [](const KeyRepair& r) {
        return r.lease_dropped && r.state == KeyRepair::State::kWritten;
      }));
  if (permanent > 0)
    fmt::print("Without a lease, {} will not expire.\n", CountOf(permanent, "key"));
  PrintLeaseHint();
  std::fflush(stdout);
}

void Recovery::PrintLeaseHint() const {
  if (Count(KeyRepair::State::kLeased) > 0) {
    fmt::print("A key with a lease may be a lock. If none of these is, add --include-leased.\n");
  }
  if (Count(KeyRepair::State::kLeaseEnded) == 0) return;
  fmt::print(
      "To restore the keys of ended leases, add --without-lease. They will then never expire.\n");
}

}  // namespace coppice::ctl
