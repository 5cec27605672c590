#!/usr/bin/env bash
# Installs the packages that the chosen tests need, then runs them. `--help` lists the
# options and steps. Systems other than Debian 12 run only the form without options.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
case " $* " in
  *" --help "* | *" -h "* | *" --list "* | *" --report "*) command -v python3 >/dev/null || "$here/setup.sh" ;;
  *" --ci "*) "$here/setup.sh" --ci ;;
  *" --all "* | *" --extra "* | *" --only"*) "$here/setup.sh" --all ;;
  *) "$here/setup.sh" ;;
esac
# shellcheck source=deploy/toolchain.sh
. "$here/toolchain.sh"
exec python3 "$here/../test/runner/run_tests.py" "$@"
