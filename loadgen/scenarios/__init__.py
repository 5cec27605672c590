"""The rows of benchmarks.py, the clusters that they run on, and the page that shows them."""

import measure  # noqa: F401  (puts the package `cluster` on the path)
