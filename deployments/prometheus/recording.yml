# Recording rules shared by several dashboards and alerts.
groups:
  - name: cloudless-recorded
    rules:
      - record: instance:cloudless_raft_commit_duration_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(cloudless_raft_commit_duration_seconds_bucket[5m])))
      - record: instance:cloudless_raft_fsync_duration_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(cloudless_raft_fsync_duration_seconds_bucket[5m])))
      - record: instance:cloudless_event_loop_lateness_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(cloudless_event_loop_lateness_seconds_bucket[5m])))
      - record: method:cloudless_grpc_request_duration_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (method, le) (rate(cloudless_grpc_request_duration_seconds_bucket[5m])))
      # Calls that failed with a server-side error.
      - record: fabric:cloudless_grpc_failed:ratio_rate5m
        expr: >-
          (sum(rate(cloudless_grpc_requests_total{code=~"INTERNAL|UNAVAILABLE|DEADLINE_EXCEEDED|DATA_LOSS|UNKNOWN"}[5m])) or vector(0))
          / sum(rate(cloudless_grpc_requests_total[5m]))
      - record: fabric:cloudless_cpu_reserved:ratio
        expr: sum(cloudless_cpu_cores{amount="reserved"}) / sum(cloudless_cpu_cores{amount="offered"})
      - record: fabric:cloudless_memory_reserved:ratio
        expr: sum(cloudless_memory_bytes{amount="reserved"}) / sum(cloudless_memory_bytes{amount="offered"})
