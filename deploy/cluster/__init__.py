"""Starts clusters on loopback and talks to them. deploy/local.py, the tests and the benchmarks share this package.

  nodes         a Coppice cluster         etcd      an etcd cluster
  ctl           coppicectl and etcdctl    gateway   HTTP and the JSON gateway
  metrics       /metrics                  wait      waiting for a condition
  ports         free ports                layout    a checkout or an installation
  certificates  a CA

It is installed with the programs, so it imports only the standard library. A call that must succeed raises
AssertionError if it does not.
"""

from .gateway import http_get
from .nodes import (COUNT_MAX, READY_TIMEOUT_S, Cluster, ClusterError, Node, disk_mib, is_paused, memory_mib,
                    start_time, threads_of)
from .ports import HOST, PORT_SPAN

__all__ = ["COUNT_MAX", "HOST", "PORT_SPAN", "READY_TIMEOUT_S", "Cluster", "ClusterError", "Node", "disk_mib",
           "http_get", "is_paused", "memory_mib", "start_time", "threads_of"]
