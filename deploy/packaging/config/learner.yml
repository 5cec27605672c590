# Settings of coppice-learner.service. Keys are flag names: see `coppice-learner --help`.
# The ports differ from the voter's so that both can run on one machine. For TLS, see voter.yml.

# Each node needs a name of its own. The default is the host's name and the client port, as in db1:2479.
# name: l1

data-dir: /var/lib/coppice/learner
listen-client-urls: http://127.0.0.1:2479
listen-peer-urls: http://127.0.0.1:2480
listen-metrics-urls: http://127.0.0.1:2481

# The voters' peer URLs.
upstream:
  - http://127.0.0.1:2380
