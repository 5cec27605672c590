# One image has all three servers and the tools. It is built from source, with the checkout as the context:
#
#   docker build -f deploy/container/Dockerfile --build-arg TARBALL=source -t coppice:0.11.0 .
#
# or from the output folder of deploy/package.py:
#
#   deploy/package.py --only tarball
#   docker build -f deploy/container/Dockerfile -t coppice:0.11.0 build/packages

# The base needs the tarball's glibc, and bash and coreutils for health checks and backups.
ARG BASE=debian:12-slim
ARG BUILDER=debian:12-slim
# The stage that provides the tarball. The other one is skipped.
ARG TARBALL=prebuilt

FROM $BUILDER AS source
WORKDIR /src
# The packages have their own layer, which a change to the sources does not invalidate.
COPY deploy/setup.sh deploy/
RUN bash deploy/setup.sh --package
COPY . .
RUN CCACHE_DEPEND=1 python3 deploy/package.py --quick --only tarball \
 && mv build/packages/*.tar.gz /coppice.tar.gz \
 && rm -r build

FROM $BASE AS prebuilt
ARG VERSION=0.11.0
ARG TARGETARCH
COPY coppice-$VERSION-linux-$TARGETARCH.tar.gz /coppice.tar.gz

FROM $TARBALL AS unpacked
# The Python scripts are left out, because the image has no interpreter.
RUN mkdir /tree \
 && tar -xzf /coppice.tar.gz -C /tree --strip-components=1 --exclude=bin/coppice-local --exclude=share/coppice

FROM $BASE
ARG VERSION=0.11.0
LABEL org.opencontainers.image.title=Coppice \
      org.opencontainers.image.version=$VERSION \
      org.opencontainers.image.licenses=Apache-2.0
COPY --from=unpacked /tree /usr/local
# A new named volume takes the owner of the directory on which it is mounted. OpenShift runs the image as an
# arbitrary user in the group root. Secrets and data directories have their own, stricter modes.
RUN groupadd --gid 10001 coppice \
 && useradd --uid 10001 --gid 10001 --home-dir /var/lib/coppice --shell /usr/sbin/nologin --no-log-init coppice \
 && install -d -o coppice -g root -m 0775 /var/lib/coppice \
 && install -d -o coppice -g coppice -m 0755 /etc/coppice
# Kubernetes can enforce runAsNonRoot only for a numeric user.
USER 10001:10001
WORKDIR /var/lib/coppice
# Clients, peers, and metrics with health checks.
EXPOSE 2379 2380 2381
CMD ["coppice-voter", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379", \
     "--listen-metrics-urls=http://0.0.0.0:2381"]
