"""The read scale-out benchmark. It is installed with the programs.

  benchmark, options   the command                  plan          workloads, layouts and their CPU caps
  experiment, trials   rounds and their loads       search        the highest rate within the latency limit
  servers              the processes of a layout    fleet         several generators as one
  hosts, hosts_file    the machines                 agent, caps   what runs on each machine
  results_page, plots  the output                   figures       the numbers in both
"""

import measure  # noqa: F401  (puts the package `cluster` on the path)
