#!/usr/bin/env bash
# The quickstart's last step: three seconds of reads, writes and watches on keys of its own, which it
# deletes afterwards. Fails unless every reply is correct. Needs coppice-loadgen and coppicectl on PATH.
#
#   deploy/demo-load.sh ENDPOINTS
set -euo pipefail
endpoints=${1:?usage: deploy/demo-load.sh ENDPOINTS}
scratch=$(mktemp -d)
prefix=demo-load-${scratch: -8}/
cleanup() {
  rm -rf "$scratch"
  coppicectl "--endpoints=$endpoints" del "$prefix" --prefix >/dev/null
}
trap cleanup EXIT

show() {
  printf '$ %s\n' "$*"
  "$@"
}

show coppice-loadgen run mixed --target "$endpoints" --prefix "$prefix" --keys 500 --preload \
  --consistency linearizable,bounded,serializable --watchers 2 --rate 2000 --warmup 0s --duration 3s \
  --quiet --record "$scratch/history.jsonl" --json "$scratch/run.json"
# The generator counts failed requests, but still exits with 0.
grep -q '"bad": 0,' "$scratch/run.json" || { echo "some requests failed or got a wrong reply" >&2; exit 1; }
show coppice-loadgen check "$scratch/history.jsonl"
