#!/usr/bin/env bash
# Installs what the read scale-out benchmark needs on Debian 12 or 13, builds the programs, and runs its short
# form: linearizable reads with 0, 2, 5 and 10 learners, in under ten minutes. Only missing packages need sudo.
#
#   loadgen/scale-out.sh [options of `coppice-loadgen run read-scale-out`]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

case "${1:-}" in
  -h | --help) sed -n '2,5s/^# \{0,1\}//p' "loadgen/${BASH_SOURCE[0]##*/}"; exit 0 ;;
esac

deploy/setup.sh --scale-out
cmake --preset release >/dev/null
cmake --build build --parallel "$(nproc)" \
  --target coppice-voter coppice-learner coppice-proxy coppice-loadgen

exec build/bin/coppice-loadgen run read-scale-out --only linearizable --no-latency "$@"
