# Settings of coppice-voter.service. Keys are flag names: see `coppice-voter --help`.
# As shipped, the three files in this folder form a cluster of one voter, one learner and one proxy on loopback.

name: v1
data-dir: /var/lib/coppice/voter
listen-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
listen-metrics-urls: http://127.0.0.1:2381

# List every voter before the first start. The data directory records the founding members.
initial-cluster: v1=http://127.0.0.1:2380
# initial-cluster: v1=http://10.0.0.1:2380,v2=http://10.0.0.2:2380,v3=http://10.0.0.3:2380
# initial-cluster-token: production

# Without compaction, the history grows until the store reaches its quota.
# auto-compaction-retention: 1h

# Before you listen on other addresses, use https:// URLs and these files. The user coppice must be able to read them.
# cert-file: /etc/coppice/node.crt
# key-file: /etc/coppice/node.key
# trusted-ca-file: /etc/coppice/ca.crt
# Peers need a separate CA that signs no client certificates: a peer certificate gives full access.
# peer-cert-file: /etc/coppice/peer.crt
# peer-key-file: /etc/coppice/peer.key
# peer-trusted-ca-file: /etc/coppice/peer-ca.crt
