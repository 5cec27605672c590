"""Says whether the scripts run from a checkout or from an installation's share/coppice folder."""

import os

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# An installation has bin/coppice-local in place of this script.
INSTALLED = not os.path.exists(os.path.join(ROOT, "deploy", "local.sh"))
BIN_DIR = os.path.normpath(os.path.join(ROOT, "../../bin" if INSTALLED else "build/bin"))
LOCAL_COMMAND = "coppice-local" if INSTALLED else "deploy/local.sh"
