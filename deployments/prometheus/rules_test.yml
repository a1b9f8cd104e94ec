# promtool test rules deployments/prometheus/rules_test.yml
rule_files: [recording.yml, alerts.yml]
evaluation_interval: 30s

tests:
  - name: a healthy fabric with intermittent devices raises no alert
    interval: 30s
    input_series:
      - {series: 'up{component="coordinator", instance="c1"}', values: 1x60}
      - {series: 'cloudless_raft_state{state="leader", instance="c1"}', values: 1x60}
      - {series: 'cloudless_raft_state{state="leader", instance="c2"}', values: 0x60}
      - {series: 'cloudless_coordinator_ready{instance="c1"}', values: 1x60}
      - {series: 'cloudless_raft_leader_changes_total{instance="c1"}', values: 1x60}
      - {series: 'cloudless_raft_peer_lag_entries{instance="c1", member="c2"}', values: 3x60}
      - {series: 'cloudless_raft_fsync_duration_seconds_bucket{instance="c1", le="0.005"}', values: 0+100x60}
      - {series: 'cloudless_raft_fsync_duration_seconds_bucket{instance="c1", le="+Inf"}', values: 0+100x60}
      - {series: 'cloudless_raft_disk_free_bytes{instance="c1"}', values: 8e10x60}
      - {series: 'cloudless_etcd_no_space_total{instance="c1"}', values: 7x60}
      - {series: 'cloudless_master_key_available{instance="c1"}', values: 1x60}
      - {series: 'cloudless_backup_scheduled_total{instance="c1", result="failed"}', values: 0x20 2x40}
      - {series: 'cloudless_grpc_requests_total{instance="c1", code="OK", method="m"}', values: 0+100x60}
      - {series: 'cloudless_grpc_requests_total{instance="c1", code="NOT_FOUND", method="m"}', values: 0+100x60}
      - {series: 'cloudless_certificate_expiry_timestamp_seconds{instance="c1"}', values: 86400x60}
      - {series: 'cloudless_issuing_certificate_expiry_timestamp_seconds{instance="c1"}', values: 7862400x60}
      - {series: 'cloudless_nodes{instance="c1", state="Ready"}', values: 2x60}
      - {series: 'cloudless_nodes{instance="c1", state="Unreachable"}', values: 1x60}
      - {series: 'cloudless_node_transitions_total{instance="c1", state="Unreachable"}', values: 0x20 1x20 2x20}
      - {series: 'cloudless_node_ready{node="phone"}', values: 0x60}
      - {series: 'cloudless_node_available_ratio{node="phone"}', values: 0.6x60}
      - {series: 'cloudless_cpu_cores{instance="c1", amount="offered"}', values: 10x60}
      - {series: 'cloudless_cpu_cores{instance="c1", amount="reserved"}', values: 6x60}
      - {series: 'cloudless_workload_replicas_desired{namespace="default", workload="web"}', values: 3x60}
      - {series: 'cloudless_workload_replicas_ready{namespace="default", workload="web"}', values: 3x20 2x10 3x30}
      - {series: 'cloudless_replicas{instance="c1", phase="Pending"}', values: 0x60}
      - {series: 'cloudless_network_handshakes_total{instance="pi-1", result="failed"}', values: 0x20 3x40}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 15m}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 30m}
      - expr: fabric:cloudless_cpu_reserved:ratio
        eval_time: 30m
        exp_samples: [{labels: 'fabric:cloudless_cpu_reserved:ratio', value: 0.6}]
      - expr: fabric:cloudless_grpc_failed:ratio_rate5m
        eval_time: 30m
        exp_samples: [{labels: 'fabric:cloudless_grpc_failed:ratio_rate5m', value: 0}]

  - name: each fault raises its alert
    interval: 30s
    input_series:
      - {series: 'up{component="coordinator", instance="c3"}', values: 0x60}
      - {series: 'cloudless_raft_state{state="leader", instance="c1"}', values: 0x60}
      - {series: 'cloudless_coordinator_ready{instance="c1"}', values: 0x60}
      - {series: 'cloudless_raft_leader_changes_total{instance="c1"}', values: 0+1x60}
      - {series: 'cloudless_raft_peer_lag_entries{instance="c1", member="c2"}', values: 9000x60}
      - {series: 'cloudless_raft_fsync_duration_seconds_bucket{instance="c1", le="0.25"}', values: 0x60}
      - {series: 'cloudless_raft_fsync_duration_seconds_bucket{instance="c1", le="0.5"}', values: 0+100x60}
      - {series: 'cloudless_raft_fsync_duration_seconds_bucket{instance="c1", le="+Inf"}', values: 0+100x60}
      - {series: 'cloudless_raft_commit_duration_seconds_bucket{instance="c1", le="1"}', values: 0x60}
      - {series: 'cloudless_raft_commit_duration_seconds_bucket{instance="c1", le="2.5"}', values: 0+100x60}
      - {series: 'cloudless_raft_commit_duration_seconds_bucket{instance="c1", le="+Inf"}', values: 0+100x60}
      - {series: 'cloudless_event_loop_lateness_seconds_bucket{instance="c1", le="0.5"}', values: 0x60}
      - {series: 'cloudless_event_loop_lateness_seconds_bucket{instance="c1", le="1"}', values: 0+100x60}
      - {series: 'cloudless_event_loop_lateness_seconds_bucket{instance="c1", le="+Inf"}', values: 0+100x60}
      - {series: 'cloudless_raft_disk_free_bytes{instance="c1"}', values: 1e9x60}
      - {series: 'cloudless_etcd_no_space_total{instance="c1"}', values: 0+1x60}
      - {series: 'cloudless_master_key_available{instance="c1"}', values: 0x60}
      - {series: 'cloudless_raft_snapshot_total{instance="c1", result="failed"}', values: 0x50 1x10}
      - {series: 'cloudless_backup_scheduled_total{instance="c1", result="failed"}', values: 0x20 5x40}
      - {series: 'cloudless_recovery_copy_lag_seconds{instance="c1"}', values: 0+60x60}
      - {series: 'cloudless_grpc_requests_total{instance="c1", code="OK", method="m"}', values: 0+90x60}
      - {series: 'cloudless_grpc_requests_total{instance="c1", code="UNAVAILABLE", method="m"}', values: 0+10x60}
      - {series: 'cloudless_certificate_expiry_timestamp_seconds{instance="c1"}', values: 10000x60}
      - {series: 'cloudless_issuing_certificate_expiry_timestamp_seconds{instance="c1"}', values: 7689600x60}
      - {series: 'cloudless_nodes{instance="c1", state="Ready"}', values: 2x60}
      - {series: 'cloudless_node_transitions_total{instance="c1", state="Unreachable"}', values: 0+1x60}
      - {series: 'cloudless_node_ready{node="vps"}', values: 0x60}
      - {series: 'cloudless_node_available_ratio{node="vps"}', values: 0.99x60}
      - {series: 'cloudless_memory_bytes{instance="c1", amount="offered"}', values: 1000x60}
      - {series: 'cloudless_memory_bytes{instance="c1", amount="reserved"}', values: 950x60}
      - {series: 'cloudless_node_pressure{instance="pi-1", resource="disk"}', values: 1x60}
      - {series: 'cloudless_session_connected{instance="pi-1"}', values: 0x60}
      - {series: 'cloudless_network_handshakes_total{instance="pi-1", result="failed"}', values: 0+1x60}
      - {series: 'cloudless_workload_replicas_desired{namespace="default", workload="web"}', values: 3x60}
      - {series: 'cloudless_workload_replicas_ready{namespace="default", workload="web"}', values: 2x60}
      - {series: 'cloudless_replicas{instance="c1", phase="Pending"}', values: 1x60}
      - {series: 'cloudless_replica_restarts_total{instance="pi-1", reason="OOMKilled"}', values: 0+1x60}
      - {series: 'cloudless_replicas_lease_expired{instance="pi-1"}', values: 2x60}
      - {series: 'cloudless_identity_conflicts_total{instance="c1"}', values: 0x50 1x10}
      - {series: 'cloudless_assignments_refused_total{instance="pi-1", reason="r"}', values: 0x50 1x10}
      - {series: 'cloudless_audit_dropped_calls_total{instance="c1"}', values: 0x50 1x10}
      - {series: 'cloudless_audit_chain_broken{instance="c1"}', values: 0x50 1x10}
      - {series: 'cloudless_image_altered_blobs_total{instance="pi-1"}', values: 0x50 1x10}
      - {series: 'cloudless_auth_failed_total{instance="c1", reason="CertificateExpired"}', values: 0+10x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="CloudlessCoordinatorDown"}', value: 1}
          - {labels: '{alertname="CloudlessNoLeader"}', value: 1}
          - {labels: '{alertname="CloudlessCoordinatorNotReady"}', value: 1}
          - {labels: '{alertname="CloudlessLeadershipUnsteady"}', value: 1}
          - {labels: '{alertname="CloudlessMemberLagging"}', value: 1}
          - {labels: '{alertname="CloudlessSlowDisk"}', value: 1}
          - {labels: '{alertname="CloudlessSlowWrites"}', value: 1}
          - {labels: '{alertname="CloudlessCoordinatorBusy"}', value: 1}
          - {labels: '{alertname="CloudlessLogDiskFilling"}', value: 1}
          - {labels: '{alertname="CloudlessSnapshotFailing"}', value: 1}
          - {labels: '{alertname="CloudlessEtcdFull"}', value: 1}
          - {labels: '{alertname="CloudlessBackupFailing"}', value: 1}
          - {labels: '{alertname="CloudlessRecoveryCopyBehind"}', value: 1}
          - {labels: '{alertname="CloudlessMasterKeyUnavailable"}', value: 1}
          - {labels: '{alertname="CloudlessCallsFailing"}', value: 1}
          - {labels: '{alertname="CloudlessCertificateExpiring"}', value: 1}
          - {labels: '{alertname="CloudlessAuthorityExpiring"}', value: 1}
          - {labels: '{alertname="CloudlessNodeAway"}', value: 1}
          - {labels: '{alertname="CloudlessNodesFlapping"}', value: 1}
          - {labels: '{alertname="CloudlessFabricFull"}', value: 1}
          - {labels: '{alertname="CloudlessNodeUnderPressure"}', value: 1}
          - {labels: '{alertname="CloudlessAgentWithoutCoordinator"}', value: 1}
          - {labels: '{alertname="CloudlessNoWayBetweenNodes"}', value: 1}
          - {labels: '{alertname="CloudlessReplicasMissing"}', value: 1}
          - {labels: '{alertname="CloudlessReplicasPending"}', value: 1}
          - {labels: '{alertname="CloudlessContainersRestarting"}', value: 1}
          - {labels: '{alertname="CloudlessLeasesExpired"}', value: 1}
          - {labels: '{alertname="CloudlessIdentityConflict"}', value: 1}
          - {labels: '{alertname="CloudlessAssignmentsRefused"}', value: 1}
          - {labels: '{alertname="CloudlessImageAltered"}', value: 1}
          - {labels: '{alertname="CloudlessAuditRecordsDropped"}', value: 1}
          - {labels: '{alertname="CloudlessAuditLogAltered"}', value: 1}
          - {labels: '{alertname="CloudlessCallersRefused"}', value: 1}

  - name: backups that neither succeed nor fail raise an alert after three days
    interval: 2m
    input_series:  # time begins at 0
      - {series: 'cloudless_backup_current_timestamp_seconds{instance="c1"}', values: -260000x20}
      - {series: 'cloudless_backup_current_timestamp_seconds{instance="c2"}', values: -250000x20}
      - {series: 'cloudless_backup_current_timestamp_seconds{instance="off"}', values: 0x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CloudlessBackupFailing", instance="c1"}', value: 1}]

  - name: the alert for an offline node fires until it returns, across leader changes
    interval: 2m
    input_series:
      - {series: 'cloudless_node_ready{instance="c1", node="vps"}', values: 1x10 0x49}
      - {series: 'cloudless_node_ready{instance="c2", node="vps"}', values: _x60 0x20 1x20}
      - {series: 'cloudless_node_available_ratio{instance="c1", node="vps"}', values: 0.96-0.0005x59}
      - {series: 'cloudless_node_available_ratio{instance="c2", node="vps"}', values: _x60 0.93x40}
    promql_expr_test:
      - expr: count by (node) (ALERTS{alertstate="firing"})
        eval_time: 36m
        exp_samples: [{labels: '{node="vps"}', value: 1}]
      - expr: count by (node) (ALERTS{alertstate="firing"})
        eval_time: 130m
        exp_samples: [{labels: '{node="vps"}', value: 1}]
      - {expr: 'count by (node) (ALERTS)', eval_time: 180m}

  - name: a container that crashes for hours keeps its alert firing
    interval: 1m
    input_series:
      - {series: 'cloudless_replica_restarts_total{instance="pi-1", reason="Error"}', values: 1 5 7 8 9 9 10 10 10 10 11x4 12x4 13x4 14x4 15x4 16x4 17x4 18x4 19x4 20x4 21x4 22x4 23x4 24x4 25x4 26x4 27x4 28x4}
    promql_expr_test:
      - expr: count by (reason) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{reason="Error"}', value: 1}]
      - expr: count by (reason) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{reason="Error"}', value: 1}]

  - name: a device that its owner pauses, or that is restarted, raises no alert for its containers
    interval: 1m
    input_series:
      - {series: 'cloudless_replica_restarts_total{instance="phone", reason="Paused"}', values: 0x5 8x5 16x5}
      - {series: 'cloudless_replica_restarts_total{instance="phone", reason="OutsideHours"}', values: 0x5 8x10}
      - {series: 'cloudless_replica_restarts_total{instance="phone", reason="DeviceRebooted"}', values: 0x5 8x10}
      - {series: 'cloudless_replica_restarts_total{instance="phone", reason="LeaseExpired"}', values: 0x5 8x10}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 10m}

  - name: an election raises no alert, but 30 s without a leader does
    interval: 30s
    input_series:
      - {series: 'cloudless_raft_state{state="leader", instance="c1"}', values: 1 1 0 0 0 0 0 0}
      - {series: 'cloudless_raft_state{state="leader", instance="c2"}', values: 0 0 0 1 1 0 0 0}
    alert_rule_test:
      - {alertname: CloudlessNoLeader, eval_time: 1m30s}
      - alertname: CloudlessNoLeader
        eval_time: 3m30s
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The coordinators have no leader
              description: Writes fail and replicas are not rescheduled. Running replicas continue until their leases expire.
              runbook_url: docs/alerts.md#cloudlessnoleader

  - name: a scheduled snapshot that is an hour overdue raises an alert, and a slow one does not
    interval: 10m
    input_series:
      - {series: 'cloudless_volume_snapshot_overdue_seconds{namespace="shop", volume="db"}', values: 0+600x8}
      - {series: 'cloudless_volume_snapshot_overdue_seconds{namespace="shop", volume="logs"}', values: 0+600x3 0x4}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 60m}
      - expr: count by (volume) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{volume="db"}', value: 1}]

  - name: a failed check, a late bucket and a standby that falls behind raise alerts, and a long interval does not
    interval: 5m
    input_series:
      - {series: 'cloudless_volume_checks_failed', values: 0x3 1x2}
      - {series: 'cloudless_bucket_snapshot_overdue_seconds{namespace="shop", bucket="photos"}', values: 20700+300x6}
      - {series: 'cloudless_volume_standby_lag_seconds{namespace="shop", volume="db"}', values: 0+300x6}
      - {series: 'cloudless_volume_standby_interval_seconds{namespace="shop", volume="db"}', values: 60x6}
      - {series: 'cloudless_volume_standby_lag_seconds{namespace="shop", volume="logs"}', values: 0+300x6}
      - {series: 'cloudless_volume_standby_interval_seconds{namespace="shop", volume="logs"}', values: 3600x6}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 15m}
      - expr: count by (alertname, volume) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="CloudlessBucketSnapshotsOverdue"}', value: 1}
          - {labels: '{alertname="CloudlessRestoreCheckFailed"}', value: 1}
          - {labels: '{alertname="CloudlessVolumeStandbyBehind", volume="db"}', value: 1}

  - name: workflows that work raise no alert, and each kind of trouble raises its own
    interval: 1m
    input_series:
      - {series: 'cloudless_workflow_runs_finished_total{namespace="a", workflow="w", phase="Succeeded"}', values: 0+5x30}
      - {series: 'cloudless_workflow_runs_finished_total{namespace="a", workflow="w", phase="Failed"}', values: 0x19 1x10}
      - {series: 'cloudless_workflow_checks_total{namespace="a", workflow="w", result="passed"}', values: 0+5x30}
      - {series: 'cloudless_workflow_checks_total{namespace="a", workflow="w", result="warned"}', values: 0x19 1x10}
      - {series: 'cloudless_workflow_undelivered_total{namespace="a", workflow="w", type="notify"}', values: 0x19 1x10}
      - {series: 'cloudless_workflow_incidents{namespace="a"}', values: 0x11 1x3 0x3 1x10}
      - {series: 'cloudless_workflow_task_queue_age_seconds{namespace="a"}', values: 0+60x30}
      - {series: 'cloudless_workflow_runs_overdue{namespace="a", workflow="w"}', values: _x20 1x10}
      - {series: 'cloudless_workflow_datasets_stale{namespace="a", workflow="w"}', values: _x20 1x10}
      - {series: 'cloudless_workflow_timer_lag_seconds{instance="leader"}', values: 0x19 90x10}
      - {series: 'cloudless_workflow_timer_lag_seconds{instance="cut-off"}', values: 0+60x30}
      - {series: 'cloudless_workflow_live_runs', values: 100x30}
      - {series: 'cloudless_workflow_live_bytes', values: 1000x19 210000000x10}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 15m}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="CloudlessWorkflowRunFailed"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowCheckWarned"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowNotDelivered"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowIncident"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowTasksUnattended"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowRunOverdue"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowDatasetStale"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowTimersLate"}', value: 1}
          - {labels: '{alertname="CloudlessWorkflowRunsNearLimit"}', value: 1}
