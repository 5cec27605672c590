#!/usr/bin/env bash
# Installs what the read scale-out benchmark needs on Debian 12 or 13, builds the programs, and runs its short
# form: linearizable reads with 0 to 5 learners, in under ten minutes. The CPU caps need root or sudo.
#
#   loadgen/scale-out.sh [options of `coppice-loadgen run read-scale-out`]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

case "${1:-}" in
  -h | --help) sed -n '2,5s/^# \{0,1\}//p' "loadgen/${BASH_SOURCE[0]##*/}"; exit 0 ;;
esac

deploy/setup.sh --scale-out
cmake --preset release >/dev/null
CCACHE_DEPEND=1 cmake --build build --parallel "$(nproc)" \
  --target coppice-voter coppice-learner coppice-proxy coppice-loadgen

rounds=(--rounds 15 --minutes 8)  # as many as fit, for repeatable medians
name=read-scale-out-$(date +%Y%m%d-%H%M)
for word in "$@"; do
  case $word in
    --name | --name=*) name= ;;
    --resume) ;;
    --*) rounds=() ;;
  esac
done
as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(sudo)
mkdir -p "results/$name"  # before sudo, so that the user can delete the results
"${as_root[@]}" build/bin/coppice-loadgen run read-scale-out ${name:+--name "$name"} --only linearizable --fit-cap \
  --settle 0 "${rounds[@]}" "$@"
