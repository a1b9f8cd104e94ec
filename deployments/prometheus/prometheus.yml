# Prometheus for a fabric on this machine. It works from any directory:
#
#   prometheus --config.file=deployments/prometheus/prometheus.yml --web.listen-address=127.0.0.1:9091
#
# `make demo` writes its own targets. For your own fabric, copy targets.example.yml to targets.yml and list the coordinators
# and agents. The coordinators export the key metrics of devices that Prometheus cannot reach.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [recording.yml, alerts.yml]

scrape_configs:
  - job_name: cloudless
    file_sd_configs:
      - files: [targets.yml, ../../.demo/targets.json]
        refresh_interval: 15s

# To send alerts to an Alertmanager:
#
# alerting:
#   alertmanagers:
#     - static_configs: [{targets: ["127.0.0.1:9093"]}]
