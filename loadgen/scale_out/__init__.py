"""The read scale-out benchmark. It is installed with the programs."""

import measure  # noqa: F401  (puts the package `cluster` on the path)
