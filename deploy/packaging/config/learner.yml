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

# A continuous archive, for one or two of a cluster's learners. Set `name` above, and do not change it later.
# archive: s3://BUCKET/PREFIX
# archive-region: us-east-1
# archive-endpoint: https://s3.example.org:9000
# archive-retention: 720h
# Everyone can read this file, so the keys go in another, which only root and the group coppice should read.
# archive-credentials-file: /etc/coppice/archive-credentials
# A directory can take the place of S3. Add it to the unit's ReadWritePaths.
# archive: /mnt/archive
