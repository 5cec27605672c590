"""The read scale-out benchmark. It is installed with the programs.

  benchmark, options   the command           plan         workloads, layouts and their CPU caps
  experiment, trials   rounds and loads      search       the highest rate within the latency limit
  servers     the processes of a layout      hosts_file   the machines that the user lists
  hosts       calls to a machine's agent     agent, caps  what runs on each machine
  figures     a run's statistics             results_page, plots   the same as text and as images
"""

import measure  # noqa: F401  (puts the package `cluster` on the path)
