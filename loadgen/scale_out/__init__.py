"""The read scale-out benchmark. It is installed with the programs.

  benchmark, options   the command                  plan                       workloads and layouts
  experiment, trials   rounds and their loads       machines, dilation, caps   each server's CPU
  servers              the processes of a layout    fleet                      several generators as one
  hosts, hosts_file    the hosts                    agent                      what runs on each host
  results_page, plots  the output                   figures                    the numbers in both
  core_rows            the rows of the part cores   cores_page                 their tables
  threads              CPU by thread, and flushes
"""

import measure  # noqa: F401  (puts the package `cluster` on the path)
