#!/usr/bin/env bash
# Saves a backup in the current directory, links latest.db to it, and keeps the newest $KEEP, or as many as fit.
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

# A cluster that was installed again on empty volumes must not replace the backups of the old one.
is_ahead() {
  local old_revision
  [ -e "$1" ] && old_revision=$(revision_of "$1") && ((old_revision > revision)) || return 1
  echo "warning: rotation skipped: the cluster has revision $revision, but the older $(realpath "$1") has" \
    "$old_revision. The cluster may have lost its data. Restore a backup, or delete those of the old cluster." >&2
}

# Deletes the oldest backups until $1 bytes are free, but never the last good one. Fails if it deleted none.
make_room() {
  local files=(backup-*.db) old i status=1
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
  if is_ahead latest.db; then return 1; fi
  for old in "${files[@]}"; do
    if [ "$old" -ef latest.db ]; then continue; fi
    if (($(free_bytes) >= $1)) || is_ahead "$old"; then break; fi
    rm -f -- "$old" && status=0 && echo "warning: deleted $old early, because the volume is full" >&2
  done
  return $status
}

[ -e "${METRICS_FILE-}" ] || record_success_at 0
rm -f -- backup-*.db.part  # left by a job that was killed
file=backup-$(date -u +%Y%m%dT%H%M%SZ).db
if [ -e latest.db ]; then make_room $(($(stat -L -c %s latest.db) * 11 / 10)) || true; fi
until output=$(coppicectl snapshot save "$file" 2>&1); do
  echo "$output" >&2
  rm -f -- "$file.part"
  [[ $output =~ "No space left on device"|"Disk quota exceeded" ]] || exit 1
  make_room $(($(free_bytes) * 3 / 2 + 1)) || exit 1
done
echo "$output"

revision=$(revision_of "$file")
record_success_at "$(date +%s)"
files=(backup-*.db)
expired=("${files[@]:0:${#files[@]} > KEEP ? ${#files[@]} - KEEP : 0}")
# Reading a revision reads the whole file, so this checks only latest.db, which has the highest, and the files to be deleted.
for old in latest.db "${expired[@]}"; do
  if is_ahead "$old"; then exit 0; fi
done
ln -sfn "$file" latest.db
rm -fv -- "${expired[@]}"
