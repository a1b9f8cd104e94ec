# The metrics endpoints (`metrics.listen`) of a fabric's processes. Dashboards and alerts select them by
# `component` and name them by `instance`.
- targets: ["127.0.0.1:9090"]
  labels: {component: coordinator, instance: c1}
- targets: ["127.0.0.1:9092"]
  labels: {component: agent, instance: pi-1}
