# Scrape targets of the Compose cluster, in the format of deployments/prometheus/targets.example.yml.
- targets: ["coordinator:9090"]
  labels: {component: coordinator, instance: c1}
- targets: ["vps:9092"]
  labels: {component: agent, instance: vps}
- targets: ["laptop:9092"]
  labels: {component: agent, instance: laptop}
- targets: ["gateway:9092"]
  labels: {component: agent, instance: gateway}
