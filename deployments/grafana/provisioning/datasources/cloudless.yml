# Grafana data sources. Each address comes from an environment variable.
apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    url: $PROMETHEUS_URL
    isDefault: true
    jsonData:
      timeInterval: 15s  # the Prometheus scrape interval
      exemplarTraceIdDestinations: [{name: trace_id, datasourceUid: jaeger}]  # links a slow call to its trace
  - name: Loki
    uid: loki
    type: loki
    url: $LOKI_URL
    jsonData:
      derivedFields:  # links a log line to its trace
        - {name: trace, matcherRegex: '"trace_id": ?"(\w+)"', url: '$${__value.raw}', datasourceUid: jaeger}
  - name: Jaeger
    uid: jaeger
    type: jaeger
    url: $JAEGER_URL
