# Prometheus on a different machine from the coordinators. It scrapes them over mutual TLS (`metrics.listen_tls`), as a
# viewer in all namespaces:
#
#   cloudlessctl user put prometheus --role viewer --ttl 2160h --pem deployments/prometheus/identity
#   prometheus --config.file=deployments/prometheus/prometheus-remote.yml
#
# The files are reread for each connection, so a new certificate needs no restart.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [recording.yml, alerts.yml]

scrape_configs:
  - job_name: cloudless
    scheme: https
    tls_config:
      ca_file: identity/ca.pem
      cert_file: identity/certificate.pem
      key_file: identity/key.pem
      server_name: coordinator.cloudless.local  # "coordinator." followed by the trust domain (`identity.trust_domain`)
    file_sd_configs:
      - files: [targets.yml]
