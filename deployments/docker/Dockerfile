# Builds the coordinator image (with cloudlessctl) and the device image (agent and containerd). From the repository root:
#
#   docker build -f deployments/docker/Dockerfile --target coordinator -t cloudless-coordinator .
#   docker build -f deployments/docker/Dockerfile --target device -t cloudless-device .
#
# BASE_IMAGE: Debian with Python 3.14. Without registry access, use a private registry or `docker import`.
ARG BASE_IMAGE=python:3.14-slim-bookworm

FROM ${BASE_IMAGE} AS build
WORKDIR /source
# Builds the optional C extensions, which are skipped without a compiler. Most also need the Python headers.
RUN { command -v gcc && test -e "$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h"; } \
 || { apt-get update -q \
   && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends gcc libc6-dev libpython3-dev; } \
 || echo "no compiler: the mesh goes without its fast path, and coordinators are slower"
RUN python3 -m venv /opt/cloudless
COPY . .
RUN BUILD_CLOUDLESS_EXTENSIONS=1 /opt/cloudless/bin/pip install --no-cache-dir --disable-pip-version-check -c constraints/constraints.txt \
    '.[coordinator,agent,ctl,tracing]'

# Both images share the same programs, so those are built and stored once.
FROM ${BASE_IMAGE} AS programs
COPY --from=build /opt/cloudless /opt/cloudless
COPY deployments/docker/bin /usr/local/bin
ENV PATH=/opt/cloudless/bin:$PATH

# Runs as root with SYS_ADMIN, NET_ADMIN and SYS_PTRACE, like any agent that runs containers.
# docker-compose.yml has the remaining settings.
FROM programs AS device
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends containerd runc mount nftables iproute2 tini \
    catatonit e2fsprogs xfsprogs haproxy wireguard-tools wireguard-go \
 && rm -rf /var/lib/apt/lists/*
COPY deployments/docker/containerd.toml /etc/containerd/config.toml
ENV CLOUDLESS_DATA_DIR=/var/lib/cloudless/agent
EXPOSE 80 443 8445/udp 8446 8447
ENTRYPOINT ["device"]

FROM programs AS coordinator
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends libnghttp2-14 \
 && rm -rf /var/lib/apt/lists/*
# New volumes inherit the owner of their mount points.
RUN mkdir -p /var/lib/cloudless /etc/cloudless && chown 10001:10001 /var/lib/cloudless /etc/cloudless
ENV CLOUDLESS_DATA_DIR=/var/lib/cloudless/coordinator \
    CLOUDLESS_ADMIN_CONTEXT=/etc/cloudless/admin.yaml \
    CLOUDLESS_CONFIG=/etc/cloudless/admin.yaml
USER 10001:10001
EXPOSE 8442 8443 8444
ENTRYPOINT ["cloudless-coordinator"]
