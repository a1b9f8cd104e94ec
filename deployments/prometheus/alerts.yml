# Alert rules. Each alert has a runbook in docs/alerts.md.
groups:
  - name: cloudless-coordinators
    rules:
      - alert: CloudlessCoordinatorDown
        expr: up{component="coordinator"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Coordinator {{ $labels.instance }} is down"
          description: "Prometheus has not reached this coordinator for a minute. With three coordinators, the other two keep the quorum."
          runbook_url: docs/alerts.md#cloudlesscoordinatordown
      - alert: CloudlessNoLeader
        expr: sum(cloudless_raft_state{state="leader"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The coordinators have no leader"
          description: "Writes fail and replicas are not rescheduled. Running replicas continue until their leases expire."
          runbook_url: docs/alerts.md#cloudlessnoleader
      - alert: CloudlessCoordinatorNotReady
        expr: cloudless_coordinator_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "The coordinator has not caught up with the log, or knows no leader."
          runbook_url: docs/alerts.md#cloudlesscoordinatornotready
      - alert: CloudlessLeadershipUnsteady
        expr: increase(cloudless_raft_leader_changes_total[30m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "Frequent leader elections"
          description: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes within 30 minutes. Each election pauses writes."
          runbook_url: docs/alerts.md#cloudlessleadershipunsteady
      - alert: CloudlessMemberLagging
        expr: cloudless_raft_peer_lag_entries > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} lags behind the leader"
          description: "It has not acknowledged {{ $value | humanize }} entries, and does not contribute to the quorum until it catches up."
          runbook_url: docs/alerts.md#cloudlessmemberlagging
      - alert: CloudlessSlowDisk
        expr: instance:cloudless_raft_fsync_duration_seconds:p99_rate5m > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "The p99 fsync latency of the log is {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessslowdisk
      - alert: CloudlessSlowWrites
        expr: instance:cloudless_raft_commit_duration_seconds:p99_rate5m > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "High write latency on {{ $labels.instance }}"
          description: "The p99 write latency is {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessslowwrites
      - alert: CloudlessCoordinatorBusy
        expr: instance:cloudless_event_loop_lateness_seconds:p99_rate5m > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded"
          description: "The p99 event loop lag is {{ $value | humanizeDuration }}. Above one second, heartbeats are answered late."
          runbook_url: docs/alerts.md#cloudlesscoordinatorbusy
      - alert: CloudlessLogDiskFilling
        expr: cloudless_raft_disk_free_bytes < 2e9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "{{ $value | humanize1024 }}B are free for the log. Writes fail when the disk is full."
          runbook_url: docs/alerts.md#cloudlesslogdiskfilling
      - alert: CloudlessEtcdFull
        expr: sum(increase(cloudless_etcd_no_space_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "etcd has reached its quota"
          description: "etcd rejects writes, and no other coordinator can become leader. Running replicas continue."
          runbook_url: docs/alerts.md#cloudlessetcdfull
      - alert: CloudlessSnapshotFailing
        expr: increase(cloudless_raft_snapshot_total{result="failed"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write snapshots"
          description: "The log grows until a snapshot succeeds, and restarts take longer."
          runbook_url: docs/alerts.md#cloudlesssnapshotfailing
      - alert: CloudlessBackupFailing
        # The last condition catches a backup that hangs, as on an unreachable network file system.
        expr: >-
          sum by (instance) (increase(cloudless_backup_scheduled_total{result="failed"}[3h])) > 3
          or sum by (instance) (increase(cloudless_backup_uploads_total{result="failed"}[3h])) > 3
          or sum by (instance) (time() - (cloudless_backup_current_timestamp_seconds != 0)) > 3 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups are failing on {{ $labels.instance }}"
          description: "Several backups failed in the last three hours, or the newest has been out of date for three days."
          runbook_url: docs/alerts.md#cloudlessbackupfailing
      - alert: CloudlessRecoveryCopyBehind
        expr: cloudless_recovery_copy_lag_seconds > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The recovery copies of {{ $labels.instance }} are behind"
          description: "No node or bucket has the changes of the last minute. The loss of every coordinator would lose them."
          runbook_url: docs/alerts.md#cloudlessrecoverycopybehind
      - alert: CloudlessMasterKeyUnavailable
        expr: cloudless_master_key_available == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks the master key of secrets"
          description: "Its external key is missing or wrong. Replicas that need a secret may be unable to start."
          runbook_url: docs/alerts.md#cloudlessmasterkeyunavailable
      - alert: CloudlessCallsFailing
        expr: fabric:cloudless_grpc_failed:ratio_rate5m > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "High RPC error rate"
          description: "{{ $value | humanizePercentage }} of RPCs fail with a server error."
          runbook_url: docs/alerts.md#cloudlesscallsfailing
      - alert: CloudlessCertificateExpiring
        expr: cloudless_certificate_expiry_timestamp_seconds - time() < 4 * 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} was not renewed"
          description: "It expires in {{ $value | humanizeDuration }}. Renewal was due at two thirds of its lifetime."
          runbook_url: docs/alerts.md#cloudlesscertificateexpiring
      - alert: CloudlessAuthorityExpiring
        expr: cloudless_issuing_certificate_expiry_timestamp_seconds - time() < 90 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The issuing CA of {{ $labels.instance }} expires soon"
          description: "The issuing certificate expires in {{ $value | humanizeDuration }}. Renewing it requires the root key."
          runbook_url: docs/alerts.md#cloudlessauthorityexpiring
      - alert: CloudlessIngressCertificateExpiring
        # Renewal begins when a third of the lifetime is left.
        expr: >-
          min by (namespace, ingress, host, issuer) (
            cloudless_ingress_certificate_remaining_seconds < cloudless_ingress_certificate_lifetime_seconds / 4 < 21 * 86400)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.host }} was not renewed"
          description: "It has {{ $value | humanizeDuration }} left. Run `cloudlessctl describe ingress {{ $labels.ingress }} -n {{ $labels.namespace }}`."
          runbook_url: docs/alerts.md#cloudlessingresscertificateexpiring
  - name: cloudless-nodes
    rules:
      - alert: CloudlessNodeAway
        # Availability falls while the node is offline, so ALERTS keeps the alert firing until the node returns.
        expr: >-
          max by (node) (cloudless_node_ready) == 0
          and on (node) (cloudless_node_available_ratio > 0.95 or ALERTS{alertname="CloudlessNodeAway"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is offline"
          description: "This node is normally available more than 95 % of the time. Intermittent devices do not trigger this alert."
          runbook_url: docs/alerts.md#cloudlessnodeaway
      - alert: CloudlessNodesFlapping
        expr: sum(increase(cloudless_node_transitions_total{state="Unreachable"}[1h])) > 2 * sum(cloudless_nodes)
        labels: {severity: warning}
        annotations:
          summary: "Nodes are flapping"
          description: "Nodes became unreachable {{ $value | humanize }} times within an hour, which causes repeated rescheduling."
          runbook_url: docs/alerts.md#cloudlessnodesflapping
      - alert: CloudlessFabricFull
        expr: fabric:cloudless_cpu_reserved:ratio > 0.9 or fabric:cloudless_memory_reserved:ratio > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The fabric is nearly full"
          description: "{{ $value | humanizePercentage }} of the offered capacity is reserved. If a node fails, its replicas may not fit elsewhere."
          runbook_url: docs/alerts.md#cloudlessfabricfull
      - alert: CloudlessNodeUnderPressure
        expr: cloudless_node_pressure == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is under {{ $labels.resource }} pressure"
          description: "The node accepts no new replicas and may evict running ones."
          runbook_url: docs/alerts.md#cloudlessnodeunderpressure
      - alert: CloudlessAgentWithoutCoordinator
        expr: cloudless_session_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a coordinator"
          description: "Its replicas keep running until their leases expire."
          runbook_url: docs/alerts.md#cloudlessagentwithoutcoordinator
      - alert: CloudlessNoWayBetweenNodes
        expr: sum by (instance) (increase(cloudless_network_handshakes_total{result="failed"}[10m])) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach other nodes"
          description: "Its replicas keep sending to unreachable nodes: {{ $value | humanize }} handshakes failed within ten minutes."
          runbook_url: docs/alerts.md#cloudlessnowaybetweennodes
  - name: cloudless-workloads
    rules:
      - alert: CloudlessReplicasMissing
        expr: cloudless_workload_replicas_ready < cloudless_workload_replicas_desired
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.workload }} has too few ready replicas"
          description: "Ready replicas: {{ $value }}."
          runbook_url: docs/alerts.md#cloudlessreplicasmissing
      - alert: CloudlessReplicasPending
        expr: sum(cloudless_replicas{phase="Pending"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas are unschedulable"
          description: "No node meets their requirements."
          runbook_url: docs/alerts.md#cloudlessreplicaspending
      - alert: CloudlessContainersRestarting
        # The window is an hour because the restart backoff grows to five minutes. Stops caused by the owner, an expired
        # lease or a reboot are not failures.
        expr: >-
          sum by (instance, reason) (increase(cloudless_replica_restarts_total{
          reason!~"Paused|OutsideHours|BatteryLow|OnBattery|NodeRemoved|Hot|Metered|InUse|Host(Silent|Busy)|(IdleTime|TimeZone|Link|Power)Unknown|OwnerTerms.*|LeaseExpired|DeviceRebooted"}[1h])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Containers on {{ $labels.instance }} restart frequently"
          description: "{{ $value | humanize }} restarts within an hour, with the reason {{ $labels.reason }}."
          runbook_url: docs/alerts.md#cloudlesscontainersrestarting
      - alert: CloudlessLeasesExpired
        expr: cloudless_replicas_lease_expired > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Replica leases expired on {{ $labels.instance }}"
          description: "The node stopped the replicas because it had no coordinator for the duration of their leases."
          runbook_url: docs/alerts.md#cloudlessleasesexpired
  - name: cloudless-storage
    rules:
      - alert: CloudlessObjectsLost
        expr: max(cloudless_storage_chunks{condition="lost"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Objects have lost data"
          description: "No node has {{ $value }} of their chunks."
          runbook_url: docs/alerts.md#cloudlessobjectslost
      - alert: CloudlessObjectsUnavailable
        expr: max(cloudless_storage_chunks{condition="unavailable"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Objects cannot be read"
          description: "{{ $value }} chunks are only on absent nodes."
          runbook_url: docs/alerts.md#cloudlessobjectsunavailable
      - alert: CloudlessObjectsDegraded
        expr: max(cloudless_storage_chunks{condition="degraded"}) > 0
        for: 16h
        labels: {severity: warning}
        annotations:
          summary: "Objects have too few copies"
          description: "{{ $value }} chunks survive fewer node losses than their bucket asks for."
          runbook_url: docs/alerts.md#cloudlessobjectsdegraded
      - alert: CloudlessRepairFailing
        expr: sum by (instance) (increase(cloudless_storage_repair_tasks_total{result="failed"}[1h])) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot make copies"
          description: "Its repair tasks have been failing for over an hour."
          runbook_url: docs/alerts.md#cloudlessrepairfailing
      - alert: CloudlessChunksDamaged
        expr: increase(cloudless_storage_holder_damaged_total[2h]) > 0 or increase(cloudless_storage_holder_disk_errors_total[2h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} damages chunks"
          description: "A copy failed verification, or the disk reported an error."
          runbook_url: docs/alerts.md#cloudlesschunksdamaged
      - alert: CloudlessObjectStoreFilling
        expr: max(cloudless_storage_fabric_bytes{kind="used"}) / max(cloudless_storage_fabric_bytes{kind="lent"}) > 0.85
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The object store is nearly full"
          description: "{{ $value | humanizePercentage }} of the space on online holders is used."
          runbook_url: docs/alerts.md#cloudlessobjectstorefilling
      - alert: CloudlessCollectionSuspended
        expr: max(cloudless_storage_collection_suspended) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Garbage collection is suspended"
          description: "The coordinators were restored from a backup. Deleted objects free no space."
          runbook_url: docs/alerts.md#cloudlesscollectionsuspended
      - alert: CloudlessExpiryLagging
        expr: max(cloudless_storage_expiry_lag_seconds) > 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Objects do not expire on time"
          description: "Expiry is more than a day behind the coordinators' clock."
          runbook_url: docs/alerts.md#cloudlessexpirylagging
      - alert: CloudlessStorageProcessFailing
        expr: increase(cloudless_storage_process_failures_total[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "The storage process of {{ $labels.instance }} keeps exiting"
          description: "The node serves no chunks and no S3 requests while it restarts."
          runbook_url: docs/alerts.md#cloudlessstorageprocessfailing
      - alert: CloudlessS3RequestsFailing
        expr: sum by (instance) (rate(cloudless_s3_requests_total{status=~"5..", status!="501"}[15m])) / sum by (instance) (rate(cloudless_s3_requests_total[15m])) > 0.05
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "S3 requests fail on {{ $labels.instance }}"
          description: "{{ $value | humanizePercentage }} of them ended with a server error."
          runbook_url: docs/alerts.md#cloudlesss3requestsfailing
      - alert: CloudlessVolumeSnapshotsFailing
        expr: sum by (instance, task) (increase(cloudless_volume_tasks_total{result="failed"}[3h])) > 2
        labels: {severity: warning}
        annotations:
          summary: "Volume snapshots fail on {{ $labels.instance }}"
          description: "The task {{ $labels.task }} failed several times in three hours."
          runbook_url: docs/alerts.md#cloudlessvolumesnapshotsfailing
      - alert: CloudlessVolumeSnapshotsOverdue
        expr: max by (namespace, volume) (cloudless_volume_snapshot_overdue_seconds) > 3600
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.namespace }}/{{ $labels.volume }} has no recent snapshot"
          description: "A scheduled snapshot has been due for {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessvolumesnapshotsoverdue
      - alert: CloudlessRestoreCheckFailed
        expr: max(cloudless_volume_checks_failed) > 0
        labels: {severity: warning}
        annotations:
          summary: A sample of a snapshot could not be restored
          description: "The latest restore check of {{ $value }} volumes has failed."
          runbook_url: docs/alerts.md#cloudlessrestorecheckfailed
      - alert: CloudlessBucketSnapshotsOverdue
        expr: max by (namespace, bucket) (cloudless_bucket_snapshot_overdue_seconds) > 6 * 3600
        labels: {severity: warning}
        annotations:
          summary: "Bucket {{ $labels.namespace }}/{{ $labels.bucket }} has no recent off-site snapshot"
          description: "A snapshot has been due for {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessbucketsnapshotsoverdue
      - alert: CloudlessVolumeStandbyBehind
        expr: >-
          max by (namespace, volume) (cloudless_volume_standby_lag_seconds - cloudless_volume_standby_interval_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "The standby of volume {{ $labels.namespace }}/{{ $labels.volume }} is behind"
          description: "Its lag exceeds its interval by {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessvolumestandbybehind
  - name: cloudless-workflows
    rules:
      # A workflow's series appears with its first event, which `increase` misses. `unless` finds the new series.
      - alert: CloudlessWorkflowRunFailed
        expr: >-
          sum by (namespace, workflow) (
          cloudless_workflow_runs_finished_total{phase="Failed"}
          unless last_over_time(cloudless_workflow_runs_finished_total{phase="Failed"}[15m] offset 15m)
          and on (job, instance) up offset 15m == 1
          or increase(cloudless_workflow_runs_finished_total{phase="Failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A run of workflow {{ $labels.namespace }}/{{ $labels.workflow }} failed"
          description: "A step failed after its retries, or a check stopped the run."
          runbook_url: docs/alerts.md#cloudlessworkflowrunfailed
      - alert: CloudlessWorkflowCheckWarned
        expr: >-
          sum by (namespace, workflow) (
          cloudless_workflow_checks_total{result="warned"}
          unless last_over_time(cloudless_workflow_checks_total{result="warned"}[15m] offset 15m)
          and on (job, instance) up offset 15m == 1
          or increase(cloudless_workflow_checks_total{result="warned"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A check of workflow {{ $labels.namespace }}/{{ $labels.workflow }} warned"
          description: "The run went on with output that did not pass the check."
          runbook_url: docs/alerts.md#cloudlessworkflowcheckwarned
      - alert: CloudlessWorkflowNotDelivered
        expr: >-
          sum by (namespace, workflow) (
          cloudless_workflow_undelivered_total
          unless last_over_time(cloudless_workflow_undelivered_total[15m] offset 15m)
          and on (job, instance) up offset 15m == 1
          or increase(cloudless_workflow_undelivered_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Workflow {{ $labels.namespace }}/{{ $labels.workflow }} could not deliver a notification"
          description: "A task may wait for people who do not know of it, or a lineage event is missing."
          runbook_url: docs/alerts.md#cloudlessworkflownotdelivered
      - alert: CloudlessWorkflowIncident
        expr: max by (namespace) (cloudless_workflow_incidents) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Runs in namespace {{ $labels.namespace }} have incidents"
          description: "{{ $value }} steps wait for an operator."
          runbook_url: docs/alerts.md#cloudlessworkflowincident
      - alert: CloudlessWorkflowTasksUnattended
        expr: max by (namespace) (cloudless_workflow_task_queue_age_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "Tasks in namespace {{ $labels.namespace }} wait for a worker"
          description: "The oldest has waited for {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessworkflowtasksunattended
      - alert: CloudlessWorkflowRunOverdue
        expr: max by (namespace, workflow) (cloudless_workflow_runs_overdue) > 0
        labels: {severity: warning}
        annotations:
          summary: "A run of workflow {{ $labels.namespace }}/{{ $labels.workflow }} is overdue"
          description: "It has not finished within the workflow's `due`."
          runbook_url: docs/alerts.md#cloudlessworkflowrunoverdue
      - alert: CloudlessWorkflowDatasetStale
        expr: max by (namespace, workflow) (cloudless_workflow_datasets_stale) > 0
        labels: {severity: warning}
        annotations:
          summary: "A dataset of workflow {{ $labels.namespace }}/{{ $labels.workflow }} is stale"
          description: "No step has written it within its `freshness`."
          runbook_url: docs/alerts.md#cloudlessworkflowdatasetstale
      - alert: CloudlessWorkflowTimersLate
        expr: min(cloudless_workflow_timer_lag_seconds) > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Timers of workflows fire late"
          description: "The earliest timer has been due for {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#cloudlessworkflowtimerslate
      - alert: CloudlessWorkflowRunsNearLimit
        expr: max(cloudless_workflow_live_runs) > 80000 or max(cloudless_workflow_live_bytes) > 192 * 2^20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The live runs are near their limit"
          description: "At the limit, new runs are refused."
          runbook_url: docs/alerts.md#cloudlessworkflowrunsnearlimit

  - name: cloudless-security
    rules:
      - alert: CloudlessIdentityConflict
        expr: increase(cloudless_identity_conflicts_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Two agents use the same identity"
          description: "The second agent was rejected."
          runbook_url: docs/alerts.md#cloudlessidentityconflict
      - alert: CloudlessAssignmentsRefused
        expr: sum by (instance) (increase(cloudless_assignments_refused_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} received assignments without a valid signature"
          description: "The node rejected them and started nothing from them."
          runbook_url: docs/alerts.md#cloudlessassignmentsrefused
      - alert: CloudlessImageAltered
        expr: increase(cloudless_image_altered_blobs_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} received an altered image"
          description: "A blob from another node did not match its digest. It was not used."
          runbook_url: docs/alerts.md#cloudlessimagealtered
      - alert: CloudlessAuditRecordsDropped
        expr: increase(cloudless_audit_dropped_calls_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} dropped audit records"
          description: "It could not write them, and its queue is full."
          runbook_url: docs/alerts.md#cloudlessauditrecordsdropped
      - alert: CloudlessAuditLogAltered
        expr: cloudless_audit_chain_broken > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found its audit log altered"
          description: "It does not sign or prune the affected records."
          runbook_url: docs/alerts.md#cloudlessauditlogaltered
      - alert: CloudlessCallersRefused
        expr: sum by (reason) (increase(cloudless_auth_failed_total[15m])) > 100
        labels: {severity: warning}
        annotations:
          summary: "Many calls are rejected"
          description: "{{ $value | humanize }} calls were rejected within 15 minutes, with the reason {{ $labels.reason }}."
          runbook_url: docs/alerts.md#cloudlesscallersrefused
