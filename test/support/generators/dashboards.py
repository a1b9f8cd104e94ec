"""Defines the Grafana dashboards: their rows, panels and queries.

`make docs` writes them to deployments/grafana/dashboards. A test runs every query against a real Prometheus that
scrapes a running fabric.
"""

import json
import sys
from pathlib import Path
from typing import Final

from cloudless.testing.generators.ingress_panels import INGRESS_ROW
from cloudless.testing.generators.panels import Dashboard, Panel, build, by_instance, stat
from cloudless.testing.generators.promql import RATE, per_second, quantiles, rates
from cloudless.testing.generators.storage_dashboard import STORAGE
from cloudless.testing.generators.workflows_dashboard import WORKFLOWS

FABRIC: Final = Dashboard(
    name="fabric",
    title="Fabric",
    rows={
        "Summary": [
            stat("Nodes ready", 'sum(cloudless_nodes{state="Ready"})'),
            stat("Nodes unreachable or lost", 'sum(cloudless_nodes{state=~"Unreachable|Lost"})', 1),
            stat("Replicas ready", 'sum(cloudless_replicas{phase="Ready"})'),
            stat("Pending replicas", 'sum(cloudless_replicas{phase="Pending"})', 1),
            stat(
                "Services below desired replicas",
                "count(cloudless_workload_replicas_ready < cloudless_workload_replicas_desired) or vector(0)",
                1,
            ),
            stat("Alerts", 'count(ALERTS{alertstate="firing"}) or vector(0)', 1, 3),
        ],
        "Capacity": [
            Panel("CPU", {"{{amount}}": "sum by (amount) (cloudless_cpu_cores)"}, about="Cores of the ready nodes."),
            Panel("Memory", {"{{amount}}": "sum by (amount) (cloudless_memory_bytes)"}, "bytes"),
            Panel("Storage", {"{{amount}}": "sum by (amount) (cloudless_storage_bytes)"}, "bytes"),
        ],
        "Inventory": [
            Panel("Nodes", {"{{state}}": "sum by (state) (cloudless_nodes)"}, stacked=True),
            Panel("Replicas", {"{{phase}}": "sum by (phase) (cloudless_replicas) > 0"}, stacked=True),
            Panel("Workloads", {"{{phase}}": "sum by (phase) (cloudless_workloads) > 0"}, stacked=True),
        ],
        "Coordinators": [
            Panel("Requests", rates("cloudless_grpc_requests_total", "code"), "reqps", stacked=True),
            Panel("Request latency", quantiles("cloudless_grpc_request_duration_seconds"), "s"),
            by_instance("Agents connected", "cloudless_sessions", stacked=True),
            by_instance("Heartbeats", f"rate(cloudless_heartbeats_total{RATE})", "ops"),
            Panel("Sessions ended", rates("cloudless_sessions_ended_total", "cause"), "ops"),
            by_instance(
                "Event loop lag",
                "instance:cloudless_event_loop_lateness_seconds:p99_rate5m",
                "s",
                about="99th percentile of the delay before a due callback runs.",
                limits=(0.1, 0.5),
            ),
        ],
    },
)

_NODE: Final = '{node=~"$node"}'
NODES: Final = Dashboard(
    name="nodes",
    title="Nodes and devices",
    variables={"node": "cloudless_node_info"},
    rows={
        "Nodes": [
            Panel(
                "Devices",
                {
                    "Ready": f"max by (node, region, zone, device_class, version) (cloudless_node_info{_NODE}"
                    " * on (node) group_left () max by (node) (cloudless_node_ready))",
                    "Availability": f"max by (node) (cloudless_node_available_ratio{_NODE})",
                    "CPU reserved": 'max by (node) (cloudless_node_cpu_cores{node=~"$node", amount="reserved"})',
                    "CPU offered": 'max by (node) (cloudless_node_cpu_cores{node=~"$node", amount="offered"})',
                    "Memory reserved": 'max by (node) (cloudless_node_memory_bytes{node=~"$node", amount="reserved"})',
                    "Memory offered": 'max by (node) (cloudless_node_memory_bytes{node=~"$node", amount="offered"})',
                },
                kind="table",
                units={"Availability": "percentunit", "Memory reserved": "bytes", "Memory offered": "bytes"},
                about="Availability: the fraction of time that the device is online, weighted towards recent history.",
                width=24,
            )
        ],
        "Links": [
            Panel("Heartbeat age", {"{{node}}": f"cloudless_node_heartbeat_age_seconds{_NODE}"}, "s"),
            Panel("Round-trip time to coordinator", {"{{node}}": f"cloudless_node_rtt_seconds{_NODE}"}, "s"),
            Panel(
                "Nodes marked unreachable or lost",
                {"{{state}}": "sum by (state) (increase(cloudless_node_transitions_total[1h]))"},
                about="In the preceding hour.",
            ),
        ],
        "Usage": [
            Panel("CPU used", {"{{node}}": 'cloudless_node_cpu_cores{node=~"$node", amount="used"}'}),
            Panel("Memory used", {"{{node}}": 'cloudless_node_memory_bytes{node=~"$node", amount="used"}'}, "bytes"),
            Panel("Battery", {"{{node}}": f"cloudless_node_battery_ratio{_NODE}"}, "percentunit"),
        ],
        "Agent metrics (scraped devices only)": [
            Panel("Resource pressure", {"{{instance}} {{resource}}": "cloudless_node_pressure"}, limits=(1,)),
            by_instance(
                "Accepting work", "cloudless_owner_accepting", about="0: the owner's terms currently forbid new work."
            ),
            by_instance("Connected", "cloudless_session_connected"),
        ],
    },
)

SCHEDULING: Final = Dashboard(
    name="scheduling",
    title="Scheduling",
    rows={
        "Decisions": [
            Panel("Scheduling decisions", rates("cloudless_scheduling_decisions_total", "result"), "ops"),
            Panel("Reconcile duration", quantiles("cloudless_reconcile_duration_seconds"), "s", limits=(0.02,)),
            by_instance("Reconcile queue depth", "cloudless_reconcile_queue_depth"),
            Panel("Plans", rates("cloudless_reconcile_total", "result"), "ops", about="Settled: no change was needed."),
            Panel(
                "Score of the chosen nodes",
                {
                    "{{term}}": f"sum by (term) ({per_second('cloudless_scheduling_score_sum')})"
                    f" / sum by (term) ({per_second('cloudless_scheduling_score_count')})"
                },
                about="Mean of each score term, before weighting.",
            ),
            Panel("Preemptions", {"replicas": f"sum(rate(cloudless_scheduling_preemptions_total{RATE}))"}, "ops"),
        ],
        "Results": [
            Panel("Replica start latency", quantiles("cloudless_replica_start_seconds"), "s"),
            Panel("Pending replicas", {"replicas": 'sum(cloudless_replicas{phase="Pending"})'}, limits=(1,)),
            Panel(
                "Reserved",
                {"CPU": "fabric:cloudless_cpu_reserved:ratio", "memory": "fabric:cloudless_memory_reserved:ratio"},
                "percentunit",
                limits=(0.8, 0.9),
            ),
        ],
    },
)

_WORKLOAD: Final = '{namespace=~"$namespace", workload=~"$workload"}'
WORKLOADS: Final = Dashboard(
    name="workloads",
    title="Workloads",
    variables={"namespace": "cloudless_workload_replicas_desired", "workload": "cloudless_workload_replicas_desired"},
    rows={
        "Services": [
            Panel(
                "Replicas",
                {
                    "Ready": f"max by (namespace, workload) (cloudless_workload_replicas_ready{_WORKLOAD})",
                    "Desired": f"max by (namespace, workload) (cloudless_workload_replicas_desired{_WORKLOAD})",
                },
                kind="table",
                width=12,
            ),
            Panel(
                "Missing replicas",
                {
                    "{{namespace}}/{{workload}}": f"cloudless_workload_replicas_desired{_WORKLOAD}"
                    f" - cloudless_workload_replicas_ready{_WORKLOAD}"
                },
                limits=(1,),
                width=12,
            ),
        ],
        "Containers (scraped devices only)": [
            Panel("Containers", {"{{state}}": "sum by (state) (cloudless_containers)"}, stacked=True),
            Panel("Restarts", {"{{instance}} {{reason}}": per_second("cloudless_replica_restarts_total")}, "ops"),
            Panel("Failed health checks", rates("cloudless_probe_failures_total", "type"), "ops"),
            Panel("Evictions", rates("cloudless_evictions_total", "resource"), "ops"),
            by_instance("Replicas with an expired lease", "cloudless_replicas_lease_expired", limits=(1,)),
            Panel("Open logs, exec and copy streams", {"{{instance}} {{kind}}": "cloudless_agent_channels"}),
        ],
    },
)

RAFT: Final = Dashboard(
    name="raft",
    title="Replicated log",
    rows={
        "Leader election": [
            by_instance("Leader", 'cloudless_raft_state{state="leader"}', stacked=True),
            by_instance("Term", "cloudless_raft_term"),
            by_instance("Leader changes", "increase(cloudless_raft_leader_changes_total[1h])", limits=(4,)),
        ],
        "Writes": [
            by_instance("Writes", f"rate(cloudless_raft_commit_duration_seconds_count{RATE})", "ops"),
            Panel("Write latency", quantiles("cloudless_raft_commit_duration_seconds"), "s", limits=(1,)),
            Panel(
                "Fsync latency",
                quantiles("cloudless_raft_fsync_duration_seconds", "instance", shares=(0.99,)),
                "s",
                limits=(0.25,),
            ),
            Panel("Apply latency", quantiles("cloudless_raft_apply_duration_seconds"), "s"),
            by_instance("Writes forwarded to the leader", f"rate(cloudless_raft_forwarded_total{RATE})", "ops"),
            Panel(
                "Replication lag",
                {"{{member}}": "cloudless_raft_peer_lag_entries"},
                about="Unacknowledged entries per coordinator.",
            ),
        ],
        "Storage and transport": [
            by_instance("Free disk space for the log", "cloudless_raft_disk_free_bytes", "bytes"),
            by_instance("Latest snapshot size", "cloudless_raft_snapshot_size_bytes", "bytes"),
            Panel("Traffic between coordinators", rates("cloudless_raft_transport_bytes_total", "direction"), "Bps"),
        ],
    },
)

_AGENT: Final = '{instance=~"$instance"}'
NETWORK: Final = Dashboard(
    name="network",
    title="Network and services",
    variables={"instance": 'up{component="agent"}'},
    rows={
        "Between nodes": [
            Panel(
                "Peers by path type",
                {"{{kind}}": f"sum by (kind) (cloudless_network_paths{_AGENT})"},
                stacked=True,
                about="Direct, through a NAT by hole punching (punched), or through a relay.",
            ),
            Panel(
                "Replica traffic",
                rates("cloudless_network_bytes_total", "direction", where=_AGENT),
                "Bps",
            ),
            Panel(
                "Dropped packets",
                rates("cloudless_network_packets_dropped_total", "cause", where=_AGENT),
                "pps",
            ),
        ],
        "Overlay and NAT": [
            Panel(
                "Handshakes",
                rates("cloudless_network_handshakes_total", "result", where=_AGENT),
                "ops",
            ),
            by_instance(
                "Unreachable peers",
                f"cloudless_network_unreached{_AGENT}",
                about="As of the last attempt. `cloudlessctl network doctor` reports the cause.",
            ),
            Panel(
                "Packet loss between nodes",
                {
                    "{{instance}}": f"rate(cloudless_network_packets_lost_total{_AGENT}{RATE})"
                    f" / clamp_min(rate(cloudless_network_packets_sent_total{_AGENT}{RATE}), 1)"
                },
                "percentunit",
                limits=(0.01, 0.05),
            ),
            Panel(
                "Round-trip time between nodes",
                quantiles("cloudless_network_rtt_seconds", "kind", where=_AGENT),
                "s",
                width=12,
            ),
            Panel(
                "NATs",
                {"{{kind}}": f"sum by (kind) (cloudless_network_nat{_AGENT})"},
                stacked=True,
                about="Nodes by NAT type. Nodes behind symmetric NATs reach each other through relays.",
                width=12,
            ),
        ],
        "Services": [
            by_instance("Services", "cloudless_services"),
            Panel(
                "Service programming latency",
                quantiles("cloudless_services_programmed_seconds", where=_AGENT),
                "s",
            ),
            Panel(
                "DNS queries",
                rates("cloudless_dns_questions_total", "source", where=_AGENT),
                "reqps",
            ),
        ],
        "Ingress": INGRESS_ROW,
        "Replicas": [
            Panel(
                "Replica network setup latency",
                quantiles("cloudless_network_setup_seconds", where=_AGENT),
                "s",
            ),
            by_instance("Addresses in use", f"cloudless_network_addresses_used{_AGENT}"),
            by_instance(
                "Egress denials",
                f"rate(cloudless_egress_denied_total{_AGENT}{RATE})",
                "pps",
                about="Packets denied by workloads' egress rules. The agents' logs list the destinations.",
            ),
        ],
    },
)

RUNTIME: Final = Dashboard(
    name="runtime",
    title="Runtime and policy",
    rows={
        "Containers": [
            Panel(
                "Operations",
                rates("cloudless_container_operations_total", "operation", "result"),
                "ops",
            ),
            Panel(
                "Operation latency",
                quantiles("cloudless_container_operation_duration_seconds", "operation", shares=(0.95,)),
                "s",
            ),
        ],
        "Images": [
            Panel("Pulls", rates("cloudless_image_pulls_total", "result"), "ops"),
            Panel("Pull traffic by source", rates("cloudless_image_pulled_bytes_total", "source"), "Bps"),
            by_instance("Traffic served to other nodes", f"rate(cloudless_image_served_bytes_total{RATE})", "Bps"),
        ],
        "Persistent volumes": [
            Panel("Volumes", {"{{phase}}": "sum by (phase) (cloudless_volumes)"}, width=12),
            Panel(
                "Volume use",
                {
                    "{{namespace}}/{{volume}}": 'cloudless_volume_bytes{amount="used"}'
                    ' / ignoring (amount) cloudless_volume_bytes{amount="size"}'
                },
                "percentunit",
                width=12,
            ),
        ],
        "Policy and identity": [
            stat("Active policies", "sum(cloudless_policies)"),
            Panel("Policy evaluations", rates("cloudless_policy_evaluations_total", "result"), "ops", width=10),
            Panel("Authentication failures", rates("cloudless_auth_failed_total", "reason"), "ops", width=10),
            by_instance(
                "Time to certificate expiry",
                "cloudless_certificate_expiry_timestamp_seconds - time()",
                "s",
                about="Certificates are renewed at two thirds of their lifetime.",
                width=12,
            ),
            Panel("Certificates issued", rates("cloudless_certificates_issued_total", "kind"), "ops", width=12),
            by_instance("Audit records", "cloudless_audit_records", width=12),
            by_instance("Audit records waiting", "cloudless_audit_queued_records", width=12),
        ],
        "Processes": [
            by_instance("CPU", f'rate(process_cpu_seconds_total{{job="cloudless"}}{RATE})', "percentunit"),
            by_instance("Memory", 'process_resident_memory_bytes{job="cloudless"}', "bytes"),
            by_instance("Open files", 'process_open_fds{job="cloudless"}'),
        ],
    },
)

DASHBOARDS: Final = (FABRIC, NODES, SCHEDULING, WORKLOADS, RAFT, NETWORK, RUNTIME, STORAGE, WORKFLOWS)


def main(folder: Path) -> None:
    """Writes each dashboard as a JSON file into the directory."""
    for dashboard in DASHBOARDS:
        text = json.dumps(build(dashboard), indent=2, ensure_ascii=False)
        (folder / f"{dashboard.name}.json").write_text(text + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
