# Builds an image with the server and the load generator.
#   docker build -t hypercache:local .
#   docker build --build-arg PROFILE=dist -t hypercache:dist .
#   docker build --target redis -t hypercache:redis .
#   docker run --rm -p 127.0.0.1:8080:8080 -p 127.0.0.1:9080:9080 hypercache:local

FROM rust:1.100-bookworm AS sources
WORKDIR /sources
COPY . .

# The workspace with empty sources. It changes only when a manifest or the Lua build does.
FROM sources AS skeleton
RUN libraries="hypercache/crates/*/src hypercache/fixtures/src hypercache/test-support/src hypercache/workspace-hack/src" \
 && find $libraries hypercache/src hypercache/examples loadgen/src -mindepth 1 -delete \
 && rm -rf .git deploy \
 && sed -i '/^\[profile\.dev\]/,$d' Cargo.toml \
 && for source in $libraries; do touch "$source/lib.rs"; done \
 && echo 'fn main() {}' | tee hypercache/src/main.rs > loadgen/src/main.rs

# The commit that --version reports: BUILD_COMMIT, or else the checkout's. The build depends only on the
# result, so the image is the same whether or not the argument names the checkout's commit.
FROM sources AS commit
ARG BUILD_COMMIT
RUN mkdir -p .git/objects .git/refs \
 && echo "${BUILD_COMMIT:-$(git --git-dir=.git rev-parse --short=7 HEAD 2>/dev/null)}" > /commit

# The programs must run on the oldest base below.
FROM rust:1.100-bookworm AS build
WORKDIR /build
# The Cargo profile: `release` builds faster, and `dist` adds fat LTO for images that you publish.
ARG PROFILE=release
# By default, build.sh chooses the number of jobs by the memory that it has.
ARG BUILD_JOBS
# Keeps symbol names for backtraces and drops line tables, which are most of the size.
ENV CARGO_PROFILE_DIST_STRIP=debuginfo
COPY deploy/docker/build.sh /

# Builds the dependencies in a layer of their own, which stays cached when the sources change.
COPY --from=skeleton /sources .
RUN sh /build.sh

COPY hypercache hypercache
COPY loadgen loadgen
# Cargo compares modification times, and the checkout may be older than the layer above.
RUN find hypercache/src hypercache/crates loadgen/src -name '*.rs' -exec touch {} + \
 && sh /build.sh

# The commit comes last, so that a new commit alone recompiles no library.
COPY --from=commit /commit /
RUN BUILD_COMMIT=$(cat /commit) sh /build.sh \
 && install -D --target-directory=/out "target/$PROFILE/hypercache" "target/$PROFILE/loadgen"

# Replaces the official, Redis Stack and Bitnami images; see docs/redis-image.md.
# Debian 12 is the last release whose redis-cli has the BSD license.
FROM debian:bookworm-slim AS redis
LABEL org.opencontainers.image.title="HyperCache" \
      org.opencontainers.image.description="HyperCache with the conventions of the Redis and Valkey images" \
      org.opencontainers.image.licenses="MIT AND BSD-3-Clause"
# The users of both official images have ID 999. As in Valkey's, any user can write to a new volume.
RUN groupadd --system --gid 999 redis \
 && useradd --system --uid 999 --gid redis redis \
 && groupadd --system --non-unique --gid 999 valkey \
 && useradd --system --non-unique --uid 999 --gid redis valkey \
 && install -d -o redis -g redis -m 1777 /data /run/valkey \
 && apt-get update \
 && apt-get install --yes --no-install-recommends redis-tools \
 && rm -rf /var/lib/apt/lists/*
# The links in libexec give the process the name that it was started by.
RUN mkdir -p /usr/local/libexec \
 && ln -s ../bin/hypercache /usr/local/libexec/redis-server \
 && ln -s ../bin/hypercache /usr/local/libexec/valkey-server \
 && ln -s redis-server /usr/local/bin/valkey-server \
 && ln -s /usr/bin/redis-cli /usr/bin/redis-benchmark /usr/local/bin/ \
 && ln -s redis-benchmark /usr/local/bin/valkey-benchmark
COPY deploy/docker/docker-entrypoint.sh /usr/local/bin/docker-entrypoint.sh
COPY deploy/docker/redis-server.sh /usr/local/bin/redis-server
COPY deploy/docker/valkey-cli.sh /usr/local/bin/valkey-cli
COPY deploy/docker/nc.sh /usr/local/bin/nc
COPY deploy/docker/supervise.sh /usr/local/libexec/supervise
COPY deploy/docker/sh.sh /usr/local/libexec/sh
COPY deploy/docker/conventions.sh /usr/local/libexec/conventions
# COPY keeps the modes of the checkout, which may have been made with umask 077.
RUN chmod 755 /usr/local/bin/docker-entrypoint.sh /usr/local/bin/redis-server /usr/local/bin/valkey-cli \
      /usr/local/bin/nc /usr/local/libexec/supervise /usr/local/libexec/sh /usr/local/libexec/conventions \
 && ln -sf /usr/local/libexec/sh /bin/sh
# The paths of Redis Stack and Bitnami. A service may mount its own script on one, so those are not symbolic links.
RUN cd /usr/local/bin \
 && cp redis-server redis-stack-server \
 && cp redis-server /run.sh \
 && cp docker-entrypoint.sh /entrypoint.sh \
 && mkdir -p /opt/redis-stack/bin /opt/redis-stack/etc \
 && ln -s "$PWD/redis-server" "$PWD/redis-stack-server" "$PWD/redis-cli" /opt/redis-stack/bin/ \
 && install -d -o redis -g redis -m 1777 /var/lib/redis-stack \
 && for name in redis valkey; do \
      install -D redis-server "/opt/bitnami/scripts/$name/run.sh" \
      && install docker-entrypoint.sh "/opt/bitnami/scripts/$name/entrypoint.sh" \
      && install /bin/true "/opt/bitnami/scripts/$name/setup.sh" \
      && install -d -m 775 "/opt/bitnami/$name/bin" "/opt/bitnami/$name/etc" \
      && ln -s "$PWD/$name-server" "$PWD/$name-cli" "/opt/bitnami/$name/bin/" \
      && install -d -o 1001 -m 1777 "/bitnami/$name" "/bitnami/$name/data" "/opt/bitnami/$name/tmp" \
      || exit; \
    done
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/hypercache /usr/local/bin/

# The official images also turn protected mode off, and have no health check.
# Log collectors get JSON even if the container has a terminal.
ENV HYPERCACHE_PROTECTED_MODE=no \
    HYPERCACHE_LOG_FORMAT=json \
    HYPERCACHE_REPLICAOF_GUARD=false
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]

# The default target, so it comes last.
FROM debian:trixie-slim AS runtime
LABEL org.opencontainers.image.title="HyperCache" \
      org.opencontainers.image.description="A Redis-compatible distributed cache that explains itself" \
      org.opencontainers.image.licenses="MIT"
# Named volumes mounted on these directories inherit their owner, so the node need not run as root.
RUN groupadd --gid 10001 hypercache \
 && useradd --uid 10001 --gid hypercache --no-create-home --home-dir /var/lib/hypercache --shell /usr/sbin/nologin hypercache \
 && install -d -o hypercache -g hypercache -m 0750 /var/lib/hypercache /data \
 && install -d -o hypercache -g hypercache -m 0700 /var/lib/hypercache-secret \
 && install -d -o hypercache -g hypercache -m 0755 /var/log/hypercache
COPY --from=build /out/ /usr/local/bin/
# For charts and scripts that run the server by one of these names; see docs/reference/redis-conf.md.
RUN ln -s hypercache /usr/local/bin/redis-server && ln -s hypercache /usr/local/bin/valkey-server
# CA certificates for exporting traces over HTTPS. For a private CA, set
# telemetry.tracing.ca_cert_file.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/

USER 10001:10001
WORKDIR /var/lib/hypercache
# Protected mode is off because all clients of a container come from other addresses. Publish the
# ports on 127.0.0.1 only, or set a password (HYPERCACHE_REQUIREPASS_FILE).
# The variables without IMAGE_ replace those with it. Started like redis-server, the node instead
# serves RESP on 6379 and HTTP on 127.0.0.1:9080, and its data is in HYPERCACHE_REDIS_DIR.
ENV HYPERCACHE_PROTECTED_MODE=no \
    HYPERCACHE_IMAGE_RESP_ADDR=0.0.0.0:8080 \
    HYPERCACHE_IMAGE_HTTP_ADDR=0.0.0.0:9080 \
    HYPERCACHE_IMAGE_DATA_DIR=/var/lib/hypercache/node-1 \
    HYPERCACHE_IMAGE_LOG_DIR=/var/log/hypercache/node-1 \
    HYPERCACHE_LOG_FORMAT=json \
    HYPERCACHE_REDIS_DIR=/data
VOLUME /var/lib/hypercache
EXPOSE 6379 8080 9080
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s --retries=6 \
    CMD ["hypercache", "healthcheck", "--url", "http://127.0.0.1:9080/health/ready"]
ENTRYPOINT ["hypercache"]
