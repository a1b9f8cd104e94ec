import pytest

from cloudless.api.v1 import log_pb2
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.commands import NoOp, ScaleWorkload
from cloudless.coordinator.fsm.log_entry import Entry, decode, encode
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.core.oldest_release import OLDEST_SCHEMA


def test_each_field_of_the_oneof_has_exactly_one_command_and_one_apply_function():
    messages = [field.message_type.name for field in log_pb2.RaftEntry.DESCRIPTOR.oneofs_by_name["command"].fields]
    assert sorted(cls.__name__ for cls in COMMANDS) == sorted(messages)
    assert len({declared.apply for declared in COMMANDS.values()}) == len(messages)


def test_no_command_is_newer_than_the_schema_that_this_version_announces():
    assert [cls for cls, declared in COMMANDS.items() if not 1 <= declared.since <= schemas.SCHEMA] == []


def test_tags_are_permanent():
    numbers = {f.name: f.number for f in log_pb2.RaftEntry.DESCRIPTOR.oneofs_by_name["command"].fields}
    assert numbers == {
        "change_objects": 120, "empty_object_trash": 121, "purge_bucket_rows": 122, "set_expiry_time": 123,
        "batch": 240, "put_app": 241, "add_app_revision": 242, "delete_app": 243, "record_pulled_images": 244,
        "no_op": 10, "create_token": 11, "revoke_token": 12, "enroll_node": 13, "renew_certificate": 14,
        "update_node": 15, "remove_node": 16, "report_node": 17, "put_workload": 18, "scale_workload": 19,
        "delete_workload": 20, "apply_plan": 21, "report_replicas": 22, "put_user": 23, "revoke_user": 24,
        "restart_workload": 25, "enroll_coordinator": 26, "announce_coordinator": 27, "remove_coordinator": 28,
        "record_event": 29, "control_rollout": 30, "start_run": 31, "put_policy": 32, "delete_policy": 33,
        "put_secret": 34, "delete_secret": 35, "rotate_master_key": 36,
        "put_service": 37, "delete_service": 38, "report_network": 39,
        "put_config_map": 40, "delete_config_map": 41, "put_volume": 42, "delete_volume": 43,
        "put_snapshot_schedule": 238, "delete_snapshot_schedule": 239, "begin_snapshot_check": 252,
        "put_host_grant": 248, "delete_host_grant": 249, "put_proxy_config": 52, "delete_proxy_config": 53,
        "put_network_policy": 44, "delete_network_policy": 45, "put_disruption_budget": 46,
        "delete_disruption_budget": 47, "put_autoscaler": 48, "delete_autoscaler": 49,
        "put_volume_snapshot": 158, "delete_volume_snapshot": 159, "schedule_volume_snapshot": 160,
        "begin_volume_snapshot": 161, "fail_volume_snapshot": 162, "record_volume_task": 163, "retry_volume_fill": 164,
        "prune_volume_repository": 165, "start_volume_transfer": 166, "advance_volume_transfer": 167,
        "invite_user": 64, "put_password": 65, "close_account": 66, "reopen_account": 67,
        "revoke_credentials": 85, "record_generation": 86, "accept_older_state": 87,
        "keep_volume_copy": 168, "set_default_protection": 70, "lease_volume_repository": 60,
        "put_second_factor": 214, "try_second_factor": 215, "delete_second_factor": 216,
        "set_second_factor_requirement": 217,
        "set_host_audience": 192, "record_restore_points": 188,
        "set_acme_agreement": 193, "begin_volume_scrub": 229, "fail_volume_scrub": 230,
        "record_read_back": 227, "set_repository_keepers": 228, "advance_snapshot_upload": 225,
        "set_offsite_target": 61, "record_saved_apps": 62, "record_repository_password": 63,
        "record_saved_copies": 111, "suspend_offsite_target": 112,
        "amend_generation": 220, "stop_workloads": 250, "start_workloads": 251, "change_sleep": 233,
        "request_app_sync": 246, "record_app_git": 247, "advance_app_update": 245,
        "advance_preparation": 253, "judge_app_revision": 254, "record_import": 237, "record_platforms": 221,
        "put_release": 210, "advance_upgrade": 211, "report_coordinator_release": 212,
        "set_recovery_key": 213,
        "put_notification_channel": 196, "delete_notification_channel": 197, "report_channel_heartbeat": 198,
        "update_alerts": 199, "record_delivery": 200, "put_silence": 201, "remove_silence": 202,
        "add_access_device": 234, "revoke_access_device": 235, "report_access_gateway": 236,
        "report_volumes": 50, "report_autoscaler": 51,
        "record_audit": 76, "checkpoint_audit": 77, "reset_audit": 78,
        "create_access_token": 80, "use_access_token": 81, "revoke_access_tokens": 82,
        "offer_external_key": 90, "report_master_key": 91, "begin_rotation": 92, "reseal_secrets": 93,
        "finish_rotation": 94, "put_host_certificate": 194, "serve_challenges": 195,
        "create_api_token": 95, "revoke_api_token": 96, "put_service_account": 97, "delete_service_account": 98,
        "end_console_sessions": 176,
        "put_ingress": 189, "delete_ingress": 190, "report_ingress": 191, "report_node_ports": 231,
        "advance_volume_standby": 232,
        "import_volume_snapshot": 222,
        "put_quota": 105, "delete_quota": 106, "pause_workloads": 107,
        "start_authority_rotation": 115, "acknowledge_authority": 116, "finish_authority_rotation": 117,
        "abort_authority_rotation": 118, "record_certificates": 119,
        "put_bucket": 130, "delete_bucket": 131, "configure_bucket": 132, "add_bucket_key": 133,
        "remove_bucket_key": 134, "record_bucket_snapshots": 226,
        "report_storage_node": 138, "mark_storage_node": 139, "remove_storage_node": 140,
        "assign_repair": 142, "finish_repair": 143, "drop_copies": 144, "correct_copies": 145, "begin_sweep": 146,
        "request_maintenance": 147, "record_scrub": 148, "record_storage_health": 149,
        "record_last_lines": 208,
        "change_runs": 170, "put_workflow": 171, "delete_workflow": 172, "delete_runs": 175, "record_step_logs": 183,
    }  # fmt: skip


def test_a_command_without_fields_survives_the_wire():
    entry = Entry(OLDEST_SCHEMA, "r1", 7, "system/leader", NoOp())
    assert decode(encode(entry)) == entry


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "schema 0"),
        (b"\xff\xff\xff", "not a log entry"),
        (log_pb2.RaftEntry(schema=schemas.SCHEMA + 1).SerializeToString(), f"schema {schemas.SCHEMA + 1}"),
        (log_pb2.RaftEntry(schema=1, actor="a").SerializeToString(), "no command"),
        # field 1001, from a later version
        (log_pb2.RaftEntry(schema=1).SerializeToString() + b"\xca\x3e\x01x", "no command"),
        (encode(Entry(1, "", 0, "", ScaleWorkload("ns", "web", 3)))[:-1], "not a log entry"),
    ],
)
def test_decode_rejects_invalid_entries_with_the_cause(data, why):
    with pytest.raises(ValueError, match=why):
        decode(data)


def test_a_number_that_does_not_fit_its_field_is_refused_before_it_is_proposed():
    with pytest.raises(ValueError, match="out of range"):
        encode(Entry(1, "", 0, "", ScaleWorkload("ns", "web", 2**31)))
