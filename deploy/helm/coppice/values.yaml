# docs/operating/kubernetes.md explains the chart, and docs/reference/chart.md has details on these values.

image:
  # Build the image from deploy/container/Dockerfile, and put it where your nodes can get it.
  repository: coppice
  # Empty selects the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Replaces the prefix of all resource names.
fullnameOverride: ""
clusterDomain: cluster.local
# Empty selects NAMESPACE/NAME. Give a restored cluster a token that you have not used before.
clusterToken: ""

# Server flags for all tiers, without the dashes. Each tier's `flags` override them.
flags:
  # The servers' default is one event loop for each CPU of the node, unless the pod has a CPU limit.
  threads: 2

# The text of every node's limits file; see docs/reference/rate-limits.md. A change restarts no pod.
rateLimits: ""

# A terminating pod serves for this long, while Services stop sending it new connections.
shutdownDelaySeconds: 5
# How long the cluster's DNS caches an answer. A new voter or learner pod counts as ready only after this time, so that
# all nodes have found its address before a rolling restart or a drain stops the next pod.
dnsCacheSeconds: 30

# Spreading of each tier's pods: preferred, required or none.
spread:
  zones: preferred
  nodes: preferred

voters:
  # Add or remove the members first; see docs/operating/kubernetes.md.
  replicas: 3
  # An upgrade that changes `replicas` must repeat the new number here, to confirm that the members were changed.
  confirmReplicas: 0
  # Lets one upgrade restart the voters although some are not ready. The refused upgrade prints the value.
  forceRestart: ""
  # What a voter with an empty volume does: create a new cluster, join the running one, or wait for a backup to restore.
  # After an upgrade that finds all voters ready, `new` acts as `join`, unless the cluster is attached.
  bootstrap: new
  # A voter that has lost its volume replaces its member by itself, unless it is the only one or `bootstrap` is restore.
  rejoin: true
  storage:
    # To raise it later, follow docs/operating/kubernetes.md#grow-the-volumes.
    size: 8Gi
    # Empty selects the default storage class.
    className: ""
  # The memory limit sizes the caches and bounds the keys: about 2.5 million small ones per GiB.
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 2Gi}
  # A new cluster keeps an hour of history, unless auto-compaction-retention is set here. 0 keeps everything.
  flags: {}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

learners:
  # An upgrade that leaves this value alone keeps the number set by `kubectl scale`.
  replicas: 2
  # Lets one upgrade delete the learners' data although none is ready. The refused upgrade prints the value.
  forceRestart: ""
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # Percent of the CPU request. Keep the product near 0.7 cores; see docs/reference/chart.md.
    targetCPUUtilization: 70
    # Percent of the capacity for reads, such as 65. Unless it is 0, it replaces the CPU target, so that writes add no
    # learners. The custom metrics API must serve coppice_read_busy_ratio.
    targetReadUtilization: 0
  storage:
    # Without a persistent volume, a new pod copies the data from another node. Set this in production.
    persistent: false
    # The size and class of that volume.
    size: 8Gi
    className: ""
    # Without that volume, the pod's request for ephemeral storage. Empty requests none.
    ephemeralRequest: 8Gi
  resources:
    requests: {cpu: 1000m, memory: 1Gi}
    limits: {memory: 2Gi}
  flags: {}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

proxies:
  # With 0, the client Service leads to the learners, or to the voters if there are no learners either.
  replicas: 2
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 20
    # Percent of the CPU request.
    targetCPUUtilization: 70
  # A small read costs a proxy about three times as much CPU as a learner, so a busy cluster has more proxies.
  resources:
    requests: {cpu: 1000m, memory: 256Mi}
    limits: {memory: 1Gi}
  flags: {}
  # With flags.namespace, this lets clients compact. A compaction removes the history of all keys.
  allowCompaction: false
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# The Service for clients.
service:
  type: ClusterIP
  annotations: {}

peerSecret:
  # A Secret with the key peer-secret. If empty, the chart generates one and keeps it across upgrades.
  existingSecret: ""

# Secrets named here have the keys tls.crt, tls.key and ca.crt. The chart generates those that are left empty.
tls:
  # The lifetime of generated certificates. Their CAs are valid for ten years.
  validDays: 3650
  peer:
    # This cannot change after the installation.
    enabled: true
    existingSecret: ""
  client:
    enabled: true
    requireCertificate: true
    # The servers' certificate, and the client certificate for backups and for coppicectl in the voters' pods.
    existingSecret: ""
    existingRootSecret: ""
    # More names and addresses for the generated server certificate, such as those of a load balancer.
    extraNames: []
    extraAddresses: []
    # Each gets a Secret NAME-client-USER, with a certificate whose common name is USER.
    users: [app]

# Runs a new release in front of an existing etcd; see docs/start/in-front-of-etcd.md.
attach:
  # etcd's client URLs. The chart runs no backups while they are set, so remove them after a cutover.
  endpoints: []
  # A Secret with the key ca.crt, which verifies etcd, and a client certificate in tls.crt and tls.key.
  tlsSecret: ""
  # false if that Secret has only ca.crt.
  clientCertificate: true
  # An etcd user with the role root, and a Secret with the key password.
  user: ""
  passwordSecret: ""

backup:
  enabled: true
  schedule: "17 * * * *"
  # The number of files to keep, if they fit.
  keep: 12
  storage:
    # Empty selects 64Gi, or the size of the volume if it exists. It must hold at least two backups.
    size: ""
    className: ""
    existingClaim: ""
  # More environment variables, such as COPPICECTL_USER from a Secret.
  env: []
  resources:
    requests: {cpu: 100m, memory: 64Mi}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# A continuous archive, which `url` or `existingClaim` turns on; see docs/operating/kubernetes.md.
# Set its other flags, such as archive-retention, in learners.flags.
archive:
  # s3://BUCKET/PREFIX. Give each release its own prefix.
  url: ""
  # Or a ReadWriteMany claim, which every learner mounts at /archive.
  existingClaim: ""
  # How many learners archive: 1 or 2. Each uploads a full copy.
  learners: 1
  # Empty selects AWS's endpoint for the region, and the region us-east-1.
  endpoint: ""
  region: ""
  # A Secret with the key credentials, in the format of AWS's credentials file. A change restarts no pod.
  credentialsSecret: ""
  # Or one with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN, read at a pod's start.
  envSecret: ""
  # Or, on EKS, an IAM role. The chart creates the service account NAME-learner, and annotates it with the role.
  roleArn: ""
  # Or a service account of your own, whose pods get AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN.
  existingServiceAccount: ""
  # A Secret with the key ca.crt, which verifies the endpoint. Empty selects the public CAs.
  caSecret: ""

# On OpenShift, set the three IDs to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise every start would walk the volume and open its files to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
