#!/usr/bin/env bash
# If $BOOTSTRAP is restore, waits for restore.db in the current directory and restores it into data, unless that exists.
set -euo pipefail
trap 'exit 143' TERM  # Process 1 ignores signals that have no handler.

[ "$BOOTSTRAP" = restore ] || exit 0
until [ -d data ]; do
  echo "waiting for a backup in $PWD/restore.db"
  until [ -e restore.db ]; do sleep 1; done
  rm -rf data.part
  if coppicectl snapshot restore restore.db --data-dir data.part --bump-revision 1000000000 --mark-compacted; then
    mv data.part data
    sync .
  fi
  rm restore.db
done
