# Three voters, two learners and two proxies on one machine. See docs/operating/install.md.
name: coppice

x-container: &container
  image: ${COPPICE_IMAGE:-coppice:0.18.0}
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  COPPICE_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  COPPICE_PEER_SECRET_FILE: /etc/coppice/peer-secret
  COPPICE_LOG_FORMAT: text
  # By default each node would size itself for the whole machine.
  COPPICE_THREADS: "1"

# Containers connect to port 2379, and the host's published ports lead to 2378. A client that syncs endpoints gets the
# advertised URLs of the port that it asked.
x-published: &published
  COPPICE_LISTEN_CLIENT_URLS: http://0.0.0.0:2379,http://0.0.0.0:2378?via=127.0.0.1

x-server: &server
  <<: *container
  restart: unless-stopped
  mem_limit: 1g
  stop_grace_period: 30s
  depends_on:
    secret: {condition: service_completed_successfully}
  healthcheck:
    # The image has no HTTP client, and this works without a login.
    # It is one string, because Podman 4.3 splits a list's items at spaces, and the check would always pass.
    test: >-
      bash -c "exec 3<>/dev/tcp/127.0.0.1/2381 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 &&
      grep -q '^HTTP/1.. 200' <&3"
    interval: 2s
    timeout: 2s
    start_period: 5m

x-voter: &voter
  <<: *server
  environment:
    <<: [*environment, *published]
    COPPICE_DATA_DIR: /var/lib/coppice/data
    COPPICE_LISTEN_PEER_URLS: http://0.0.0.0:2380
    COPPICE_INITIAL_CLUSTER: voter-1=http://voter-1:2380,voter-2=http://voter-2:2380,voter-3=http://voter-3:2380

x-upstream: &upstream
  COPPICE_UPSTREAM: http://voter-1:2380,http://voter-2:2380,http://voter-3:2380

x-proxy: &proxy
  <<: *server
  environment:
    <<: [*environment, *published, *upstream]
  volumes: ["secret:/etc/coppice:ro"]

# Clients need no login, so ports are published on loopback only.
services:
  # Generates the peer secret at the first start.
  secret:
    <<: *container
    command:
      - sh
      - -c
      - umask 077; cd /etc/coppice; test -s peer-secret || head -c 32 /dev/urandom | base64 > peer-secret
    volumes: ["secret:/etc/coppice"]

  voter-1:
    <<: *voter
    command: [coppice-voter, --name=voter-1, "--initial-advertise-peer-urls=http://voter-1:2380",
              "--advertise-client-urls=http://127.0.0.1:22379,http://0.0.0.0:2379"]
    ports: ["127.0.0.1:22379:2378"]
    volumes: ["secret:/etc/coppice:ro", "voter-1:/var/lib/coppice"]
  voter-2:
    <<: *voter
    command: [coppice-voter, --name=voter-2, "--initial-advertise-peer-urls=http://voter-2:2380",
              "--advertise-client-urls=http://127.0.0.1:23379,http://0.0.0.0:2379"]
    ports: ["127.0.0.1:23379:2378"]
    volumes: ["secret:/etc/coppice:ro", "voter-2:/var/lib/coppice"]
  voter-3:
    <<: *voter
    command: [coppice-voter, --name=voter-3, "--initial-advertise-peer-urls=http://voter-3:2380",
              "--advertise-client-urls=http://127.0.0.1:24379,http://0.0.0.0:2379"]
    ports: ["127.0.0.1:24379:2378"]
    volumes: ["secret:/etc/coppice:ro", "voter-3:/var/lib/coppice"]

  # Replicas cannot have a named volume each, and `down` would orphan anonymous ones. So they share a volume, in which
  # each locks the first free number. They advertise their containers' addresses.
  learner:
    <<: *server
    command:
      - sh
      - -ec
      - |
        for n in $$(seq 1000); do
          exec 9>"$$n.lock"
          if flock --nonblock 9; then exec coppice-learner --name="learner-$$n" --data-dir="/var/lib/coppice/$$n"; fi
        done
        exit 1
    environment:
      <<: [*environment, *upstream]
      COPPICE_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      COPPICE_LISTEN_PEER_URLS: http://0.0.0.0:2380
    volumes: ["secret:/etc/coppice:ro", "learners:/var/lib/coppice"]
    deploy: {replicas: 2}

  # With the profile `archive`, one more learner archives to a volume or to S3. Scaling the others does not affect it.
  archiver:
    <<: *server
    profiles: [archive]
    command: [coppice-learner, --name=archiver, --data-dir=/var/lib/coppice/data]
    environment:
      <<: [*environment, *upstream]
      COPPICE_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      COPPICE_LISTEN_PEER_URLS: http://0.0.0.0:2380
      # coppicectl needs scratch space to read an archive.
      TMPDIR: /var/lib/coppice
      COPPICE_ARCHIVE: ${COPPICE_ARCHIVE:-/archive}
      # These come from Compose's own environment.
      COPPICE_ARCHIVE_ENDPOINT:
      COPPICE_ARCHIVE_RETENTION:
      AWS_REGION:
      AWS_ACCESS_KEY_ID:
      AWS_SECRET_ACCESS_KEY:
      AWS_SESSION_TOKEN:
    volumes: ["secret:/etc/coppice:ro", "archiver:/var/lib/coppice", "archive:/archive"]

  proxy-1:
    <<: *proxy
    command: [coppice-proxy, --name=proxy-1, "--advertise-client-urls=http://127.0.0.1:2379,http://0.0.0.0:2379"]
    ports: ["127.0.0.1:2379:2378", "127.0.0.1:2381:2381"]
  proxy-2:
    <<: *proxy
    command: [coppice-proxy, --name=proxy-2, "--advertise-client-urls=http://127.0.0.1:12379,http://0.0.0.0:2379"]
    ports: ["127.0.0.1:12379:2378", "127.0.0.1:12381:2381"]

volumes:
  archive:
  archiver:
  learners:
  secret:
  voter-1:
  voter-2:
  voter-3:
