"""Defines the metrics that several agent modules update. Label cardinality is bounded: no label names a replica or
node."""

from prometheus_client import Counter, Gauge, Histogram

from cloudless.agent.core.probes import ProbeKind
from cloudless.observe.counters import from_zero

CONTAINERS = Gauge("cloudless_containers", "Containers on this node, by state.", ["state"])
RESTARTS = Counter(
    "cloudless_replica_restarts_total", "Container restarts, by the reason for the last exit.", ["reason"]
)
PROBE_FAILURES = from_zero(Counter("cloudless_probe_failures_total", "Failed health checks.", ["type"]), *ProbeKind)
OPERATIONS = Counter("cloudless_container_operations_total", "Runtime operations.", ["operation", "result"])
OPERATION_SECONDS = Histogram(
    "cloudless_container_operation_duration_seconds",
    "Duration of runtime operations.",
    ["operation"],
    buckets=(0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60),
)
SESSION_CONNECTED = Gauge("cloudless_session_connected", "1 while this agent has a session with a coordinator.")
SESSION_CONNECTS = Counter("cloudless_session_connects_total", "Attempts to open a session.", ["result"])
SESSION_RTT = Gauge("cloudless_session_rtt_seconds", "Round-trip time of the last heartbeat.")
CHANNELS = Gauge("cloudless_agent_channels", "Open logs, exec and import channels.", ["kind"])

# These belong to subsystems that are loaded on use. They are here so that every agent serves them from its start.
IMAGE_SERVED_BYTES = Counter("cloudless_image_served_bytes_total", "Image bytes served to other nodes.")
LOG_SKIPPED_BYTES = Counter(
    "cloudless_log_shipping_skipped_bytes_total",
    "Replica output that was not shipped because of the rate limit or log rotation.",
)
LOG_LINES = Counter(
    "cloudless_log_shipping_lines_total",
    "Lines of replica output, by destination and result: delivered, rejected (at least in part) or dropped.",
    ["destination", "result"],
)
LOG_BUFFER_BYTES = Gauge(
    "cloudless_log_shipping_buffer_bytes", "Disk space of undelivered replica output.", ["destination"]
)
VOLUME_TASKS = Counter("cloudless_volume_tasks_total", "Finished snapshot tasks of this node.", ["task", "result"])
VOLUME_TRANSFERRED_BYTES = Counter(
    "cloudless_volume_transferred_bytes_total", "Bytes that finished snapshot tasks sent and received.", ["task"]
)
VOLUME_FREEZE_SECONDS = Histogram(
    "cloudless_volume_freeze_duration_seconds",
    "Longest time for which a snapshot held the writes to a volume.",
    buckets=(0.01, 0.05, 0.25, 1, 2.5, 10, 60),
)
