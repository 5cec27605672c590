#!/usr/bin/env bash
# Saves a backup in the current directory, links latest.db to it, and keeps the newest $KEEP, or as many as fit.
# It rotates within one history: the last backups of a lost or replaced cluster move to the folder kept.
# With $METRICS_FILE, it records the time of the last success there, for node_exporter's textfile collector.
# The chart's CronJob runs this script, and the packages install it as coppice-backup.
set -euo pipefail
shopt -s nullglob

usage="usage: KEEP=N coppice-backup   saves a backup in the current directory, and keeps the newest N (at least 1)"
if [[ $* == --help || $* == -h ]]; then
  echo "$usage"
  exit 0
elif (($# > 0)) || [[ ! ${KEEP-} =~ ^[1-9][0-9]{0,8}$ ]]; then
  echo "$usage" >&2
  exit 2
fi

record_success_at() {
  [ -n "${METRICS_FILE-}" ] || return 0
  local name=coppice_backup_last_success_timestamp_seconds
  printf '%s\n' "# HELP $name When the last backup was saved; 0 if none was." "# TYPE $name gauge" "$name $1" \
    > "$METRICS_FILE.new" && chmod 644 "$METRICS_FILE.new" && mv -f "$METRICS_FILE.new" "$METRICS_FILE" && return
  echo "warning: cannot write $METRICS_FILE" >&2
}

revision_in() { sed -n 's/.*"revision": *\([0-9]*\).*/\1/p'; }

# Fails if the file is corrupt.
revision_of() { coppicectl snapshot status "$1" -w json | revision_in; }

free_bytes() { echo $(($(stat -f -c '%a * %S' .))); }

# Whether $1 has a higher revision than the cluster, which may then have lost its data.
is_ahead() {
  local old_revision
  [ -e "$1" ] && old_revision=$(revision_of "$1") && ((old_revision > revision)) || return 1
  echo "warning: the cluster has revision $revision, but the older $(realpath "$1") has $old_revision." \
    "The cluster may have lost its data. Restore a backup, or delete those of the old cluster." >&2
}

# Whether $1 is corrupt, or $2 is a later state of its history. If not, $reason says why.
is_redundant() {
  reason=$(coppicectl snapshot status "$1" --continued-by="$2" 2>&1) || (($? == 3))
}

# Also accepts a $1 that names no history, as before release 0.17, if $2 has at least its revision.
seems_redundant() { is_redundant "$1" "$2" || [[ $reason == *"names no history" ]]; }

# Deletes the oldest backups that pass the test $2, by default is_redundant, until $1 bytes are free. Fails if it deleted none.
make_room() {
  local files=(kept/backup-*.db backup-*.db) may_go=${2-is_redundant} old i status=1
  (($(free_bytes) < $1)) || return 1
  revision=$(coppicectl get any-key --consistency=serializable --count-only -w fields | sed -n 's/^"Revision" : //p')
  [ -n "$revision" ] || return 1
  if ! revision_of latest.db > /dev/null; then
    for ((i = ${#files[@]} - 1; i >= 0; i--)); do
      if revision_of "${files[i]}" > /dev/null; then break; fi
    done
    # If no file can be verified, the fault may not be in the files.
    ((i >= 0)) && ln -sfn "${files[i]}" latest.db || return 1
  fi
  for i in "${!files[@]}"; do
    old=${files[i]}
    if (($(free_bytes) >= $1)); then break; fi
    if [ "$old" -ef latest.db ] || is_ahead "$old"; then continue; fi
    "$may_go" "$old" "${files[i + 1]-latest.db}" || "$may_go" "$old" latest.db || continue
    rm -f -- "$old" && status=0 && echo "warning: deleted $old early, because the volume is full" >&2
  done
  return $status
}

# Deletes $1 if the new backup continues it. A backup of another history moves to kept, where rotation does not reach.
expire() {
  if is_redundant "$1" "$file"; then
    rm -fv -- "$1"
  elif [[ $reason == *"does not continue"* ]]; then
    mkdir -p kept
    mv -- "$1" kept/
    if [ "$(readlink latest.db)" = "$1" ]; then ln -sfn "kept/$1" latest.db; fi
    echo "warning: ${reason#Error: }. Moved the older one to $PWD/kept; delete it when you no longer need it." >&2
  else
    echo "warning: cannot rotate $1: ${reason#Error: }" >&2
  fi
}

[ -e "${METRICS_FILE-}" ] || record_success_at 0
# A killed job's temporary file must not cost a backup its room. A running writer has locked its own.
for part in coppicectl-??????.part backup-*.db.part; do flock -n "$part" rm -f -- "$part" || true; done
file=backup-$(date -u +%Y%m%dT%H%M%SZ).db
if [ -e latest.db ]; then make_room $(($(stat -L -c %s latest.db) * 11 / 10)) || true; fi
# During an outage, an unconfirmed backup is the best that there is. With image.tag, the chart can run this script in
# the previous release's image, which saves such a backup without the flag.
options=()
if [[ $(coppicectl snapshot save --help) == *--allow-unconfirmed* ]]; then options=(--allow-unconfirmed); fi
until output=$(coppicectl snapshot save "${options[@]}" "$file" 2>&1); do
  echo "$output" >&2
  [[ $output =~ "No space left on device"|"Disk quota exceeded" ]] || exit 1
  wanted=$(($(free_bytes) * 3 / 2 + 1))
  make_room "$wanted" || make_room "$wanted" seems_redundant || exit 1
done
echo "$output"

revision=$(revision_of "$file")
if [[ $output == *"may lack recent writes"* ]]; then
  # It is no fresh backup, but after a loss of quorum it may be the best that there is.
  if [ ! "$file" -ef latest.db ] && is_redundant "$file" latest.db; then
    rm -fv -- "$file"
  elif [ ! -e latest.db ] || is_redundant latest.db "$file"; then
    ln -sfn "$file" latest.db
  fi
  echo "error: no endpoint is known to be up to date, so this does not count as a backup" >&2
  exit 1
fi
record_success_at "$(date +%s)"
is_ahead latest.db || ln -sfn "$file" latest.db
files=(backup-*.db)
for old in "${files[@]:0:${#files[@]} > KEEP ? ${#files[@]} - KEEP : 0}"; do
  [ "$old" = "$file" ] || expire "$old"
done
