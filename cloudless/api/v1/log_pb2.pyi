# mypy: ignore-errors
from cloudless.api.v1 import access_pb2 as _access_pb2
from cloudless.api.v1 import alert_pb2 as _alert_pb2
from cloudless.api.v1 import app_pb2 as _app_pb2
from cloudless.api.v1 import app_git_pb2 as _app_git_pb2
from cloudless.api.v1 import app_update_pb2 as _app_update_pb2
from cloudless.api.v1 import configmap_pb2 as _configmap_pb2
from cloudless.api.v1 import exposure_pb2 as _exposure_pb2
from cloudless.api.v1 import generation_pb2 as _generation_pb2
from cloudless.api.v1 import master_key_pb2 as _master_key_pb2
from cloudless.api.v1 import offsite_pb2 as _offsite_pb2
from cloudless.api.v1 import protection_pb2 as _protection_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from cloudless.api.v1 import networkpolicy_pb2 as _networkpolicy_pb2
from cloudless.api.v1 import notification_pb2 as _notification_pb2
from cloudless.api.v1 import disruptionbudget_pb2 as _disruptionbudget_pb2
from cloudless.api.v1 import audit_pb2 as _audit_pb2
from cloudless.api.v1 import auth_pb2 as _auth_pb2
from cloudless.api.v1 import authority_pb2 as _authority_pb2
from cloudless.api.v1 import autoscaler_pb2 as _autoscaler_pb2
from cloudless.api.v1 import bucket_pb2 as _bucket_pb2
from cloudless.api.v1 import bucket_snapshot_pb2 as _bucket_snapshot_pb2
from cloudless.api.v1 import certificate_pb2 as _certificate_pb2
from cloudless.api.v1 import object_log_pb2 as _object_log_pb2
from cloudless.api.v1 import hostgrant_pb2 as _hostgrant_pb2
from cloudless.api.v1 import ingress_pb2 as _ingress_pb2
from cloudless.api.v1 import people_pb2 as _people_pb2
from cloudless.api.v1 import policy_pb2 as _policy_pb2
from cloudless.api.v1 import proxyconfig_pb2 as _proxyconfig_pb2
from cloudless.api.v1 import quota_pb2 as _quota_pb2
from cloudless.api.v1 import recovery_copy_pb2 as _recovery_copy_pb2
from cloudless.api.v1 import release_pb2 as _release_pb2
from cloudless.api.v1 import upgrade_pb2 as _upgrade_pb2
from cloudless.api.v1 import repair_pb2 as _repair_pb2
from cloudless.api.v1 import restore_point_pb2 as _restore_point_pb2
from cloudless.api.v1 import run_pb2 as _run_pb2
from cloudless.api.v1 import run_log_pb2 as _run_log_pb2
from cloudless.api.v1 import secret_pb2 as _secret_pb2
from cloudless.api.v1 import service_pb2 as _service_pb2
from cloudless.api.v1 import serviceaccount_pb2 as _serviceaccount_pb2
from cloudless.api.v1 import snapshot_files_pb2 as _snapshot_files_pb2
from cloudless.api.v1 import snapshot_import_pb2 as _snapshot_import_pb2
from cloudless.api.v1 import snapshotschedule_pb2 as _snapshotschedule_pb2
from cloudless.api.v1 import sleep_pb2 as _sleep_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import step_job_pb2 as _step_job_pb2
from cloudless.api.v1 import last_lines_pb2 as _last_lines_pb2
from cloudless.api.v1 import storage_pb2 as _storage_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as _volumesnapshot_pb2
from cloudless.api.v1 import workflow_pb2 as _workflow_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RaftEntry(_message.Message):
    __slots__ = ("schema", "request_id", "issued_at_ms", "actor", "traceparent", "since_index", "audit", "no_op", "create_token", "revoke_token", "enroll_node", "renew_certificate", "update_node", "remove_node", "report_node", "put_workload", "scale_workload", "delete_workload", "apply_plan", "report_replicas", "put_user", "revoke_user", "amend_generation", "record_platforms", "record_pulled_images", "restart_workload", "stop_workloads", "start_workloads", "pause_workloads", "change_sleep", "advance_app_update", "advance_preparation", "judge_app_revision", "record_import", "enroll_coordinator", "announce_coordinator", "remove_coordinator", "record_event", "control_rollout", "start_run", "put_policy", "delete_policy", "put_secret", "delete_secret", "rotate_master_key", "put_service", "delete_service", "report_network", "put_config_map", "delete_config_map", "put_volume", "delete_volume", "put_network_policy", "delete_network_policy", "put_host_grant", "delete_host_grant", "put_proxy_config", "delete_proxy_config", "put_snapshot_schedule", "delete_snapshot_schedule", "begin_snapshot_check", "put_disruption_budget", "delete_disruption_budget", "put_autoscaler", "delete_autoscaler", "report_volumes", "report_autoscaler", "record_audit", "checkpoint_audit", "reset_audit", "create_access_token", "use_access_token", "revoke_access_tokens", "offer_external_key", "report_master_key", "begin_rotation", "reseal_secrets", "finish_rotation", "create_api_token", "revoke_api_token", "end_console_sessions", "invite_user", "put_password", "close_account", "reopen_account", "revoke_credentials", "record_generation", "accept_older_state", "put_service_account", "delete_service_account", "put_quota", "delete_quota", "start_authority_rotation", "acknowledge_authority", "finish_authority_rotation", "abort_authority_rotation", "record_certificates", "change_objects", "empty_object_trash", "purge_bucket_rows", "set_expiry_time", "put_bucket", "delete_bucket", "record_bucket_snapshots", "configure_bucket", "add_bucket_key", "remove_bucket_key", "assign_repair", "finish_repair", "drop_copies", "correct_copies", "begin_sweep", "request_maintenance", "record_scrub", "record_storage_health", "report_storage_node", "mark_storage_node", "remove_storage_node", "put_volume_snapshot", "delete_volume_snapshot", "schedule_volume_snapshot", "begin_volume_snapshot", "fail_volume_snapshot", "record_volume_task", "retry_volume_fill", "prune_volume_repository", "start_volume_transfer", "advance_volume_transfer", "import_volume_snapshot", "keep_volume_copy", "change_runs", "put_workflow", "delete_workflow", "delete_runs", "record_step_logs", "record_last_lines", "put_host_certificate", "serve_challenges", "batch", "put_app", "add_app_revision", "delete_app", "request_app_sync", "record_app_git", "put_release", "advance_upgrade", "report_coordinator_release", "set_recovery_key", "put_notification_channel", "delete_notification_channel", "report_channel_heartbeat", "update_alerts", "record_delivery", "put_silence", "remove_silence", "add_access_device", "revoke_access_device", "report_access_gateway", "put_ingress", "delete_ingress", "report_ingress", "report_node_ports", "advance_volume_standby", "lease_volume_repository", "begin_volume_scrub", "fail_volume_scrub", "record_read_back", "set_repository_keepers", "advance_snapshot_upload", "set_offsite_target", "record_saved_apps", "record_saved_copies", "suspend_offsite_target", "record_repository_password", "set_default_protection", "set_host_audience", "record_restore_points", "set_acme_agreement", "put_second_factor", "try_second_factor", "delete_second_factor", "set_second_factor_requirement")
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    SINCE_INDEX_FIELD_NUMBER: _ClassVar[int]
    AUDIT_FIELD_NUMBER: _ClassVar[int]
    NO_OP_FIELD_NUMBER: _ClassVar[int]
    CREATE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVOKE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ENROLL_NODE_FIELD_NUMBER: _ClassVar[int]
    RENEW_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    UPDATE_NODE_FIELD_NUMBER: _ClassVar[int]
    REMOVE_NODE_FIELD_NUMBER: _ClassVar[int]
    REPORT_NODE_FIELD_NUMBER: _ClassVar[int]
    PUT_WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    SCALE_WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    DELETE_WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    APPLY_PLAN_FIELD_NUMBER: _ClassVar[int]
    REPORT_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PUT_USER_FIELD_NUMBER: _ClassVar[int]
    REVOKE_USER_FIELD_NUMBER: _ClassVar[int]
    AMEND_GENERATION_FIELD_NUMBER: _ClassVar[int]
    RECORD_PLATFORMS_FIELD_NUMBER: _ClassVar[int]
    RECORD_PULLED_IMAGES_FIELD_NUMBER: _ClassVar[int]
    RESTART_WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    STOP_WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    START_WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    PAUSE_WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    CHANGE_SLEEP_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_APP_UPDATE_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_PREPARATION_FIELD_NUMBER: _ClassVar[int]
    JUDGE_APP_REVISION_FIELD_NUMBER: _ClassVar[int]
    RECORD_IMPORT_FIELD_NUMBER: _ClassVar[int]
    ENROLL_COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    ANNOUNCE_COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    REMOVE_COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    RECORD_EVENT_FIELD_NUMBER: _ClassVar[int]
    CONTROL_ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    START_RUN_FIELD_NUMBER: _ClassVar[int]
    PUT_POLICY_FIELD_NUMBER: _ClassVar[int]
    DELETE_POLICY_FIELD_NUMBER: _ClassVar[int]
    PUT_SECRET_FIELD_NUMBER: _ClassVar[int]
    DELETE_SECRET_FIELD_NUMBER: _ClassVar[int]
    ROTATE_MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    PUT_SERVICE_FIELD_NUMBER: _ClassVar[int]
    DELETE_SERVICE_FIELD_NUMBER: _ClassVar[int]
    REPORT_NETWORK_FIELD_NUMBER: _ClassVar[int]
    PUT_CONFIG_MAP_FIELD_NUMBER: _ClassVar[int]
    DELETE_CONFIG_MAP_FIELD_NUMBER: _ClassVar[int]
    PUT_VOLUME_FIELD_NUMBER: _ClassVar[int]
    DELETE_VOLUME_FIELD_NUMBER: _ClassVar[int]
    PUT_NETWORK_POLICY_FIELD_NUMBER: _ClassVar[int]
    DELETE_NETWORK_POLICY_FIELD_NUMBER: _ClassVar[int]
    PUT_HOST_GRANT_FIELD_NUMBER: _ClassVar[int]
    DELETE_HOST_GRANT_FIELD_NUMBER: _ClassVar[int]
    PUT_PROXY_CONFIG_FIELD_NUMBER: _ClassVar[int]
    DELETE_PROXY_CONFIG_FIELD_NUMBER: _ClassVar[int]
    PUT_SNAPSHOT_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DELETE_SNAPSHOT_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    BEGIN_SNAPSHOT_CHECK_FIELD_NUMBER: _ClassVar[int]
    PUT_DISRUPTION_BUDGET_FIELD_NUMBER: _ClassVar[int]
    DELETE_DISRUPTION_BUDGET_FIELD_NUMBER: _ClassVar[int]
    PUT_AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    DELETE_AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    REPORT_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    REPORT_AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    RECORD_AUDIT_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_AUDIT_FIELD_NUMBER: _ClassVar[int]
    RESET_AUDIT_FIELD_NUMBER: _ClassVar[int]
    CREATE_ACCESS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    USE_ACCESS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVOKE_ACCESS_TOKENS_FIELD_NUMBER: _ClassVar[int]
    OFFER_EXTERNAL_KEY_FIELD_NUMBER: _ClassVar[int]
    REPORT_MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    BEGIN_ROTATION_FIELD_NUMBER: _ClassVar[int]
    RESEAL_SECRETS_FIELD_NUMBER: _ClassVar[int]
    FINISH_ROTATION_FIELD_NUMBER: _ClassVar[int]
    CREATE_API_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVOKE_API_TOKEN_FIELD_NUMBER: _ClassVar[int]
    END_CONSOLE_SESSIONS_FIELD_NUMBER: _ClassVar[int]
    INVITE_USER_FIELD_NUMBER: _ClassVar[int]
    PUT_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CLOSE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    REOPEN_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    REVOKE_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    RECORD_GENERATION_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_OLDER_STATE_FIELD_NUMBER: _ClassVar[int]
    PUT_SERVICE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    DELETE_SERVICE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    PUT_QUOTA_FIELD_NUMBER: _ClassVar[int]
    DELETE_QUOTA_FIELD_NUMBER: _ClassVar[int]
    START_AUTHORITY_ROTATION_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGE_AUTHORITY_FIELD_NUMBER: _ClassVar[int]
    FINISH_AUTHORITY_ROTATION_FIELD_NUMBER: _ClassVar[int]
    ABORT_AUTHORITY_ROTATION_FIELD_NUMBER: _ClassVar[int]
    RECORD_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    CHANGE_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    EMPTY_OBJECT_TRASH_FIELD_NUMBER: _ClassVar[int]
    PURGE_BUCKET_ROWS_FIELD_NUMBER: _ClassVar[int]
    SET_EXPIRY_TIME_FIELD_NUMBER: _ClassVar[int]
    PUT_BUCKET_FIELD_NUMBER: _ClassVar[int]
    DELETE_BUCKET_FIELD_NUMBER: _ClassVar[int]
    RECORD_BUCKET_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    CONFIGURE_BUCKET_FIELD_NUMBER: _ClassVar[int]
    ADD_BUCKET_KEY_FIELD_NUMBER: _ClassVar[int]
    REMOVE_BUCKET_KEY_FIELD_NUMBER: _ClassVar[int]
    ASSIGN_REPAIR_FIELD_NUMBER: _ClassVar[int]
    FINISH_REPAIR_FIELD_NUMBER: _ClassVar[int]
    DROP_COPIES_FIELD_NUMBER: _ClassVar[int]
    CORRECT_COPIES_FIELD_NUMBER: _ClassVar[int]
    BEGIN_SWEEP_FIELD_NUMBER: _ClassVar[int]
    REQUEST_MAINTENANCE_FIELD_NUMBER: _ClassVar[int]
    RECORD_SCRUB_FIELD_NUMBER: _ClassVar[int]
    RECORD_STORAGE_HEALTH_FIELD_NUMBER: _ClassVar[int]
    REPORT_STORAGE_NODE_FIELD_NUMBER: _ClassVar[int]
    MARK_STORAGE_NODE_FIELD_NUMBER: _ClassVar[int]
    REMOVE_STORAGE_NODE_FIELD_NUMBER: _ClassVar[int]
    PUT_VOLUME_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    DELETE_VOLUME_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_VOLUME_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    BEGIN_VOLUME_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    FAIL_VOLUME_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    RECORD_VOLUME_TASK_FIELD_NUMBER: _ClassVar[int]
    RETRY_VOLUME_FILL_FIELD_NUMBER: _ClassVar[int]
    PRUNE_VOLUME_REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    START_VOLUME_TRANSFER_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_VOLUME_TRANSFER_FIELD_NUMBER: _ClassVar[int]
    IMPORT_VOLUME_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    KEEP_VOLUME_COPY_FIELD_NUMBER: _ClassVar[int]
    CHANGE_RUNS_FIELD_NUMBER: _ClassVar[int]
    PUT_WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    DELETE_WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    DELETE_RUNS_FIELD_NUMBER: _ClassVar[int]
    RECORD_STEP_LOGS_FIELD_NUMBER: _ClassVar[int]
    RECORD_LAST_LINES_FIELD_NUMBER: _ClassVar[int]
    PUT_HOST_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    SERVE_CHALLENGES_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    PUT_APP_FIELD_NUMBER: _ClassVar[int]
    ADD_APP_REVISION_FIELD_NUMBER: _ClassVar[int]
    DELETE_APP_FIELD_NUMBER: _ClassVar[int]
    REQUEST_APP_SYNC_FIELD_NUMBER: _ClassVar[int]
    RECORD_APP_GIT_FIELD_NUMBER: _ClassVar[int]
    PUT_RELEASE_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_UPGRADE_FIELD_NUMBER: _ClassVar[int]
    REPORT_COORDINATOR_RELEASE_FIELD_NUMBER: _ClassVar[int]
    SET_RECOVERY_KEY_FIELD_NUMBER: _ClassVar[int]
    PUT_NOTIFICATION_CHANNEL_FIELD_NUMBER: _ClassVar[int]
    DELETE_NOTIFICATION_CHANNEL_FIELD_NUMBER: _ClassVar[int]
    REPORT_CHANNEL_HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    UPDATE_ALERTS_FIELD_NUMBER: _ClassVar[int]
    RECORD_DELIVERY_FIELD_NUMBER: _ClassVar[int]
    PUT_SILENCE_FIELD_NUMBER: _ClassVar[int]
    REMOVE_SILENCE_FIELD_NUMBER: _ClassVar[int]
    ADD_ACCESS_DEVICE_FIELD_NUMBER: _ClassVar[int]
    REVOKE_ACCESS_DEVICE_FIELD_NUMBER: _ClassVar[int]
    REPORT_ACCESS_GATEWAY_FIELD_NUMBER: _ClassVar[int]
    PUT_INGRESS_FIELD_NUMBER: _ClassVar[int]
    DELETE_INGRESS_FIELD_NUMBER: _ClassVar[int]
    REPORT_INGRESS_FIELD_NUMBER: _ClassVar[int]
    REPORT_NODE_PORTS_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_VOLUME_STANDBY_FIELD_NUMBER: _ClassVar[int]
    LEASE_VOLUME_REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    BEGIN_VOLUME_SCRUB_FIELD_NUMBER: _ClassVar[int]
    FAIL_VOLUME_SCRUB_FIELD_NUMBER: _ClassVar[int]
    RECORD_READ_BACK_FIELD_NUMBER: _ClassVar[int]
    SET_REPOSITORY_KEEPERS_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_SNAPSHOT_UPLOAD_FIELD_NUMBER: _ClassVar[int]
    SET_OFFSITE_TARGET_FIELD_NUMBER: _ClassVar[int]
    RECORD_SAVED_APPS_FIELD_NUMBER: _ClassVar[int]
    RECORD_SAVED_COPIES_FIELD_NUMBER: _ClassVar[int]
    SUSPEND_OFFSITE_TARGET_FIELD_NUMBER: _ClassVar[int]
    RECORD_REPOSITORY_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    SET_DEFAULT_PROTECTION_FIELD_NUMBER: _ClassVar[int]
    SET_HOST_AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    RECORD_RESTORE_POINTS_FIELD_NUMBER: _ClassVar[int]
    SET_ACME_AGREEMENT_FIELD_NUMBER: _ClassVar[int]
    PUT_SECOND_FACTOR_FIELD_NUMBER: _ClassVar[int]
    TRY_SECOND_FACTOR_FIELD_NUMBER: _ClassVar[int]
    DELETE_SECOND_FACTOR_FIELD_NUMBER: _ClassVar[int]
    SET_SECOND_FACTOR_REQUIREMENT_FIELD_NUMBER: _ClassVar[int]
    schema: int
    request_id: str
    issued_at_ms: int
    actor: str
    traceparent: str
    since_index: int
    audit: _audit_pb2.AuditRecord
    no_op: NoOp
    create_token: CreateToken
    revoke_token: RevokeToken
    enroll_node: EnrollNode
    renew_certificate: RenewCertificate
    update_node: UpdateNode
    remove_node: RemoveNode
    report_node: ReportNode
    put_workload: PutWorkload
    scale_workload: ScaleWorkload
    delete_workload: DeleteWorkload
    apply_plan: ApplyPlan
    report_replicas: ReportReplicas
    put_user: PutUser
    revoke_user: RevokeUser
    amend_generation: AmendGeneration
    record_platforms: RecordPlatforms
    record_pulled_images: _app_pb2.RecordPulledImages
    restart_workload: RestartWorkload
    stop_workloads: StopWorkloads
    start_workloads: StartWorkloads
    pause_workloads: PauseWorkloads
    change_sleep: _sleep_pb2.ChangeSleep
    advance_app_update: _app_update_pb2.AdvanceAppUpdate
    advance_preparation: _app_update_pb2.AdvancePreparation
    judge_app_revision: _app_update_pb2.JudgeAppRevision
    record_import: RecordImport
    enroll_coordinator: EnrollCoordinator
    announce_coordinator: AnnounceCoordinator
    remove_coordinator: RemoveCoordinator
    record_event: RecordEvent
    control_rollout: ControlRollout
    start_run: StartRun
    put_policy: PutPolicy
    delete_policy: DeletePolicy
    put_secret: PutSecret
    delete_secret: DeleteSecret
    rotate_master_key: RotateMasterKey
    put_service: PutService
    delete_service: DeleteService
    report_network: ReportNetwork
    put_config_map: _configmap_pb2.PutConfigMap
    delete_config_map: _configmap_pb2.DeleteConfigMap
    put_volume: _volume_pb2.PutVolume
    delete_volume: _volume_pb2.DeleteVolume
    put_network_policy: _networkpolicy_pb2.PutNetworkPolicy
    delete_network_policy: _networkpolicy_pb2.DeleteNetworkPolicy
    put_host_grant: _hostgrant_pb2.PutHostGrant
    delete_host_grant: _hostgrant_pb2.DeleteHostGrant
    put_proxy_config: _proxyconfig_pb2.PutProxyConfig
    delete_proxy_config: _proxyconfig_pb2.DeleteProxyConfig
    put_snapshot_schedule: _snapshotschedule_pb2.PutSnapshotSchedule
    delete_snapshot_schedule: _snapshotschedule_pb2.DeleteSnapshotSchedule
    begin_snapshot_check: _snapshotschedule_pb2.BeginSnapshotCheck
    put_disruption_budget: _disruptionbudget_pb2.PutDisruptionBudget
    delete_disruption_budget: _disruptionbudget_pb2.DeleteDisruptionBudget
    put_autoscaler: _autoscaler_pb2.PutAutoscaler
    delete_autoscaler: _autoscaler_pb2.DeleteAutoscaler
    report_volumes: _volume_pb2.ReportVolumes
    report_autoscaler: _autoscaler_pb2.ReportAutoscaler
    record_audit: _audit_pb2.RecordAudit
    checkpoint_audit: _audit_pb2.CheckpointAudit
    reset_audit: _audit_pb2.ResetAudit
    create_access_token: CreateAccessToken
    use_access_token: UseAccessToken
    revoke_access_tokens: RevokeAccessTokens
    offer_external_key: _master_key_pb2.OfferExternalKey
    report_master_key: _master_key_pb2.ReportMasterKey
    begin_rotation: _master_key_pb2.BeginRotation
    reseal_secrets: _master_key_pb2.ResealSecrets
    finish_rotation: _master_key_pb2.FinishRotation
    create_api_token: _auth_pb2.CreateApiToken
    revoke_api_token: _auth_pb2.RevokeApiToken
    end_console_sessions: _auth_pb2.EndConsoleSessions
    invite_user: _people_pb2.InviteUser
    put_password: _people_pb2.PutPassword
    close_account: _people_pb2.CloseAccount
    reopen_account: _people_pb2.ReopenAccount
    revoke_credentials: _people_pb2.RevokeCredentials
    record_generation: _generation_pb2.RecordGeneration
    accept_older_state: _generation_pb2.AcceptOlderState
    put_service_account: _serviceaccount_pb2.PutServiceAccount
    delete_service_account: _serviceaccount_pb2.DeleteServiceAccount
    put_quota: _quota_pb2.PutQuota
    delete_quota: _quota_pb2.DeleteQuota
    start_authority_rotation: _authority_pb2.StartAuthorityRotation
    acknowledge_authority: _authority_pb2.AcknowledgeAuthority
    finish_authority_rotation: _authority_pb2.FinishAuthorityRotation
    abort_authority_rotation: _authority_pb2.AbortAuthorityRotation
    record_certificates: _authority_pb2.RecordCertificates
    change_objects: _object_log_pb2.ChangeObjects
    empty_object_trash: _object_log_pb2.EmptyObjectTrash
    purge_bucket_rows: _object_log_pb2.PurgeBucketRows
    set_expiry_time: _object_log_pb2.SetExpiryTime
    put_bucket: _bucket_pb2.PutBucket
    delete_bucket: _bucket_pb2.DeleteBucket
    record_bucket_snapshots: _bucket_snapshot_pb2.RecordBucketSnapshots
    configure_bucket: _bucket_pb2.ConfigureBucket
    add_bucket_key: _bucket_pb2.AddBucketKey
    remove_bucket_key: _bucket_pb2.RemoveBucketKey
    assign_repair: _repair_pb2.AssignRepair
    finish_repair: _repair_pb2.FinishRepair
    drop_copies: _repair_pb2.DropCopies
    correct_copies: _repair_pb2.CorrectCopies
    begin_sweep: _repair_pb2.BeginSweep
    request_maintenance: _repair_pb2.RequestMaintenance
    record_scrub: _repair_pb2.RecordScrub
    record_storage_health: _repair_pb2.RecordStorageHealth
    report_storage_node: _storage_pb2.ReportStorageNode
    mark_storage_node: _storage_pb2.MarkStorageNode
    remove_storage_node: _storage_pb2.RemoveStorageNode
    put_volume_snapshot: _volumesnapshot_pb2.PutVolumeSnapshot
    delete_volume_snapshot: _volumesnapshot_pb2.DeleteVolumeSnapshot
    schedule_volume_snapshot: _volumesnapshot_pb2.ScheduleVolumeSnapshot
    begin_volume_snapshot: _volumesnapshot_pb2.BeginVolumeSnapshot
    fail_volume_snapshot: _volumesnapshot_pb2.FailVolumeSnapshot
    record_volume_task: _volumesnapshot_pb2.RecordVolumeTask
    retry_volume_fill: _volumesnapshot_pb2.RetryVolumeFill
    prune_volume_repository: _volumesnapshot_pb2.PruneVolumeRepository
    start_volume_transfer: _volumesnapshot_pb2.StartVolumeTransfer
    advance_volume_transfer: _volumesnapshot_pb2.AdvanceVolumeTransfer
    import_volume_snapshot: _snapshot_import_pb2.ImportVolumeSnapshot
    keep_volume_copy: _volumesnapshot_pb2.KeepVolumeCopy
    change_runs: _run_log_pb2.ChangeRuns
    put_workflow: _workflow_pb2.PutWorkflow
    delete_workflow: _workflow_pb2.DeleteWorkflow
    delete_runs: _run_pb2.DeleteRuns
    record_step_logs: _step_job_pb2.RecordStepLogs
    record_last_lines: _last_lines_pb2.RecordLastLines
    put_host_certificate: PutHostCertificate
    serve_challenges: _certificate_pb2.ServeChallenges
    batch: Batch
    put_app: _app_pb2.PutApp
    add_app_revision: _app_pb2.AddAppRevision
    delete_app: _app_pb2.DeleteApp
    request_app_sync: _app_git_pb2.RequestAppSync
    record_app_git: _app_git_pb2.RecordAppGit
    put_release: _release_pb2.PutRelease
    advance_upgrade: _upgrade_pb2.AdvanceUpgrade
    report_coordinator_release: _upgrade_pb2.ReportCoordinatorRelease
    set_recovery_key: _recovery_copy_pb2.SetRecoveryKey
    put_notification_channel: _notification_pb2.PutNotificationChannel
    delete_notification_channel: _notification_pb2.DeleteNotificationChannel
    report_channel_heartbeat: _notification_pb2.ReportChannelHeartbeat
    update_alerts: _alert_pb2.UpdateAlerts
    record_delivery: _alert_pb2.RecordDelivery
    put_silence: _alert_pb2.PutSilence
    remove_silence: _alert_pb2.RemoveSilence
    add_access_device: _access_pb2.AddAccessDevice
    revoke_access_device: _access_pb2.RevokeAccessDevice
    report_access_gateway: _access_pb2.ReportAccessGateway
    put_ingress: _ingress_pb2.PutIngress
    delete_ingress: _ingress_pb2.DeleteIngress
    report_ingress: _ingress_pb2.ReportIngress
    report_node_ports: _service_pb2.ReportNodePorts
    advance_volume_standby: _volumesnapshot_pb2.AdvanceVolumeStandby
    lease_volume_repository: _snapshot_files_pb2.LeaseVolumeRepository
    begin_volume_scrub: _volumesnapshot_pb2.BeginVolumeScrub
    fail_volume_scrub: _volumesnapshot_pb2.FailVolumeScrub
    record_read_back: _volumesnapshot_pb2.RecordReadBack
    set_repository_keepers: _volumesnapshot_pb2.SetRepositoryKeepers
    advance_snapshot_upload: _volumesnapshot_pb2.AdvanceSnapshotUpload
    set_offsite_target: _offsite_pb2.SetOffsiteTarget
    record_saved_apps: _offsite_pb2.RecordSavedApps
    record_saved_copies: _offsite_pb2.RecordSavedCopies
    suspend_offsite_target: _offsite_pb2.SuspendOffsiteTarget
    record_repository_password: _volumesnapshot_pb2.RecordRepositoryPassword
    set_default_protection: _protection_pb2.SetDefaultProtection
    set_host_audience: _exposure_pb2.SetHostAudience
    record_restore_points: _restore_point_pb2.RecordRestorePoints
    set_acme_agreement: _certificate_pb2.SetAcmeAgreement
    put_second_factor: _people_pb2.PutSecondFactor
    try_second_factor: _people_pb2.TrySecondFactor
    delete_second_factor: _people_pb2.DeleteSecondFactor
    set_second_factor_requirement: _people_pb2.SetSecondFactorRequirement
    def __init__(self, schema: _Optional[int] = ..., request_id: _Optional[str] = ..., issued_at_ms: _Optional[int] = ..., actor: _Optional[str] = ..., traceparent: _Optional[str] = ..., since_index: _Optional[int] = ..., audit: _Optional[_Union[_audit_pb2.AuditRecord, _Mapping]] = ..., no_op: _Optional[_Union[NoOp, _Mapping]] = ..., create_token: _Optional[_Union[CreateToken, _Mapping]] = ..., revoke_token: _Optional[_Union[RevokeToken, _Mapping]] = ..., enroll_node: _Optional[_Union[EnrollNode, _Mapping]] = ..., renew_certificate: _Optional[_Union[RenewCertificate, _Mapping]] = ..., update_node: _Optional[_Union[UpdateNode, _Mapping]] = ..., remove_node: _Optional[_Union[RemoveNode, _Mapping]] = ..., report_node: _Optional[_Union[ReportNode, _Mapping]] = ..., put_workload: _Optional[_Union[PutWorkload, _Mapping]] = ..., scale_workload: _Optional[_Union[ScaleWorkload, _Mapping]] = ..., delete_workload: _Optional[_Union[DeleteWorkload, _Mapping]] = ..., apply_plan: _Optional[_Union[ApplyPlan, _Mapping]] = ..., report_replicas: _Optional[_Union[ReportReplicas, _Mapping]] = ..., put_user: _Optional[_Union[PutUser, _Mapping]] = ..., revoke_user: _Optional[_Union[RevokeUser, _Mapping]] = ..., amend_generation: _Optional[_Union[AmendGeneration, _Mapping]] = ..., record_platforms: _Optional[_Union[RecordPlatforms, _Mapping]] = ..., record_pulled_images: _Optional[_Union[_app_pb2.RecordPulledImages, _Mapping]] = ..., restart_workload: _Optional[_Union[RestartWorkload, _Mapping]] = ..., stop_workloads: _Optional[_Union[StopWorkloads, _Mapping]] = ..., start_workloads: _Optional[_Union[StartWorkloads, _Mapping]] = ..., pause_workloads: _Optional[_Union[PauseWorkloads, _Mapping]] = ..., change_sleep: _Optional[_Union[_sleep_pb2.ChangeSleep, _Mapping]] = ..., advance_app_update: _Optional[_Union[_app_update_pb2.AdvanceAppUpdate, _Mapping]] = ..., advance_preparation: _Optional[_Union[_app_update_pb2.AdvancePreparation, _Mapping]] = ..., judge_app_revision: _Optional[_Union[_app_update_pb2.JudgeAppRevision, _Mapping]] = ..., record_import: _Optional[_Union[RecordImport, _Mapping]] = ..., enroll_coordinator: _Optional[_Union[EnrollCoordinator, _Mapping]] = ..., announce_coordinator: _Optional[_Union[AnnounceCoordinator, _Mapping]] = ..., remove_coordinator: _Optional[_Union[RemoveCoordinator, _Mapping]] = ..., record_event: _Optional[_Union[RecordEvent, _Mapping]] = ..., control_rollout: _Optional[_Union[ControlRollout, _Mapping]] = ..., start_run: _Optional[_Union[StartRun, _Mapping]] = ..., put_policy: _Optional[_Union[PutPolicy, _Mapping]] = ..., delete_policy: _Optional[_Union[DeletePolicy, _Mapping]] = ..., put_secret: _Optional[_Union[PutSecret, _Mapping]] = ..., delete_secret: _Optional[_Union[DeleteSecret, _Mapping]] = ..., rotate_master_key: _Optional[_Union[RotateMasterKey, _Mapping]] = ..., put_service: _Optional[_Union[PutService, _Mapping]] = ..., delete_service: _Optional[_Union[DeleteService, _Mapping]] = ..., report_network: _Optional[_Union[ReportNetwork, _Mapping]] = ..., put_config_map: _Optional[_Union[_configmap_pb2.PutConfigMap, _Mapping]] = ..., delete_config_map: _Optional[_Union[_configmap_pb2.DeleteConfigMap, _Mapping]] = ..., put_volume: _Optional[_Union[_volume_pb2.PutVolume, _Mapping]] = ..., delete_volume: _Optional[_Union[_volume_pb2.DeleteVolume, _Mapping]] = ..., put_network_policy: _Optional[_Union[_networkpolicy_pb2.PutNetworkPolicy, _Mapping]] = ..., delete_network_policy: _Optional[_Union[_networkpolicy_pb2.DeleteNetworkPolicy, _Mapping]] = ..., put_host_grant: _Optional[_Union[_hostgrant_pb2.PutHostGrant, _Mapping]] = ..., delete_host_grant: _Optional[_Union[_hostgrant_pb2.DeleteHostGrant, _Mapping]] = ..., put_proxy_config: _Optional[_Union[_proxyconfig_pb2.PutProxyConfig, _Mapping]] = ..., delete_proxy_config: _Optional[_Union[_proxyconfig_pb2.DeleteProxyConfig, _Mapping]] = ..., put_snapshot_schedule: _Optional[_Union[_snapshotschedule_pb2.PutSnapshotSchedule, _Mapping]] = ..., delete_snapshot_schedule: _Optional[_Union[_snapshotschedule_pb2.DeleteSnapshotSchedule, _Mapping]] = ..., begin_snapshot_check: _Optional[_Union[_snapshotschedule_pb2.BeginSnapshotCheck, _Mapping]] = ..., put_disruption_budget: _Optional[_Union[_disruptionbudget_pb2.PutDisruptionBudget, _Mapping]] = ..., delete_disruption_budget: _Optional[_Union[_disruptionbudget_pb2.DeleteDisruptionBudget, _Mapping]] = ..., put_autoscaler: _Optional[_Union[_autoscaler_pb2.PutAutoscaler, _Mapping]] = ..., delete_autoscaler: _Optional[_Union[_autoscaler_pb2.DeleteAutoscaler, _Mapping]] = ..., report_volumes: _Optional[_Union[_volume_pb2.ReportVolumes, _Mapping]] = ..., report_autoscaler: _Optional[_Union[_autoscaler_pb2.ReportAutoscaler, _Mapping]] = ..., record_audit: _Optional[_Union[_audit_pb2.RecordAudit, _Mapping]] = ..., checkpoint_audit: _Optional[_Union[_audit_pb2.CheckpointAudit, _Mapping]] = ..., reset_audit: _Optional[_Union[_audit_pb2.ResetAudit, _Mapping]] = ..., create_access_token: _Optional[_Union[CreateAccessToken, _Mapping]] = ..., use_access_token: _Optional[_Union[UseAccessToken, _Mapping]] = ..., revoke_access_tokens: _Optional[_Union[RevokeAccessTokens, _Mapping]] = ..., offer_external_key: _Optional[_Union[_master_key_pb2.OfferExternalKey, _Mapping]] = ..., report_master_key: _Optional[_Union[_master_key_pb2.ReportMasterKey, _Mapping]] = ..., begin_rotation: _Optional[_Union[_master_key_pb2.BeginRotation, _Mapping]] = ..., reseal_secrets: _Optional[_Union[_master_key_pb2.ResealSecrets, _Mapping]] = ..., finish_rotation: _Optional[_Union[_master_key_pb2.FinishRotation, _Mapping]] = ..., create_api_token: _Optional[_Union[_auth_pb2.CreateApiToken, _Mapping]] = ..., revoke_api_token: _Optional[_Union[_auth_pb2.RevokeApiToken, _Mapping]] = ..., end_console_sessions: _Optional[_Union[_auth_pb2.EndConsoleSessions, _Mapping]] = ..., invite_user: _Optional[_Union[_people_pb2.InviteUser, _Mapping]] = ..., put_password: _Optional[_Union[_people_pb2.PutPassword, _Mapping]] = ..., close_account: _Optional[_Union[_people_pb2.CloseAccount, _Mapping]] = ..., reopen_account: _Optional[_Union[_people_pb2.ReopenAccount, _Mapping]] = ..., revoke_credentials: _Optional[_Union[_people_pb2.RevokeCredentials, _Mapping]] = ..., record_generation: _Optional[_Union[_generation_pb2.RecordGeneration, _Mapping]] = ..., accept_older_state: _Optional[_Union[_generation_pb2.AcceptOlderState, _Mapping]] = ..., put_service_account: _Optional[_Union[_serviceaccount_pb2.PutServiceAccount, _Mapping]] = ..., delete_service_account: _Optional[_Union[_serviceaccount_pb2.DeleteServiceAccount, _Mapping]] = ..., put_quota: _Optional[_Union[_quota_pb2.PutQuota, _Mapping]] = ..., delete_quota: _Optional[_Union[_quota_pb2.DeleteQuota, _Mapping]] = ..., start_authority_rotation: _Optional[_Union[_authority_pb2.StartAuthorityRotation, _Mapping]] = ..., acknowledge_authority: _Optional[_Union[_authority_pb2.AcknowledgeAuthority, _Mapping]] = ..., finish_authority_rotation: _Optional[_Union[_authority_pb2.FinishAuthorityRotation, _Mapping]] = ..., abort_authority_rotation: _Optional[_Union[_authority_pb2.AbortAuthorityRotation, _Mapping]] = ..., record_certificates: _Optional[_Union[_authority_pb2.RecordCertificates, _Mapping]] = ..., change_objects: _Optional[_Union[_object_log_pb2.ChangeObjects, _Mapping]] = ..., empty_object_trash: _Optional[_Union[_object_log_pb2.EmptyObjectTrash, _Mapping]] = ..., purge_bucket_rows: _Optional[_Union[_object_log_pb2.PurgeBucketRows, _Mapping]] = ..., set_expiry_time: _Optional[_Union[_object_log_pb2.SetExpiryTime, _Mapping]] = ..., put_bucket: _Optional[_Union[_bucket_pb2.PutBucket, _Mapping]] = ..., delete_bucket: _Optional[_Union[_bucket_pb2.DeleteBucket, _Mapping]] = ..., record_bucket_snapshots: _Optional[_Union[_bucket_snapshot_pb2.RecordBucketSnapshots, _Mapping]] = ..., configure_bucket: _Optional[_Union[_bucket_pb2.ConfigureBucket, _Mapping]] = ..., add_bucket_key: _Optional[_Union[_bucket_pb2.AddBucketKey, _Mapping]] = ..., remove_bucket_key: _Optional[_Union[_bucket_pb2.RemoveBucketKey, _Mapping]] = ..., assign_repair: _Optional[_Union[_repair_pb2.AssignRepair, _Mapping]] = ..., finish_repair: _Optional[_Union[_repair_pb2.FinishRepair, _Mapping]] = ..., drop_copies: _Optional[_Union[_repair_pb2.DropCopies, _Mapping]] = ..., correct_copies: _Optional[_Union[_repair_pb2.CorrectCopies, _Mapping]] = ..., begin_sweep: _Optional[_Union[_repair_pb2.BeginSweep, _Mapping]] = ..., request_maintenance: _Optional[_Union[_repair_pb2.RequestMaintenance, _Mapping]] = ..., record_scrub: _Optional[_Union[_repair_pb2.RecordScrub, _Mapping]] = ..., record_storage_health: _Optional[_Union[_repair_pb2.RecordStorageHealth, _Mapping]] = ..., report_storage_node: _Optional[_Union[_storage_pb2.ReportStorageNode, _Mapping]] = ..., mark_storage_node: _Optional[_Union[_storage_pb2.MarkStorageNode, _Mapping]] = ..., remove_storage_node: _Optional[_Union[_storage_pb2.RemoveStorageNode, _Mapping]] = ..., put_volume_snapshot: _Optional[_Union[_volumesnapshot_pb2.PutVolumeSnapshot, _Mapping]] = ..., delete_volume_snapshot: _Optional[_Union[_volumesnapshot_pb2.DeleteVolumeSnapshot, _Mapping]] = ..., schedule_volume_snapshot: _Optional[_Union[_volumesnapshot_pb2.ScheduleVolumeSnapshot, _Mapping]] = ..., begin_volume_snapshot: _Optional[_Union[_volumesnapshot_pb2.BeginVolumeSnapshot, _Mapping]] = ..., fail_volume_snapshot: _Optional[_Union[_volumesnapshot_pb2.FailVolumeSnapshot, _Mapping]] = ..., record_volume_task: _Optional[_Union[_volumesnapshot_pb2.RecordVolumeTask, _Mapping]] = ..., retry_volume_fill: _Optional[_Union[_volumesnapshot_pb2.RetryVolumeFill, _Mapping]] = ..., prune_volume_repository: _Optional[_Union[_volumesnapshot_pb2.PruneVolumeRepository, _Mapping]] = ..., start_volume_transfer: _Optional[_Union[_volumesnapshot_pb2.StartVolumeTransfer, _Mapping]] = ..., advance_volume_transfer: _Optional[_Union[_volumesnapshot_pb2.AdvanceVolumeTransfer, _Mapping]] = ..., import_volume_snapshot: _Optional[_Union[_snapshot_import_pb2.ImportVolumeSnapshot, _Mapping]] = ..., keep_volume_copy: _Optional[_Union[_volumesnapshot_pb2.KeepVolumeCopy, _Mapping]] = ..., change_runs: _Optional[_Union[_run_log_pb2.ChangeRuns, _Mapping]] = ..., put_workflow: _Optional[_Union[_workflow_pb2.PutWorkflow, _Mapping]] = ..., delete_workflow: _Optional[_Union[_workflow_pb2.DeleteWorkflow, _Mapping]] = ..., delete_runs: _Optional[_Union[_run_pb2.DeleteRuns, _Mapping]] = ..., record_step_logs: _Optional[_Union[_step_job_pb2.RecordStepLogs, _Mapping]] = ..., record_last_lines: _Optional[_Union[_last_lines_pb2.RecordLastLines, _Mapping]] = ..., put_host_certificate: _Optional[_Union[PutHostCertificate, _Mapping]] = ..., serve_challenges: _Optional[_Union[_certificate_pb2.ServeChallenges, _Mapping]] = ..., batch: _Optional[_Union[Batch, _Mapping]] = ..., put_app: _Optional[_Union[_app_pb2.PutApp, _Mapping]] = ..., add_app_revision: _Optional[_Union[_app_pb2.AddAppRevision, _Mapping]] = ..., delete_app: _Optional[_Union[_app_pb2.DeleteApp, _Mapping]] = ..., request_app_sync: _Optional[_Union[_app_git_pb2.RequestAppSync, _Mapping]] = ..., record_app_git: _Optional[_Union[_app_git_pb2.RecordAppGit, _Mapping]] = ..., put_release: _Optional[_Union[_release_pb2.PutRelease, _Mapping]] = ..., advance_upgrade: _Optional[_Union[_upgrade_pb2.AdvanceUpgrade, _Mapping]] = ..., report_coordinator_release: _Optional[_Union[_upgrade_pb2.ReportCoordinatorRelease, _Mapping]] = ..., set_recovery_key: _Optional[_Union[_recovery_copy_pb2.SetRecoveryKey, _Mapping]] = ..., put_notification_channel: _Optional[_Union[_notification_pb2.PutNotificationChannel, _Mapping]] = ..., delete_notification_channel: _Optional[_Union[_notification_pb2.DeleteNotificationChannel, _Mapping]] = ..., report_channel_heartbeat: _Optional[_Union[_notification_pb2.ReportChannelHeartbeat, _Mapping]] = ..., update_alerts: _Optional[_Union[_alert_pb2.UpdateAlerts, _Mapping]] = ..., record_delivery: _Optional[_Union[_alert_pb2.RecordDelivery, _Mapping]] = ..., put_silence: _Optional[_Union[_alert_pb2.PutSilence, _Mapping]] = ..., remove_silence: _Optional[_Union[_alert_pb2.RemoveSilence, _Mapping]] = ..., add_access_device: _Optional[_Union[_access_pb2.AddAccessDevice, _Mapping]] = ..., revoke_access_device: _Optional[_Union[_access_pb2.RevokeAccessDevice, _Mapping]] = ..., report_access_gateway: _Optional[_Union[_access_pb2.ReportAccessGateway, _Mapping]] = ..., put_ingress: _Optional[_Union[_ingress_pb2.PutIngress, _Mapping]] = ..., delete_ingress: _Optional[_Union[_ingress_pb2.DeleteIngress, _Mapping]] = ..., report_ingress: _Optional[_Union[_ingress_pb2.ReportIngress, _Mapping]] = ..., report_node_ports: _Optional[_Union[_service_pb2.ReportNodePorts, _Mapping]] = ..., advance_volume_standby: _Optional[_Union[_volumesnapshot_pb2.AdvanceVolumeStandby, _Mapping]] = ..., lease_volume_repository: _Optional[_Union[_snapshot_files_pb2.LeaseVolumeRepository, _Mapping]] = ..., begin_volume_scrub: _Optional[_Union[_volumesnapshot_pb2.BeginVolumeScrub, _Mapping]] = ..., fail_volume_scrub: _Optional[_Union[_volumesnapshot_pb2.FailVolumeScrub, _Mapping]] = ..., record_read_back: _Optional[_Union[_volumesnapshot_pb2.RecordReadBack, _Mapping]] = ..., set_repository_keepers: _Optional[_Union[_volumesnapshot_pb2.SetRepositoryKeepers, _Mapping]] = ..., advance_snapshot_upload: _Optional[_Union[_volumesnapshot_pb2.AdvanceSnapshotUpload, _Mapping]] = ..., set_offsite_target: _Optional[_Union[_offsite_pb2.SetOffsiteTarget, _Mapping]] = ..., record_saved_apps: _Optional[_Union[_offsite_pb2.RecordSavedApps, _Mapping]] = ..., record_saved_copies: _Optional[_Union[_offsite_pb2.RecordSavedCopies, _Mapping]] = ..., suspend_offsite_target: _Optional[_Union[_offsite_pb2.SuspendOffsiteTarget, _Mapping]] = ..., record_repository_password: _Optional[_Union[_volumesnapshot_pb2.RecordRepositoryPassword, _Mapping]] = ..., set_default_protection: _Optional[_Union[_protection_pb2.SetDefaultProtection, _Mapping]] = ..., set_host_audience: _Optional[_Union[_exposure_pb2.SetHostAudience, _Mapping]] = ..., record_restore_points: _Optional[_Union[_restore_point_pb2.RecordRestorePoints, _Mapping]] = ..., set_acme_agreement: _Optional[_Union[_certificate_pb2.SetAcmeAgreement, _Mapping]] = ..., put_second_factor: _Optional[_Union[_people_pb2.PutSecondFactor, _Mapping]] = ..., try_second_factor: _Optional[_Union[_people_pb2.TrySecondFactor, _Mapping]] = ..., delete_second_factor: _Optional[_Union[_people_pb2.DeleteSecondFactor, _Mapping]] = ..., set_second_factor_requirement: _Optional[_Union[_people_pb2.SetSecondFactorRequirement, _Mapping]] = ...) -> None: ...

class NoOp(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Batch(_message.Message):
    __slots__ = ("steps",)
    STEPS_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedCompositeFieldContainer[RaftEntry]
    def __init__(self, steps: _Optional[_Iterable[_Union[RaftEntry, _Mapping]]] = ...) -> None: ...

class CreateToken(_message.Message):
    __slots__ = ("token",)
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    token: _types_pb2.JoinToken
    def __init__(self, token: _Optional[_Union[_types_pb2.JoinToken, _Mapping]] = ...) -> None: ...

class RevokeToken(_message.Message):
    __slots__ = ("token_id",)
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    def __init__(self, token_id: _Optional[str] = ...) -> None: ...

class EnrollNode(_message.Message):
    __slots__ = ("token_id", "node_id", "public_key_sha256", "certificate_serial", "certificate_expires_at_ms")
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SERIAL_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    node_id: str
    public_key_sha256: str
    certificate_serial: str
    certificate_expires_at_ms: int
    def __init__(self, token_id: _Optional[str] = ..., node_id: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., certificate_serial: _Optional[str] = ..., certificate_expires_at_ms: _Optional[int] = ...) -> None: ...

class RenewCertificate(_message.Message):
    __slots__ = ("node_id", "public_key_sha256", "certificate_serial", "certificate_expires_at_ms")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SERIAL_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    public_key_sha256: str
    certificate_serial: str
    certificate_expires_at_ms: int
    def __init__(self, node_id: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., certificate_serial: _Optional[str] = ..., certificate_expires_at_ms: _Optional[int] = ...) -> None: ...

class UpdateNode(_message.Message):
    __slots__ = ("node_id", "cordoned", "draining", "set_labels", "remove_labels", "set_taints", "remove_taints")
    class SetLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CORDONED_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    SET_LABELS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_LABELS_FIELD_NUMBER: _ClassVar[int]
    SET_TAINTS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_TAINTS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    cordoned: bool
    draining: bool
    set_labels: _containers.ScalarMap[str, str]
    remove_labels: _containers.RepeatedScalarFieldContainer[str]
    set_taints: _containers.RepeatedCompositeFieldContainer[_types_pb2.Taint]
    remove_taints: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, node_id: _Optional[str] = ..., cordoned: _Optional[bool] = ..., draining: _Optional[bool] = ..., set_labels: _Optional[_Mapping[str, str]] = ..., remove_labels: _Optional[_Iterable[str]] = ..., set_taints: _Optional[_Iterable[_Union[_types_pb2.Taint, _Mapping]]] = ..., remove_taints: _Optional[_Iterable[str]] = ...) -> None: ...

class RemoveNode(_message.Message):
    __slots__ = ("node_id", "force", "abandon_volumes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    ABANDON_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    force: bool
    abandon_volumes: bool
    def __init__(self, node_id: _Optional[str] = ..., force: _Optional[bool] = ..., abandon_volumes: _Optional[bool] = ...) -> None: ...

class ReportNode(_message.Message):
    __slots__ = ("node_id", "state", "reason", "device", "clock_skew_ms", "reliability", "presence")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    CLOCK_SKEW_MS_FIELD_NUMBER: _ClassVar[int]
    RELIABILITY_FIELD_NUMBER: _ClassVar[int]
    PRESENCE_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    state: _types_pb2.NodeState
    reason: str
    device: _types_pb2.DeviceInfo
    clock_skew_ms: int
    reliability: _types_pb2.NodeReliability
    presence: _types_pb2.NodePresence
    def __init__(self, node_id: _Optional[str] = ..., state: _Optional[_Union[_types_pb2.NodeState, str]] = ..., reason: _Optional[str] = ..., device: _Optional[_Union[_types_pb2.DeviceInfo, _Mapping]] = ..., clock_skew_ms: _Optional[int] = ..., reliability: _Optional[_Union[_types_pb2.NodeReliability, _Mapping]] = ..., presence: _Optional[_Union[_types_pb2.NodePresence, _Mapping]] = ...) -> None: ...

class ReportNetwork(_message.Message):
    __slots__ = ("node_id", "replicas", "subnet", "held", "endpoints", "relays", "subnet_refused", "host_networks")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SUBNET_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    RELAYS_FIELD_NUMBER: _ClassVar[int]
    SUBNET_REFUSED_FIELD_NUMBER: _ClassVar[int]
    HOST_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    replicas: str
    subnet: str
    held: _containers.RepeatedScalarFieldContainer[str]
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    relays: bool
    subnet_refused: str
    host_networks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, node_id: _Optional[str] = ..., replicas: _Optional[str] = ..., subnet: _Optional[str] = ..., held: _Optional[_Iterable[str]] = ..., endpoints: _Optional[_Iterable[str]] = ..., relays: _Optional[bool] = ..., subnet_refused: _Optional[str] = ..., host_networks: _Optional[_Iterable[str]] = ...) -> None: ...

class PutWorkload(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "admission", "image_digests")
    class ImageDigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    ADMISSION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _spec_pb2.WorkloadSpec
    expected_revision: int
    admission: _policy_pb2.Admission
    image_digests: _containers.ScalarMap[str, str]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., admission: _Optional[_Union[_policy_pb2.Admission, _Mapping]] = ..., image_digests: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ScaleWorkload(_message.Message):
    __slots__ = ("namespace", "name", "replicas", "admission")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ADMISSION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    replicas: int
    admission: _policy_pb2.Admission
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., replicas: _Optional[int] = ..., admission: _Optional[_Union[_policy_pb2.Admission, _Mapping]] = ...) -> None: ...

class DeleteWorkload(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class RestartWorkload(_message.Message):
    __slots__ = ("namespace", "name", "admission")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ADMISSION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    admission: _policy_pb2.Admission
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., admission: _Optional[_Union[_policy_pb2.Admission, _Mapping]] = ...) -> None: ...

class StopWorkloads(_message.Message):
    __slots__ = ("namespace", "names", "reason", "grace_ms", "containers")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    names: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    grace_ms: int
    containers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., grace_ms: _Optional[int] = ..., containers: _Optional[_Iterable[str]] = ...) -> None: ...

class PauseWorkloads(_message.Message):
    __slots__ = ("namespace", "names", "resume")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    names: _containers.RepeatedScalarFieldContainer[str]
    resume: bool
    def __init__(self, namespace: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., resume: _Optional[bool] = ...) -> None: ...

class KeptFiles(_message.Message):
    __slots__ = ("id", "node_id", "generation", "ordinal", "written", "has_image_volumes")
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_FIELD_NUMBER: _ClassVar[int]
    HAS_IMAGE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    id: str
    node_id: str
    generation: int
    ordinal: int
    written: bool
    has_image_volumes: bool
    def __init__(self, id: _Optional[str] = ..., node_id: _Optional[str] = ..., generation: _Optional[int] = ..., ordinal: _Optional[int] = ..., written: _Optional[bool] = ..., has_image_volumes: _Optional[bool] = ...) -> None: ...

class StartWorkloads(_message.Message):
    __slots__ = ("namespace", "names", "reason", "rerun", "restart", "grace_ms", "containers")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RERUN_FIELD_NUMBER: _ClassVar[int]
    RESTART_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    names: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    rerun: bool
    restart: bool
    grace_ms: int
    containers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., rerun: _Optional[bool] = ..., restart: _Optional[bool] = ..., grace_ms: _Optional[int] = ..., containers: _Optional[_Iterable[str]] = ...) -> None: ...

class AmendGeneration(_message.Message):
    __slots__ = ("namespace", "name", "expected_revision", "generation", "spec", "stops", "message", "warning")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    STOPS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    expected_revision: int
    generation: int
    spec: _spec_pb2.WorkloadSpec
    stops: _containers.RepeatedScalarFieldContainer[str]
    message: str
    warning: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., expected_revision: _Optional[int] = ..., generation: _Optional[int] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., stops: _Optional[_Iterable[str]] = ..., message: _Optional[str] = ..., warning: _Optional[bool] = ...) -> None: ...

class PlannedReplica(_message.Message):
    __slots__ = ("replica_id", "generation", "placement", "attempt", "run", "shares_host_ports", "replaces", "ordinal")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    SHARES_HOST_PORTS_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    generation: int
    placement: _types_pb2.PlacementDecision
    attempt: int
    run: int
    shares_host_ports: bool
    replaces: str
    ordinal: int
    def __init__(self, replica_id: _Optional[str] = ..., generation: _Optional[int] = ..., placement: _Optional[_Union[_types_pb2.PlacementDecision, _Mapping]] = ..., attempt: _Optional[int] = ..., run: _Optional[int] = ..., shares_host_ports: _Optional[bool] = ..., replaces: _Optional[str] = ..., ordinal: _Optional[int] = ...) -> None: ...

class PlannedStop(_message.Message):
    __slots__ = ("replica_id", "reason")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    reason: str
    def __init__(self, replica_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class ApplyPlan(_message.Message):
    __slots__ = ("namespace", "workload", "planned_at_index", "replicas", "stops", "lost", "rollout", "runs", "scheduled_until_ms", "preemptions", "roll_back", "expired", "policies_revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    PLANNED_AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    STOPS_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    PREEMPTIONS_FIELD_NUMBER: _ClassVar[int]
    ROLL_BACK_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    POLICIES_REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workload: str
    planned_at_index: int
    replicas: _containers.RepeatedCompositeFieldContainer[PlannedReplica]
    stops: _containers.RepeatedCompositeFieldContainer[PlannedStop]
    lost: _containers.RepeatedScalarFieldContainer[str]
    rollout: _types_pb2.RolloutProgress
    runs: _containers.RepeatedCompositeFieldContainer[_types_pb2.JobRun]
    scheduled_until_ms: int
    preemptions: _containers.RepeatedCompositeFieldContainer[PlannedStop]
    roll_back: bool
    expired: bool
    policies_revision: int
    def __init__(self, namespace: _Optional[str] = ..., workload: _Optional[str] = ..., planned_at_index: _Optional[int] = ..., replicas: _Optional[_Iterable[_Union[PlannedReplica, _Mapping]]] = ..., stops: _Optional[_Iterable[_Union[PlannedStop, _Mapping]]] = ..., lost: _Optional[_Iterable[str]] = ..., rollout: _Optional[_Union[_types_pb2.RolloutProgress, _Mapping]] = ..., runs: _Optional[_Iterable[_Union[_types_pb2.JobRun, _Mapping]]] = ..., scheduled_until_ms: _Optional[int] = ..., preemptions: _Optional[_Iterable[_Union[PlannedStop, _Mapping]]] = ..., roll_back: _Optional[bool] = ..., expired: _Optional[bool] = ..., policies_revision: _Optional[int] = ...) -> None: ...

class ControlRollout(_message.Message):
    __slots__ = ("namespace", "name", "action", "to_generation", "admission")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TO_GENERATION_FIELD_NUMBER: _ClassVar[int]
    ADMISSION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    action: _types_pb2.RolloutAction
    to_generation: int
    admission: _policy_pb2.Admission
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., action: _Optional[_Union[_types_pb2.RolloutAction, str]] = ..., to_generation: _Optional[int] = ..., admission: _Optional[_Union[_policy_pb2.Admission, _Mapping]] = ...) -> None: ...

class StartRun(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class PutPolicy(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _policy_pb2.PolicySpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_policy_pb2.PolicySpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeletePolicy(_message.Message):
    __slots__ = ("namespace", "name", "expected_revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    expected_revision: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class SealedData(_message.Message):
    __slots__ = ("data", "data_key", "master_key")
    DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    data_key: bytes
    master_key: int
    def __init__(self, data: _Optional[bytes] = ..., data_key: _Optional[bytes] = ..., master_key: _Optional[int] = ...) -> None: ...

class PutSecret(_message.Message):
    __slots__ = ("secret", "sealed", "history_max", "based_on")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    SEALED_FIELD_NUMBER: _ClassVar[int]
    HISTORY_MAX_FIELD_NUMBER: _ClassVar[int]
    BASED_ON_FIELD_NUMBER: _ClassVar[int]
    secret: _secret_pb2.Secret
    sealed: SealedData
    history_max: int
    based_on: int
    def __init__(self, secret: _Optional[_Union[_secret_pb2.Secret, _Mapping]] = ..., sealed: _Optional[_Union[SealedData, _Mapping]] = ..., history_max: _Optional[int] = ..., based_on: _Optional[int] = ...) -> None: ...

class CreateAccessToken(_message.Message):
    __slots__ = ("namespace", "secret", "token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    secret: str
    token: _secret_pb2.AccessToken
    def __init__(self, namespace: _Optional[str] = ..., secret: _Optional[str] = ..., token: _Optional[_Union[_secret_pb2.AccessToken, _Mapping]] = ...) -> None: ...

class UseAccessToken(_message.Message):
    __slots__ = ("namespace", "secret", "token_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    secret: str
    token_id: str
    def __init__(self, namespace: _Optional[str] = ..., secret: _Optional[str] = ..., token_id: _Optional[str] = ...) -> None: ...

class RevokeAccessTokens(_message.Message):
    __slots__ = ("namespace", "secret", "token_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    secret: str
    token_id: str
    def __init__(self, namespace: _Optional[str] = ..., secret: _Optional[str] = ..., token_id: _Optional[str] = ...) -> None: ...

class SecretTokens(_message.Message):
    __slots__ = ("metadata", "tokens", "first_expiry_ms", "revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    FIRST_EXPIRY_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    tokens: _containers.RepeatedCompositeFieldContainer[_secret_pb2.AccessToken]
    first_expiry_ms: int
    revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., tokens: _Optional[_Iterable[_Union[_secret_pb2.AccessToken, _Mapping]]] = ..., first_expiry_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class PutHostCertificate(_message.Message):
    __slots__ = ("certificate", "secret")
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    certificate: _certificate_pb2.HostCertificate
    secret: PutSecret
    def __init__(self, certificate: _Optional[_Union[_certificate_pb2.HostCertificate, _Mapping]] = ..., secret: _Optional[_Union[PutSecret, _Mapping]] = ...) -> None: ...

class DeleteSecret(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class RewrappedKey(_message.Message):
    __slots__ = ("namespace", "name", "revision", "data_key")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    revision: int
    data_key: bytes
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., revision: _Optional[int] = ..., data_key: _Optional[bytes] = ...) -> None: ...

class RotateMasterKey(_message.Message):
    __slots__ = ("master_key", "data_keys")
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_KEYS_FIELD_NUMBER: _ClassVar[int]
    master_key: int
    data_keys: _containers.RepeatedCompositeFieldContainer[RewrappedKey]
    def __init__(self, master_key: _Optional[int] = ..., data_keys: _Optional[_Iterable[_Union[RewrappedKey, _Mapping]]] = ...) -> None: ...

class SecretVersion(_message.Message):
    __slots__ = ("secret", "sealed")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    SEALED_FIELD_NUMBER: _ClassVar[int]
    secret: _secret_pb2.Secret
    sealed: SealedData
    def __init__(self, secret: _Optional[_Union[_secret_pb2.Secret, _Mapping]] = ..., sealed: _Optional[_Union[SealedData, _Mapping]] = ...) -> None: ...

class SecretRecord(_message.Message):
    __slots__ = ("secret", "sealed", "history")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    SEALED_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    secret: _secret_pb2.Secret
    sealed: SealedData
    history: _containers.RepeatedCompositeFieldContainer[SecretVersion]
    def __init__(self, secret: _Optional[_Union[_secret_pb2.Secret, _Mapping]] = ..., sealed: _Optional[_Union[SealedData, _Mapping]] = ..., history: _Optional[_Iterable[_Union[SecretVersion, _Mapping]]] = ...) -> None: ...

class PutService(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "network")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _service_pb2.ServiceSpec
    expected_revision: int
    network: str
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_service_pb2.ServiceSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., network: _Optional[str] = ...) -> None: ...

class DeleteService(_message.Message):
    __slots__ = ("namespace", "name", "expected_revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    expected_revision: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class ReportedReplica(_message.Message):
    __slots__ = ("replica_id", "status", "gone")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    status: _types_pb2.ReplicaStatus
    gone: bool
    def __init__(self, replica_id: _Optional[str] = ..., status: _Optional[_Union[_types_pb2.ReplicaStatus, _Mapping]] = ..., gone: _Optional[bool] = ...) -> None: ...

class ReportReplicas(_message.Message):
    __slots__ = ("node_id", "replicas")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    replicas: _containers.RepeatedCompositeFieldContainer[ReportedReplica]
    def __init__(self, node_id: _Optional[str] = ..., replicas: _Optional[_Iterable[_Union[ReportedReplica, _Mapping]]] = ...) -> None: ...

class PutUser(_message.Message):
    __slots__ = ("user",)
    USER_FIELD_NUMBER: _ClassVar[int]
    user: _types_pb2.User
    def __init__(self, user: _Optional[_Union[_types_pb2.User, _Mapping]] = ...) -> None: ...

class RevokeUser(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class EnrollCoordinator(_message.Message):
    __slots__ = ("token_id", "coordinator_id", "public_key_sha256", "certificate_serial", "version", "log_schema")
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SERIAL_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    coordinator_id: str
    public_key_sha256: str
    certificate_serial: str
    version: str
    log_schema: int
    def __init__(self, token_id: _Optional[str] = ..., coordinator_id: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., certificate_serial: _Optional[str] = ..., version: _Optional[str] = ..., log_schema: _Optional[int] = ...) -> None: ...

class AnnounceCoordinator(_message.Message):
    __slots__ = ("coordinator_id", "version", "log_schema", "api_addresses", "enroll_addresses", "member_address")
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    ENROLL_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: str
    version: str
    log_schema: int
    api_addresses: _containers.RepeatedScalarFieldContainer[str]
    enroll_addresses: _containers.RepeatedScalarFieldContainer[str]
    member_address: str
    def __init__(self, coordinator_id: _Optional[str] = ..., version: _Optional[str] = ..., log_schema: _Optional[int] = ..., api_addresses: _Optional[_Iterable[str]] = ..., enroll_addresses: _Optional[_Iterable[str]] = ..., member_address: _Optional[str] = ...) -> None: ...

class RemoveCoordinator(_message.Message):
    __slots__ = ("coordinator_id",)
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: str
    def __init__(self, coordinator_id: _Optional[str] = ...) -> None: ...

class RecordEvent(_message.Message):
    __slots__ = ("type", "severity", "resource", "namespace", "description", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    type: str
    severity: _types_pb2.Severity
    resource: str
    namespace: str
    description: str
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, type: _Optional[str] = ..., severity: _Optional[_Union[_types_pb2.Severity, str]] = ..., resource: _Optional[str] = ..., namespace: _Optional[str] = ..., description: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ApplyResult(_message.Message):
    __slots__ = ("accepted", "code", "message", "revision", "changed", "reason", "remedy")
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    code: str
    message: str
    revision: int
    changed: str
    reason: str
    remedy: str
    def __init__(self, accepted: _Optional[bool] = ..., code: _Optional[str] = ..., message: _Optional[str] = ..., revision: _Optional[int] = ..., changed: _Optional[str] = ..., reason: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class RememberedResult(_message.Message):
    __slots__ = ("request_id", "index", "result")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    index: int
    result: ApplyResult
    def __init__(self, request_id: _Optional[str] = ..., index: _Optional[int] = ..., result: _Optional[_Union[ApplyResult, _Mapping]] = ...) -> None: ...

class WorkloadRecord(_message.Message):
    __slots__ = ("metadata", "spec", "generation", "revision", "created_at_ms", "updated_at_ms", "deleting", "history", "rollout", "runs", "scheduled_until_ms", "last_run", "stopped_by", "stop_grace_ms", "sleep", "preparation", "stopped_containers", "regains_spread", "kept_files")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    DELETING_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_RUN_FIELD_NUMBER: _ClassVar[int]
    STOPPED_BY_FIELD_NUMBER: _ClassVar[int]
    STOP_GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    SLEEP_FIELD_NUMBER: _ClassVar[int]
    PREPARATION_FIELD_NUMBER: _ClassVar[int]
    STOPPED_CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    REGAINS_SPREAD_FIELD_NUMBER: _ClassVar[int]
    KEPT_FILES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _spec_pb2.WorkloadSpec
    generation: int
    revision: int
    created_at_ms: int
    updated_at_ms: int
    deleting: bool
    history: _containers.RepeatedCompositeFieldContainer[_types_pb2.WorkloadRevision]
    rollout: _types_pb2.RolloutProgress
    runs: _containers.RepeatedCompositeFieldContainer[_types_pb2.JobRun]
    scheduled_until_ms: int
    last_run: int
    stopped_by: _containers.RepeatedScalarFieldContainer[str]
    stop_grace_ms: int
    sleep: _sleep_pb2.WorkloadSleep
    preparation: _types_pb2.Preparation
    stopped_containers: _containers.RepeatedCompositeFieldContainer[_types_pb2.StoppedContainer]
    regains_spread: bool
    kept_files: _containers.RepeatedCompositeFieldContainer[KeptFiles]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., generation: _Optional[int] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., deleting: _Optional[bool] = ..., history: _Optional[_Iterable[_Union[_types_pb2.WorkloadRevision, _Mapping]]] = ..., rollout: _Optional[_Union[_types_pb2.RolloutProgress, _Mapping]] = ..., runs: _Optional[_Iterable[_Union[_types_pb2.JobRun, _Mapping]]] = ..., scheduled_until_ms: _Optional[int] = ..., last_run: _Optional[int] = ..., stopped_by: _Optional[_Iterable[str]] = ..., stop_grace_ms: _Optional[int] = ..., sleep: _Optional[_Union[_sleep_pb2.WorkloadSleep, _Mapping]] = ..., preparation: _Optional[_Union[_types_pb2.Preparation, _Mapping]] = ..., stopped_containers: _Optional[_Iterable[_Union[_types_pb2.StoppedContainer, _Mapping]]] = ..., regains_spread: _Optional[bool] = ..., kept_files: _Optional[_Iterable[_Union[KeptFiles, _Mapping]]] = ...) -> None: ...

class RecordPlatforms(_message.Message):
    __slots__ = ("namespace", "name", "generation", "missing", "stops")
    class MissingEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    STOPS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    generation: int
    missing: _containers.ScalarMap[str, str]
    stops: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., generation: _Optional[int] = ..., missing: _Optional[_Mapping[str, str]] = ..., stops: _Optional[_Iterable[str]] = ...) -> None: ...

class ImportedPlatform(_message.Message):
    __slots__ = ("arch", "configs", "manifests")
    ARCH_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    MANIFESTS_FIELD_NUMBER: _ClassVar[int]
    arch: str
    configs: _containers.RepeatedScalarFieldContainer[str]
    manifests: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, arch: _Optional[str] = ..., configs: _Optional[_Iterable[str]] = ..., manifests: _Optional[_Iterable[str]] = ...) -> None: ...

class ImportedImage(_message.Message):
    __slots__ = ("name", "platforms", "superseded", "revision")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PLATFORMS_FIELD_NUMBER: _ClassVar[int]
    SUPERSEDED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    name: str
    platforms: _containers.RepeatedCompositeFieldContainer[ImportedPlatform]
    superseded: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    def __init__(self, name: _Optional[str] = ..., platforms: _Optional[_Iterable[_Union[ImportedPlatform, _Mapping]]] = ..., superseded: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ...) -> None: ...

class RecordImport(_message.Message):
    __slots__ = ("name", "arch", "manifest", "replaced", "configs")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    ARCH_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    REPLACED_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    arch: str
    manifest: str
    replaced: str
    configs: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., arch: _Optional[str] = ..., manifest: _Optional[str] = ..., replaced: _Optional[str] = ..., configs: _Optional[_Mapping[str, str]] = ...) -> None: ...

class StateSnapshot(_message.Message):
    __slots__ = ("schema", "index", "term", "trust_domain", "nodes", "workloads", "replicas", "tokens", "users", "events", "results", "coordinators", "policies", "policies_revision", "secrets", "master_key", "services", "configmaps", "volumes", "networkpolicies", "hostgrants", "snapshotschedules", "disruptionbudgets", "autoscalers", "rows_index", "audit_sequence", "audit_checkpoint", "secret_tokens", "master_keys", "api_tokens", "accounts", "serviceaccounts", "quotas", "authorities", "member_certificates", "buckets", "object_ledgers", "bucket_usages", "sealed_keys", "bucket_keys", "repair_batches", "host_certificates", "storage_health", "storage_maintenance", "volume_snapshots", "volume_repositories", "storage_nodes", "workflow_versions", "live_runs", "live_run_bytes", "engine_records", "workflows", "apps", "releases", "upgrades", "coordinator_releases", "recovery_keys", "notification_channels", "alerts", "channel_deliveries", "silences", "access_devices", "access_gateways", "ingresses", "ingress_nodes", "node_ports", "restore_points", "imported_images", "fabric_protection", "proxyconfigs", "node_generations", "acme_agreements", "second_factors", "second_factor_requirements", "host_audiences")
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    TRUST_DOMAIN_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    POLICIES_REVISION_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    CONFIGMAPS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    NETWORKPOLICIES_FIELD_NUMBER: _ClassVar[int]
    HOSTGRANTS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTSCHEDULES_FIELD_NUMBER: _ClassVar[int]
    DISRUPTIONBUDGETS_FIELD_NUMBER: _ClassVar[int]
    AUTOSCALERS_FIELD_NUMBER: _ClassVar[int]
    ROWS_INDEX_FIELD_NUMBER: _ClassVar[int]
    AUDIT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    AUDIT_CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    SECRET_TOKENS_FIELD_NUMBER: _ClassVar[int]
    MASTER_KEYS_FIELD_NUMBER: _ClassVar[int]
    API_TOKENS_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    SERVICEACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    QUOTAS_FIELD_NUMBER: _ClassVar[int]
    AUTHORITIES_FIELD_NUMBER: _ClassVar[int]
    MEMBER_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    OBJECT_LEDGERS_FIELD_NUMBER: _ClassVar[int]
    BUCKET_USAGES_FIELD_NUMBER: _ClassVar[int]
    SEALED_KEYS_FIELD_NUMBER: _ClassVar[int]
    BUCKET_KEYS_FIELD_NUMBER: _ClassVar[int]
    REPAIR_BATCHES_FIELD_NUMBER: _ClassVar[int]
    HOST_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    STORAGE_HEALTH_FIELD_NUMBER: _ClassVar[int]
    STORAGE_MAINTENANCE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    VOLUME_REPOSITORIES_FIELD_NUMBER: _ClassVar[int]
    STORAGE_NODES_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    LIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    LIVE_RUN_BYTES_FIELD_NUMBER: _ClassVar[int]
    ENGINE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    APPS_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    UPGRADES_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_RELEASES_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_KEYS_FIELD_NUMBER: _ClassVar[int]
    NOTIFICATION_CHANNELS_FIELD_NUMBER: _ClassVar[int]
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    SILENCES_FIELD_NUMBER: _ClassVar[int]
    ACCESS_DEVICES_FIELD_NUMBER: _ClassVar[int]
    ACCESS_GATEWAYS_FIELD_NUMBER: _ClassVar[int]
    INGRESSES_FIELD_NUMBER: _ClassVar[int]
    INGRESS_NODES_FIELD_NUMBER: _ClassVar[int]
    NODE_PORTS_FIELD_NUMBER: _ClassVar[int]
    RESTORE_POINTS_FIELD_NUMBER: _ClassVar[int]
    IMPORTED_IMAGES_FIELD_NUMBER: _ClassVar[int]
    FABRIC_PROTECTION_FIELD_NUMBER: _ClassVar[int]
    PROXYCONFIGS_FIELD_NUMBER: _ClassVar[int]
    NODE_GENERATIONS_FIELD_NUMBER: _ClassVar[int]
    ACME_AGREEMENTS_FIELD_NUMBER: _ClassVar[int]
    SECOND_FACTORS_FIELD_NUMBER: _ClassVar[int]
    SECOND_FACTOR_REQUIREMENTS_FIELD_NUMBER: _ClassVar[int]
    HOST_AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    schema: int
    index: int
    term: int
    trust_domain: str
    nodes: _containers.RepeatedCompositeFieldContainer[_types_pb2.Node]
    workloads: _containers.RepeatedCompositeFieldContainer[WorkloadRecord]
    replicas: _containers.RepeatedCompositeFieldContainer[_types_pb2.Replica]
    tokens: _containers.RepeatedCompositeFieldContainer[_types_pb2.JoinToken]
    users: _containers.RepeatedCompositeFieldContainer[_types_pb2.User]
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    results: _containers.RepeatedCompositeFieldContainer[RememberedResult]
    coordinators: _containers.RepeatedCompositeFieldContainer[_types_pb2.Coordinator]
    policies: _containers.RepeatedCompositeFieldContainer[_policy_pb2.Policy]
    policies_revision: int
    secrets: _containers.RepeatedCompositeFieldContainer[SecretRecord]
    master_key: int
    services: _containers.RepeatedCompositeFieldContainer[_service_pb2.Service]
    configmaps: _containers.RepeatedCompositeFieldContainer[_configmap_pb2.ConfigMap]
    volumes: _containers.RepeatedCompositeFieldContainer[_volume_pb2.PersistentVolume]
    networkpolicies: _containers.RepeatedCompositeFieldContainer[_networkpolicy_pb2.NetworkPolicy]
    hostgrants: _containers.RepeatedCompositeFieldContainer[_hostgrant_pb2.HostGrant]
    snapshotschedules: _containers.RepeatedCompositeFieldContainer[_snapshotschedule_pb2.SnapshotSchedule]
    disruptionbudgets: _containers.RepeatedCompositeFieldContainer[_disruptionbudget_pb2.DisruptionBudget]
    autoscalers: _containers.RepeatedCompositeFieldContainer[_autoscaler_pb2.Autoscaler]
    rows_index: int
    audit_sequence: int
    audit_checkpoint: _containers.RepeatedCompositeFieldContainer[_audit_pb2.AuditCheckpoint]
    secret_tokens: _containers.RepeatedCompositeFieldContainer[SecretTokens]
    master_keys: _containers.RepeatedCompositeFieldContainer[_master_key_pb2.MasterKeys]
    api_tokens: _containers.RepeatedCompositeFieldContainer[_auth_pb2.ApiToken]
    accounts: _containers.RepeatedCompositeFieldContainer[_people_pb2.Account]
    serviceaccounts: _containers.RepeatedCompositeFieldContainer[_serviceaccount_pb2.ServiceAccount]
    quotas: _containers.RepeatedCompositeFieldContainer[_quota_pb2.Quota]
    authorities: _containers.RepeatedCompositeFieldContainer[_authority_pb2.Authority]
    member_certificates: _containers.RepeatedCompositeFieldContainer[_authority_pb2.MemberCertificate]
    buckets: _containers.RepeatedCompositeFieldContainer[_bucket_pb2.Bucket]
    object_ledgers: _containers.RepeatedCompositeFieldContainer[_object_log_pb2.ObjectLedger]
    bucket_usages: _containers.RepeatedCompositeFieldContainer[_object_log_pb2.BucketUsage]
    sealed_keys: _containers.RepeatedCompositeFieldContainer[_master_key_pb2.SealedKey]
    bucket_keys: _containers.RepeatedCompositeFieldContainer[_bucket_pb2.BucketKey]
    repair_batches: _containers.RepeatedCompositeFieldContainer[_repair_pb2.RepairBatch]
    host_certificates: _containers.RepeatedCompositeFieldContainer[_certificate_pb2.HostCertificate]
    storage_health: _containers.RepeatedCompositeFieldContainer[_repair_pb2.StorageHealth]
    storage_maintenance: _containers.RepeatedCompositeFieldContainer[_repair_pb2.Maintenance]
    volume_snapshots: _containers.RepeatedCompositeFieldContainer[_volumesnapshot_pb2.VolumeSnapshot]
    volume_repositories: _containers.RepeatedCompositeFieldContainer[_volumesnapshot_pb2.VolumeRepository]
    storage_nodes: _containers.RepeatedCompositeFieldContainer[_storage_pb2.StorageNode]
    workflow_versions: _containers.RepeatedCompositeFieldContainer[_run_log_pb2.WorkflowVersion]
    live_runs: _containers.RepeatedCompositeFieldContainer[_run_log_pb2.LiveRun]
    live_run_bytes: int
    engine_records: _containers.RepeatedCompositeFieldContainer[_run_log_pb2.EngineRecord]
    workflows: _containers.RepeatedCompositeFieldContainer[_workflow_pb2.StoredWorkflow]
    apps: _containers.RepeatedCompositeFieldContainer[_app_pb2.App]
    releases: _containers.RepeatedCompositeFieldContainer[_release_pb2.Release]
    upgrades: _containers.RepeatedCompositeFieldContainer[_upgrade_pb2.Upgrade]
    coordinator_releases: _containers.RepeatedCompositeFieldContainer[_upgrade_pb2.CoordinatorRelease]
    recovery_keys: _containers.RepeatedCompositeFieldContainer[_recovery_copy_pb2.RecoveryKeyRecord]
    notification_channels: _containers.RepeatedCompositeFieldContainer[_notification_pb2.NotificationChannel]
    alerts: _containers.RepeatedCompositeFieldContainer[_alert_pb2.Alert]
    channel_deliveries: _containers.RepeatedCompositeFieldContainer[_alert_pb2.ChannelDelivery]
    silences: _containers.RepeatedCompositeFieldContainer[_alert_pb2.Silence]
    access_devices: _containers.RepeatedCompositeFieldContainer[_access_pb2.AccessDevice]
    access_gateways: _containers.RepeatedCompositeFieldContainer[_access_pb2.AccessGateway]
    ingresses: _containers.RepeatedCompositeFieldContainer[_ingress_pb2.Ingress]
    ingress_nodes: _containers.RepeatedCompositeFieldContainer[_ingress_pb2.IngressNode]
    node_ports: _containers.RepeatedCompositeFieldContainer[_service_pb2.NodePorts]
    restore_points: _containers.RepeatedCompositeFieldContainer[_restore_point_pb2.RestorePoint]
    imported_images: _containers.RepeatedCompositeFieldContainer[ImportedImage]
    fabric_protection: _containers.RepeatedCompositeFieldContainer[_protection_pb2.FabricProtection]
    proxyconfigs: _containers.RepeatedCompositeFieldContainer[_proxyconfig_pb2.ProxyConfig]
    node_generations: _containers.RepeatedCompositeFieldContainer[_generation_pb2.NodeGeneration]
    acme_agreements: _containers.RepeatedCompositeFieldContainer[_certificate_pb2.AcmeAgreement]
    second_factors: _containers.RepeatedCompositeFieldContainer[_people_pb2.SecondFactor]
    second_factor_requirements: _containers.RepeatedCompositeFieldContainer[_people_pb2.SecondFactorRequirement]
    host_audiences: _containers.RepeatedCompositeFieldContainer[_exposure_pb2.HostAudience]
    def __init__(self, schema: _Optional[int] = ..., index: _Optional[int] = ..., term: _Optional[int] = ..., trust_domain: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[_types_pb2.Node, _Mapping]]] = ..., workloads: _Optional[_Iterable[_Union[WorkloadRecord, _Mapping]]] = ..., replicas: _Optional[_Iterable[_Union[_types_pb2.Replica, _Mapping]]] = ..., tokens: _Optional[_Iterable[_Union[_types_pb2.JoinToken, _Mapping]]] = ..., users: _Optional[_Iterable[_Union[_types_pb2.User, _Mapping]]] = ..., events: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ..., results: _Optional[_Iterable[_Union[RememberedResult, _Mapping]]] = ..., coordinators: _Optional[_Iterable[_Union[_types_pb2.Coordinator, _Mapping]]] = ..., policies: _Optional[_Iterable[_Union[_policy_pb2.Policy, _Mapping]]] = ..., policies_revision: _Optional[int] = ..., secrets: _Optional[_Iterable[_Union[SecretRecord, _Mapping]]] = ..., master_key: _Optional[int] = ..., services: _Optional[_Iterable[_Union[_service_pb2.Service, _Mapping]]] = ..., configmaps: _Optional[_Iterable[_Union[_configmap_pb2.ConfigMap, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[_volume_pb2.PersistentVolume, _Mapping]]] = ..., networkpolicies: _Optional[_Iterable[_Union[_networkpolicy_pb2.NetworkPolicy, _Mapping]]] = ..., hostgrants: _Optional[_Iterable[_Union[_hostgrant_pb2.HostGrant, _Mapping]]] = ..., snapshotschedules: _Optional[_Iterable[_Union[_snapshotschedule_pb2.SnapshotSchedule, _Mapping]]] = ..., disruptionbudgets: _Optional[_Iterable[_Union[_disruptionbudget_pb2.DisruptionBudget, _Mapping]]] = ..., autoscalers: _Optional[_Iterable[_Union[_autoscaler_pb2.Autoscaler, _Mapping]]] = ..., rows_index: _Optional[int] = ..., audit_sequence: _Optional[int] = ..., audit_checkpoint: _Optional[_Iterable[_Union[_audit_pb2.AuditCheckpoint, _Mapping]]] = ..., secret_tokens: _Optional[_Iterable[_Union[SecretTokens, _Mapping]]] = ..., master_keys: _Optional[_Iterable[_Union[_master_key_pb2.MasterKeys, _Mapping]]] = ..., api_tokens: _Optional[_Iterable[_Union[_auth_pb2.ApiToken, _Mapping]]] = ..., accounts: _Optional[_Iterable[_Union[_people_pb2.Account, _Mapping]]] = ..., serviceaccounts: _Optional[_Iterable[_Union[_serviceaccount_pb2.ServiceAccount, _Mapping]]] = ..., quotas: _Optional[_Iterable[_Union[_quota_pb2.Quota, _Mapping]]] = ..., authorities: _Optional[_Iterable[_Union[_authority_pb2.Authority, _Mapping]]] = ..., member_certificates: _Optional[_Iterable[_Union[_authority_pb2.MemberCertificate, _Mapping]]] = ..., buckets: _Optional[_Iterable[_Union[_bucket_pb2.Bucket, _Mapping]]] = ..., object_ledgers: _Optional[_Iterable[_Union[_object_log_pb2.ObjectLedger, _Mapping]]] = ..., bucket_usages: _Optional[_Iterable[_Union[_object_log_pb2.BucketUsage, _Mapping]]] = ..., sealed_keys: _Optional[_Iterable[_Union[_master_key_pb2.SealedKey, _Mapping]]] = ..., bucket_keys: _Optional[_Iterable[_Union[_bucket_pb2.BucketKey, _Mapping]]] = ..., repair_batches: _Optional[_Iterable[_Union[_repair_pb2.RepairBatch, _Mapping]]] = ..., host_certificates: _Optional[_Iterable[_Union[_certificate_pb2.HostCertificate, _Mapping]]] = ..., storage_health: _Optional[_Iterable[_Union[_repair_pb2.StorageHealth, _Mapping]]] = ..., storage_maintenance: _Optional[_Iterable[_Union[_repair_pb2.Maintenance, _Mapping]]] = ..., volume_snapshots: _Optional[_Iterable[_Union[_volumesnapshot_pb2.VolumeSnapshot, _Mapping]]] = ..., volume_repositories: _Optional[_Iterable[_Union[_volumesnapshot_pb2.VolumeRepository, _Mapping]]] = ..., storage_nodes: _Optional[_Iterable[_Union[_storage_pb2.StorageNode, _Mapping]]] = ..., workflow_versions: _Optional[_Iterable[_Union[_run_log_pb2.WorkflowVersion, _Mapping]]] = ..., live_runs: _Optional[_Iterable[_Union[_run_log_pb2.LiveRun, _Mapping]]] = ..., live_run_bytes: _Optional[int] = ..., engine_records: _Optional[_Iterable[_Union[_run_log_pb2.EngineRecord, _Mapping]]] = ..., workflows: _Optional[_Iterable[_Union[_workflow_pb2.StoredWorkflow, _Mapping]]] = ..., apps: _Optional[_Iterable[_Union[_app_pb2.App, _Mapping]]] = ..., releases: _Optional[_Iterable[_Union[_release_pb2.Release, _Mapping]]] = ..., upgrades: _Optional[_Iterable[_Union[_upgrade_pb2.Upgrade, _Mapping]]] = ..., coordinator_releases: _Optional[_Iterable[_Union[_upgrade_pb2.CoordinatorRelease, _Mapping]]] = ..., recovery_keys: _Optional[_Iterable[_Union[_recovery_copy_pb2.RecoveryKeyRecord, _Mapping]]] = ..., notification_channels: _Optional[_Iterable[_Union[_notification_pb2.NotificationChannel, _Mapping]]] = ..., alerts: _Optional[_Iterable[_Union[_alert_pb2.Alert, _Mapping]]] = ..., channel_deliveries: _Optional[_Iterable[_Union[_alert_pb2.ChannelDelivery, _Mapping]]] = ..., silences: _Optional[_Iterable[_Union[_alert_pb2.Silence, _Mapping]]] = ..., access_devices: _Optional[_Iterable[_Union[_access_pb2.AccessDevice, _Mapping]]] = ..., access_gateways: _Optional[_Iterable[_Union[_access_pb2.AccessGateway, _Mapping]]] = ..., ingresses: _Optional[_Iterable[_Union[_ingress_pb2.Ingress, _Mapping]]] = ..., ingress_nodes: _Optional[_Iterable[_Union[_ingress_pb2.IngressNode, _Mapping]]] = ..., node_ports: _Optional[_Iterable[_Union[_service_pb2.NodePorts, _Mapping]]] = ..., restore_points: _Optional[_Iterable[_Union[_restore_point_pb2.RestorePoint, _Mapping]]] = ..., imported_images: _Optional[_Iterable[_Union[ImportedImage, _Mapping]]] = ..., fabric_protection: _Optional[_Iterable[_Union[_protection_pb2.FabricProtection, _Mapping]]] = ..., proxyconfigs: _Optional[_Iterable[_Union[_proxyconfig_pb2.ProxyConfig, _Mapping]]] = ..., node_generations: _Optional[_Iterable[_Union[_generation_pb2.NodeGeneration, _Mapping]]] = ..., acme_agreements: _Optional[_Iterable[_Union[_certificate_pb2.AcmeAgreement, _Mapping]]] = ..., second_factors: _Optional[_Iterable[_Union[_people_pb2.SecondFactor, _Mapping]]] = ..., second_factor_requirements: _Optional[_Iterable[_Union[_people_pb2.SecondFactorRequirement, _Mapping]]] = ..., host_audiences: _Optional[_Iterable[_Union[_exposure_pb2.HostAudience, _Mapping]]] = ...) -> None: ...
