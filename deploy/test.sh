#!/usr/bin/env bash
# Installs the packages that the chosen tests need on Debian 12, then runs them. `--help` lists the
# options and steps. Debian 13 runs only the form without options.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
case " $* " in
  *" --help "* | *" -h "* | *" --list "*) command -v python3 >/dev/null || "$here/setup.sh" ;;
  *" --ci "*) "$here/setup.sh" --ci ;;
  *" --all "* | *" --extra "* | *" --only"*) "$here/setup.sh" --all ;;
  *) "$here/setup.sh" ;;
esac
exec python3 "$here/../test/runner/run_tests.py" "$@"
