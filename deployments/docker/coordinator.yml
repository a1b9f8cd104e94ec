# Base service for the coordinators. The Compose files set each one's id and address.
services:
  coordinator:
    build:
      context: ../..
      dockerfile: deployments/docker/Dockerfile
      target: coordinator
      args: {BASE_IMAGE: "${BASE_IMAGE:-python:3.14-slim-bookworm}"}
    environment:
      CLOUDLESS_METRICS_LISTEN: 0.0.0.0:9090
      CLOUDLESS_TRACING_OTLP_ENDPOINT: ${CLOUDLESS_TRACING_OTLP_ENDPOINT:-}
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    read_only: true
    tmpfs: [/tmp]
    init: true
    restart: unless-stopped
    stop_grace_period: 20s
    logging: {driver: json-file, options: {max-size: 10m, max-file: "3", tag: "{{.Name}}"}}
    healthcheck: {interval: 5s, timeout: 3s, retries: 12, test: [CMD, healthy, "9090"]}
