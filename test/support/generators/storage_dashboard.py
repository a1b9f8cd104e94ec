"""Defines the Grafana dashboard of the object store."""

from typing import Final

from cloudless.testing.generators.panels import Dashboard, Panel, by_instance, stat
from cloudless.testing.generators.promql import RATE, quantiles, rates


def _max_stat(title: str, series: str, *limits: float) -> Panel:
    return stat(title, f"max({series})", *limits)


STORAGE: Final = Dashboard(
    name="storage",
    title="Object store",
    rows={
        "Summary": [
            _max_stat("Holders online", 'cloudless_storage_fabric_holders{state="online"}'),
            _max_stat("Chunks", 'cloudless_storage_chunks{condition="total"}'),
            _max_stat("Degraded chunks", 'cloudless_storage_chunks{condition="degraded"}', 1),
            _max_stat("Unavailable chunks", 'cloudless_storage_chunks{condition="unavailable"}', 1, 1),
            _max_stat("Lost chunks", 'cloudless_storage_chunks{condition="lost"}', 1, 1),
            _max_stat("Collection suspended", "cloudless_storage_collection_suspended", 1),
        ],
        "Durability and repair": [
            Panel(
                "Node losses survived",
                {"{{bucket}}": "min by (bucket) (cloudless_storage_survivable_node_losses)"},
                about="Counts the copies on online nodes. -1: some data cannot be read.",
            ),
            Panel("Chunks awaiting repair", {"{{work}}": "max by (work) (cloudless_storage_repair_pending_chunks)"}),
            Panel("Repair tasks", rates("cloudless_storage_repair_tasks_total", "result"), "ops"),
            by_instance("Repair traffic", f"rate(cloudless_storage_repair_bytes_total{RATE})", "Bps"),
            by_instance("Scrubbing", f"rate(cloudless_storage_scrubbed_bytes_total{RATE})", "Bps"),
            Panel("Files that differed from the metadata", rates("cloudless_storage_compared_files_total", "outcome")),
        ],
        "Holders": [
            Panel("Space", {"{{kind}}": "max by (kind) (cloudless_storage_fabric_bytes)"}, "bytes"),
            by_instance(
                "Use of the lent space",
                "cloudless_storage_holder_used_bytes / (cloudless_storage_holder_capacity_bytes > 0)",
                "percentunit",
            ),
            by_instance(
                "Trash", "cloudless_storage_holder_trash_bytes", "bytes", about="Purged when its space is needed."
            ),
            by_instance("Chunks written", f"rate(cloudless_storage_holder_written_bytes_total{RATE})", "Bps"),
            by_instance("Chunks read", f"rate(cloudless_storage_holder_read_bytes_total{RATE})", "Bps"),
            by_instance("Damaged copies in an hour", "increase(cloudless_storage_holder_damaged_total[1h])"),
        ],
        "S3": [
            Panel("S3 requests", rates("cloudless_s3_requests_total", "operation"), "reqps"),
            Panel("S3 responses", rates("cloudless_s3_requests_total", "status"), "reqps"),
            Panel("S3 latency", quantiles("cloudless_s3_request_duration_seconds", "operation", shares=(0.95,)), "s"),
            Panel("S3 traffic", rates("cloudless_s3_bytes_total", "direction"), "Bps"),
            by_instance("S3 connections", "cloudless_s3_connections"),
            Panel("Metadata changes", rates("cloudless_storage_metadata_changes_total", "result"), "ops"),
        ],
        "Volume snapshots": [
            Panel("Snapshot tasks", rates("cloudless_volume_tasks_total", "task", "result"), "ops"),
            Panel("Snapshot traffic", rates("cloudless_volume_transferred_bytes_total", "task"), "Bps"),
            Panel("Time frozen", quantiles("cloudless_volume_freeze_duration_seconds"), "s"),
            Panel(
                "Age of the latest snapshot",
                {"{{namespace}}/{{volume}}": "cloudless_volume_snapshot_age_seconds"},
                "s",
                width=12,
            ),
            Panel("Volume transfers", {"{{kind}} {{phase}}": "cloudless_volume_transfers > 0"}, width=12),
        ],
    },
)
