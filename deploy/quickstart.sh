#!/usr/bin/env bash
# From a bare Linux to a running Coppice on loopback, 5 voters, 5 learners and 2 proxies, and a
# short demonstration that ends with a verified load. Under 15 minutes on two cores, nearly all
# of it the build; a second run takes seconds.
#
#   deploy/quickstart.sh [--no-demo]
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/.."

case "${1:-}" in
  "" | --no-demo) ;;
  *) sed -n '2,6s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"; exit 2 ;;
esac

if [ -t 1 ]; then bold=$'\e[1m' dim=$'\e[2m' plain=$'\e[0m'; else bold='' dim='' plain=''; fi
title() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }
note() { printf '%s%s%s\n' "$dim" "$*" "$plain"; }
# Shows a command as the user would type it, then runs it.
show() {
  local shown="$*"
  shown=${shown/"--endpoints=$proxies"/'--endpoints=$PROXIES'}
  printf '%s$ %s%s\n' "$bold" "$shown" "$plain"
  "$@"
}

logged() {
  local what=$1 log
  shift
  log=$(mktemp)
  note "$what"
  if ! "$@" >"$log" 2>&1; then
    grep -E 'error|FAILED' "$log" | head -n 20 >&2 || true
    tail -n 20 "$log" >&2
    printf 'quickstart: %s failed; its whole output is in %s\n' "$what" "$log" >&2
    exit 1
  fi
  rm -f "$log"
}

title "Packages and build"
"$here/setup.sh" --build
. "$here/toolchain.sh"
logged "configuring" cmake --preset release
note "building (some minutes the first time)"
NINJA_STATUS='[%f/%t, %e s] ' cmake --build build --parallel "$(nproc)" \
  --target coppice-voter coppice-learner coppice-proxy coppicectl coppice-loadgen

title "A cluster on loopback: 5 voters, 5 learners, 2 proxies"
export PATH="$PWD/build/bin:$PATH"
started=$SECONDS
state=$(deploy/local.sh up)  # as many as said above, or those that an earlier run left
printf '%s\n' "$state"
note "up in $((SECONDS - started)) s"
proxies=$(deploy/local.sh endpoints proxy)
ctl=(coppicectl "--endpoints=$proxies")
[ "${1:-}" != --no-demo ] || exit 0

watch_pid='' watch_log=''
cleanup() {
  [ -z "$watch_pid" ] || kill "$watch_pid" 2>/dev/null || true
  [ -z "$watch_log" ] || rm -f "$watch_log"
}
trap cleanup EXIT

title "Write, and read it back three ways"
note "Clients talk to the proxies: PROXIES=$proxies. --show-served prints the reply's trailers."
show "${ctl[@]}" put demo/colour green
note "linearizable: never older than the moment you asked (a learner confirms with the leader)"
show "${ctl[@]}" get demo/colour --consistency=linearizable --show-served
note "bounded: at most 500 ms old; the learner that has it says how old it was"
show "${ctl[@]}" get demo/colour --consistency=bounded --max-staleness=500ms --show-served
note "serializable: whatever the learner has, at once"
show "${ctl[@]}" get demo/colour --consistency=serializable --show-served
revision=$("${ctl[@]}" put demo/colour blue -w json | sed -n 's/.*"revision":\([0-9]*\).*/\1/p')
note "read your writes without the leader: serializable, but not below the revision you wrote"
show "${ctl[@]}" get demo/colour --consistency=serializable --min-revision="$revision" --show-served

title "Read leases: current reads without a round trip to the leader"
# Runs a command quietly until its output matches, for at most 30 s.
await() {
  local pattern=$1 output=''
  shift
  for _ in $(seq 300); do
    if output=$("$@" 2>&1) && [[ $output =~ $pattern ]]; then return; fi
    sleep 0.1
  done
  printf 'quickstart: no "%s" from %s:\n%s\n' "$pattern" "$*" "$output" >&2
  exit 1
}
learner=$(deploy/local.sh endpoints learner | cut -d, -f1)
leased_get=(coppicectl "--endpoints=$learner" get config/theme --consistency=leased --show-served)
await added "${ctl[@]}" read-lease add config/  # A new cluster first agrees on its version.
show "${ctl[@]}" read-lease add config/
show "${ctl[@]}" put config/theme light
note "a learner's first leased read makes it ask for the lease; then it answers by itself"
note "(the staleness is that of its other keys; this one is current)"
await "consistency leased" "${leased_get[@]}"
show "${leased_get[@]}"
note "a write recalls the lease first, so the very next read sees it"
show "${ctl[@]}" put config/theme dark
show "${leased_get[@]}"
await "config/ +[1-9][0-9]* +[0-9]+ +[1-9]" "${ctl[@]}" read-lease list
show "${ctl[@]}" read-lease list

title "A watch through a proxy, while a learner joins and another dies"
watch_log=$(mktemp)
printf '%s$ coppicectl --endpoints=$PROXIES watch demo/ --prefix &%s\n' "$bold" "$plain"
"${ctl[@]}" watch demo/ --prefix --rev "$((revision + 1))" >"$watch_log" &
watch_pid=$!
show "${ctl[@]}" put demo/step "before"
show deploy/local.sh add-learner
show "${ctl[@]}" put demo/step "a sixth learner serves"
show deploy/local.sh kill l1
show "${ctl[@]}" put demo/step "the first learner is dead"
for _ in $(seq 300); do
  [ "$(grep -c '^demo/step' "$watch_log")" -lt 3 ] || break
  sleep 0.1
done
note "what the watch saw: each event once, in order"
cat "$watch_log"
[ "$(grep -c '^demo/step' "$watch_log")" -eq 3 ] || { echo "the watch missed events" >&2; exit 1; }

title "The cluster at a glance"
show "${ctl[@]}" cluster
show deploy/local.sh start l1

title "Three seconds of load, with every reply checked"
deploy/demo-load.sh "$proxies"

title "Next steps"
etcdctl=etcdctl
[ ! -x build/toolchain/bin/etcdctl ] || etcdctl=build/toolchain/bin/etcdctl
cat <<END
Any etcd client works:
  export ETCDCTL_API=3
  $etcdctl --endpoints=$proxies put hello world
  $etcdctl --endpoints=$proxies get hello
Status:   $(sed -n 's/^status page: //p' <<<"$state")
Voters:   $(deploy/local.sh endpoints voter)
Learners: $(deploy/local.sh endpoints learner)
More:     deploy/local.sh status | kill l2 | pause v3 | logs p1     build/bin/coppicectl --help
Load:     build/bin/coppice-loadgen run mixed --preload --target $proxies
Stop it:  deploy/local.sh down
END
