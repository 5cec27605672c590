# One image has all three servers and the tools. Its build context is the output folder of deploy/package.py:
#
#   deploy/package.py --only tarball
#   docker build -f deploy/container/Dockerfile -t coppice:0.18.0 build/packages

# The base needs glibc 2.36 or later, and bash and coreutils for health checks and backups.
ARG BASE=debian:12-slim

FROM $BASE AS unpacked
ARG VERSION=0.18.0
ARG TARGETARCH
COPY coppice-$VERSION-linux-$TARGETARCH.tar.gz /coppice.tar.gz
# The Python scripts are left out, because the image has no interpreter.
RUN mkdir /tree \
 && tar -xzf /coppice.tar.gz -C /tree --strip-components=1 --exclude=bin/coppice-local --exclude=share/coppice

# The public CAs, which verify an archive's S3 endpoint. Nothing else needs them, so an offline build goes on.
FROM $BASE AS certificates
RUN test -s /etc/ssl/certs/ca-certificates.crt \
 || { apt-get update && apt-get install --yes --no-install-recommends ca-certificates; } \
 || echo 'warning: the image gets no public CAs, so an archive on S3 needs --archive-cacert' >&2
RUN mkdir /certs && { test ! -s /etc/ssl/certs/ca-certificates.crt || cp /etc/ssl/certs/ca-certificates.crt /certs; }

FROM $BASE
ARG VERSION=0.18.0
LABEL org.opencontainers.image.title=Coppice \
      org.opencontainers.image.version=$VERSION \
      org.opencontainers.image.licenses=Apache-2.0
COPY --from=unpacked /tree /usr/local
COPY --from=certificates /certs/ /etc/ssl/certs/
# A new named volume takes the owner of the directory on which it is mounted. OpenShift runs the image as an
# arbitrary user in the group root. Secrets and data directories have their own, stricter modes.
RUN groupadd --gid 10001 coppice \
 && useradd --uid 10001 --gid 10001 --home-dir /var/lib/coppice --shell /usr/sbin/nologin --no-log-init coppice \
 && install -d -o coppice -g root -m 0775 /var/lib/coppice /archive \
 && install -d -o coppice -g coppice -m 0755 /etc/coppice
# Kubernetes can enforce runAsNonRoot only for a numeric user.
USER 10001:10001
WORKDIR /var/lib/coppice
# Clients, peers, and metrics with health checks.
EXPOSE 2379 2380 2381
# Flags would override the user's variables, and ENV would also apply to other commands. ETCD_* has the lowest priority.
CMD ["sh", "-c", "ETCD_LISTEN_CLIENT_URLS=${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379} \
ETCD_LISTEN_METRICS_URLS=${ETCD_LISTEN_METRICS_URLS:-http://0.0.0.0:2381} exec coppice-voter"]
