# promtool test rules deployments/prometheus/rules_storage_test.yml
rule_files: [alerts.yml]
evaluation_interval: 12m  # these alerts wait for hours

tests:
  - name: each fault of the object store raises its alert
    interval: 4m
    input_series:
      - {series: 'cloudless_storage_chunks{instance="c1", condition="lost"}', values: 2x260}
      - {series: 'cloudless_storage_chunks{instance="c1", condition="unavailable"}', values: 2x260}
      - {series: 'cloudless_storage_chunks{instance="c1", condition="degraded"}', values: 9x260}
      - {series: 'cloudless_storage_repair_tasks_total{instance="pi-1", result="failed"}', values: 0+5x260}
      - {series: 'cloudless_storage_holder_damaged_total{instance="pi-1"}', values: 0+1x260}
      - {series: 'cloudless_storage_fabric_bytes{instance="c1", kind="used"}', values: 90x260}
      - {series: 'cloudless_storage_fabric_bytes{instance="c1", kind="lent"}', values: 100x260}
      - {series: 'cloudless_storage_collection_suspended{instance="c1"}', values: 1x260}
      - {series: 'cloudless_storage_expiry_lag_seconds{instance="c1"}', values: 90000x260}
      - {series: 'cloudless_storage_process_failures_total{instance="pi-1"}', values: 0+5x260}
      - {series: 'cloudless_s3_requests_total{instance="pi-1", status="503"}', values: 0+10x260}
      - {series: 'cloudless_s3_requests_total{instance="pi-1", status="200"}', values: 0+50x260}
      - {series: 'cloudless_volume_tasks_total{instance="pi-1", task="capture", result="failed"}', values: 0+1x260}
      - {series: 'cloudless_backup_uploads_total{instance="c1", result="failed"}', values: 0+1x260}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17h
        exp_samples:
          - {labels: '{alertname="CloudlessObjectsLost"}', value: 1}
          - {labels: '{alertname="CloudlessObjectsUnavailable"}', value: 1}
          - {labels: '{alertname="CloudlessObjectsDegraded"}', value: 1}
          - {labels: '{alertname="CloudlessRepairFailing"}', value: 1}
          - {labels: '{alertname="CloudlessChunksDamaged"}', value: 1}
          - {labels: '{alertname="CloudlessObjectStoreFilling"}', value: 1}
          - {labels: '{alertname="CloudlessCollectionSuspended"}', value: 1}
          - {labels: '{alertname="CloudlessExpiryLagging"}', value: 1}
          - {labels: '{alertname="CloudlessStorageProcessFailing"}', value: 1}
          - {labels: '{alertname="CloudlessS3RequestsFailing"}', value: 1}
          - {labels: '{alertname="CloudlessVolumeSnapshotsFailing"}', value: 1}
          - {labels: '{alertname="CloudlessBackupFailing"}', value: 1}

  - name: a holder that sleeps for a night, and unimplemented S3 requests, raise no alert
    interval: 4m
    input_series:
      - {series: 'cloudless_storage_chunks{instance="c1", condition="degraded"}', values: 500x120}
      - {series: 'cloudless_storage_chunks{instance="c1", condition="lost"}', values: 0x120}
      - {series: 'cloudless_storage_fabric_bytes{instance="c1", kind="used"}', values: 0x120}
      - {series: 'cloudless_storage_fabric_bytes{instance="c1", kind="lent"}', values: 0x120}
      - {series: 'cloudless_s3_requests_total{instance="pi-1", status="501"}', values: 0+10x120}
      - {series: 'cloudless_s3_requests_total{instance="pi-1", status="404"}', values: 0+10x120}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 8h}
