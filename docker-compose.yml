# A fabric on this machine: a coordinator and three devices, each with its own containerd. See docs/demo-in-docker.md.
#
#   docker compose up -d --build
#   docker compose exec coordinator cloudlessctl get nodes -o wide
#
# Published ports are bound to loopback.
#
# BASE_IMAGE overrides the base image, for hosts that cannot pull python:3.14-slim-bookworm.

x-logging: &logging
  driver: json-file
  options: {max-size: 10m, max-file: "3", tag: "{{.Name}}"}

# No service names its image. Compose builds them at once, and with the containerd image store, builds that export to one tag
# can fail with "already exists". The images share all their layers.
x-build: &build
  context: .
  dockerfile: deployments/docker/Dockerfile
  args: {BASE_IMAGE: "${BASE_IMAGE:-python:3.14-slim-bookworm}"}

x-health: &health
  interval: 5s
  timeout: 3s
  retries: 12

# A device may mount, set up networks and inspect non-root containers. It is not `privileged`: its only extra device file is
# TUN, and its containers stay within its limits. Docker's default AppArmor profile forbids mounting, and its
# default seccomp profile blocks system calls that nested containers need.
x-device: &device
  build:
    <<: *build
    target: device
  cap_add: [SYS_ADMIN, NET_ADMIN, SYS_PTRACE]
  security_opt: ["seccomp=unconfined", "apparmor=unconfined"]
  devices: [/dev/net/tun]
  device_cgroup_rules: ["c 10:237 rwm", "b 7:* rwm"]  # loop devices, for volumes
  tmpfs: [/run, /tmp]
  init: true
  restart: unless-stopped
  stop_grace_period: 20s
  logging: *logging
  depends_on:
    admission: {condition: service_completed_successfully}
  healthcheck: {<<: *health, test: [CMD, healthy, "9092", cloudless_session_connected]}

x-settings: &settings
  CLOUDLESS_JOIN_TOKEN_FILE: /var/lib/cloudless/join.token
  CLOUDLESS_METRICS_LISTEN: 0.0.0.0:9092
  CLOUDLESS_TRACING_OTLP_ENDPOINT: ${CLOUDLESS_TRACING_OTLP_ENDPOINT:-}

services:
  coordinator:
    extends: {file: deployments/docker/coordinator.yml, service: coordinator}
    environment:
      CLOUDLESS_LISTEN_ADVERTISE: coordinator:8443
      CLOUDLESS_LISTEN_ADVERTISE_ENROLL: coordinator:8442
      CLOUDLESS_LISTEN_ADVERTISE_MEMBER: coordinator:8444
    volumes: [coordinator:/var/lib/cloudless, admin:/etc/cloudless]
    ports: ["127.0.0.1:8443:8443"]  # for cloudlessctl on the host

  # Writes a join token to each device's volume, then exits.
  admission:
    build:
      <<: *build
      target: coordinator
    entrypoint: [admit]
    command:
      - node vps eu-central dc1 storage.cloudless.io/gateway=true ingress.cloudless.io/enabled=true
      - node laptop home office
      - node gateway home garage
    user: "0:0"  # root owns the volumes
    volumes: [admin:/etc/cloudless:ro, vps:/join/vps, laptop:/join/laptop, gateway:/join/gateway]
    logging: *logging
    depends_on:
      coordinator: {condition: service_healthy}

  # A small server, always on.
  vps:
    <<: *device
    hostname: vps
    environment:
      <<: *settings
      CLOUDLESS_DEVICE_CLASS: vps
      CLOUDLESS_LABELS: disk=ssd
      CLOUDLESS_OWNER_CPU: "1"
      CLOUDLESS_OWNER_DEDICATED: "true"
      CLOUDLESS_OWNER_MEMORY: 1Gi
      CLOUDLESS_STORAGE_S3_ADVERTISE: 127.0.0.1:${S3_PORT:-8447},vps
      CLOUDLESS_INGRESS_ADVERTISE: 127.0.0.1:${HTTP_PORT:-8880}
      CLOUDLESS_INGRESS_HTTPS_ADVERTISE: 127.0.0.1:${HTTPS_PORT:-8843}
    volumes: [vps:/var/lib/cloudless]
    ports:
      - 127.0.0.1:${HELLO_PORT:-8080}:8080  # serves deployments/docker/hello.yaml
      - 127.0.0.1:${S3_PORT:-8447}:8447  # the S3 API, once there is a bucket
      - 127.0.0.1:${HTTP_PORT:-8880}:80  # ingresses
      - 127.0.0.1:${HTTPS_PORT:-8843}:443
    mem_limit: 1536m
    cpus: 1.0

  # A laptop on battery, whose owner reserves the last 30 %. Edit the files under laptop-power to plug it in.
  laptop:
    <<: *device
    hostname: laptop
    environment:
      <<: *settings
      CLOUDLESS_DEVICE_CLASS: laptop
      CLOUDLESS_LABELS: disk=ssd
      CLOUDLESS_POWER_SUPPLY_DIR: /power
      CLOUDLESS_OWNER_BATTERY_FLOOR_PERCENT: "30"
      CLOUDLESS_OWNER_CPU: "1"
      CLOUDLESS_OWNER_DEDICATED: "true"
      CLOUDLESS_OWNER_MEMORY: 512Mi
    volumes: [laptop:/var/lib/cloudless, ./deployments/docker/laptop-power:/power:ro]
    mem_limit: 1g
    cpus: 1.0

  # An IoT gateway with half a CPU and little memory.
  gateway:
    <<: *device
    hostname: gateway
    environment:
      <<: *settings
      CLOUDLESS_DEVICE_CLASS: gateway
      CLOUDLESS_LABELS: disk=sdcard,sensors=yes
      CLOUDLESS_OWNER_CPU: 300m
      CLOUDLESS_OWNER_DEDICATED: "true"
      CLOUDLESS_OWNER_MEMORY: 128Mi
    volumes: [gateway:/var/lib/cloudless]
    mem_limit: 384m
    cpus: 0.5

  # Metrics, logs and traces: `cp deployments/docker/observe.env .env`, then `docker compose up -d`.

  prometheus:
    profiles: [observe]
    image: prom/prometheus:v3.5.0
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --enable-feature=exemplar-storage
    volumes:
      - ./deployments/prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./deployments/prometheus/recording.yml:/etc/prometheus/recording.yml:ro
      - ./deployments/prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
      - ./deployments/docker/targets.yml:/etc/prometheus/targets.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9091:9090"]
    restart: unless-stopped
    logging: *logging
    healthcheck: {<<: *health, test: [CMD, wget, -q, --spider, "http://127.0.0.1:9090/-/ready"]}

  grafana:
    profiles: [observe]
    image: grafana/grafana:12.3.1
    environment:
      PROMETHEUS_URL: http://prometheus:9090
      LOKI_URL: http://loki:3100
      JAEGER_URL: http://jaeger:16686
      CLOUDLESS_DASHBOARDS: /etc/cloudless/dashboards
      # Anonymous access: any user of this machine can view everything without a password.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
    volumes:
      - ./deployments/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deployments/grafana/dashboards:/etc/cloudless/dashboards:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:3001:3000"]
    restart: unless-stopped
    logging: *logging
    healthcheck: {<<: *health, test: [CMD, wget, -q, --spider, "http://127.0.0.1:3000/api/health"]}
    depends_on:
      prometheus: {condition: service_healthy}

  jaeger:
    profiles: [observe]
    # Later releases lack /api/services and /api/traces, which Grafana's data source calls.
    image: jaegertracing/jaeger:2.20.0
    ports: ["127.0.0.1:16686:16686"]
    restart: unless-stopped
    logging: *logging

  loki:
    profiles: [observe]
    image: grafana/loki:3.7.0
    volumes: [loki:/loki]
    ports: ["127.0.0.1:3100:3100"]
    restart: unless-stopped
    logging: *logging

  # Ships these containers' logs from Docker's log files to Loki.
  alloy:
    profiles: [observe]
    image: grafana/alloy:v1.12.1
    command: [run, --storage.path=/var/lib/alloy/data, /etc/alloy/config.alloy]
    volumes:
      - ./deployments/docker/logs.alloy:/etc/alloy/config.alloy:ro
      - ${DOCKER_DATA_ROOT:-/var/lib/docker}/containers:/containers:ro
      - alloy:/var/lib/alloy/data
    restart: unless-stopped
    logging: *logging
    depends_on: [loki]

volumes:
  coordinator:
  admin:
  vps:
  laptop:
  gateway:
  prometheus:
  grafana:
  loki:
  alloy:
