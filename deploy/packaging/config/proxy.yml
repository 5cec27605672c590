# Settings of coppice-proxy.service. Keys are flag names: see `coppice-proxy --help`.
# The ports differ from the voter's so that both can run on one machine. For TLS, see voter.yml.

# Each node needs a name of its own. The default is the host's name and the client port, as in db1:2579.
# name: p1

listen-client-urls: http://127.0.0.1:2579
listen-metrics-urls: http://127.0.0.1:2581

# The voters' peer URLs. The proxy discovers the learners.
upstream:
  - http://127.0.0.1:2380

# Behind a load balancer, keep serving for this long after /readyz begins to fail.
# shutdown-delay: 3s
# Also ask clients to reconnect after this long, so that a new proxy gets its share.
# max-connection-age: 2m
