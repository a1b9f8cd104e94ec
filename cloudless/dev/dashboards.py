"""Defines the Grafana dashboards: their rows, panels and queries.

`make docs` writes them to deployments/grafana/dashboards (`python -m cloudless.dev.dashboards DIRECTORY`). A test runs
every query against a real Prometheus that scrapes a running fabric.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Final

from cloudless.dev.ingress_panels import INGRESS_ROW
from cloudless.dev.panels import Dashboard, Panel, build
from cloudless.dev.promql import RATE, quantiles, rates
from cloudless.dev.storage_dashboard import STORAGE
from cloudless.dev.workflows_dashboard import WORKFLOWS

FABRIC: Final = Dashboard(
    name="fabric",
    title="Fabric",
    variables={},
    rows={
        "Summary": [
            Panel("Nodes ready", {"": 'sum(cloudless_nodes{state="Ready"})'}, kind="stat", width=4),
            Panel(
                "Nodes unreachable or lost",
                {"": 'sum(cloudless_nodes{state=~"Unreachable|Lost"})'},
                kind="stat",
                limits=(1,),
                width=4,
            ),
            Panel("Replicas ready", {"": 'sum(cloudless_replicas{phase="Ready"})'}, kind="stat", width=4),
            Panel(
                "Pending replicas",
                {"": 'sum(cloudless_replicas{phase="Pending"})'},
                kind="stat",
                limits=(1,),
                width=4,
            ),
            Panel(
                "Services below desired replicas",
                {"": "count(cloudless_workload_replicas_ready < cloudless_workload_replicas_desired) or vector(0)"},
                kind="stat",
                limits=(1,),
                width=4,
            ),
            Panel(
                "Alerts", {"": 'count(ALERTS{alertstate="firing"}) or vector(0)'}, kind="stat", limits=(1, 3), width=4
            ),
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
            Panel("Agents connected", {"{{instance}}": "cloudless_sessions"}, stacked=True),
            Panel("Heartbeats", {"{{instance}}": f"rate(cloudless_heartbeats_total{RATE})"}, "ops"),
            Panel("Sessions ended", rates("cloudless_sessions_ended_total", "cause"), "ops"),
            Panel(
                "Event loop lag",
                {"{{instance}}": "instance:cloudless_event_loop_lateness_seconds:p99_rate5m"},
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
            Panel(
                "Accepting work",
                {"{{instance}}": "cloudless_owner_accepting"},
                about="0: the owner's terms currently forbid new work.",
            ),
            Panel("Connected", {"{{instance}}": "cloudless_session_connected"}),
        ],
    },
)

SCHEDULING: Final = Dashboard(
    name="scheduling",
    title="Scheduling",
    variables={},
    rows={
        "Decisions": [
            Panel("Scheduling decisions", rates("cloudless_scheduling_decisions_total", "result"), "ops"),
            Panel("Reconcile duration", quantiles("cloudless_reconcile_duration_seconds"), "s", limits=(0.02,)),
            Panel("Reconcile queue depth", {"{{instance}}": "cloudless_reconcile_queue_depth"}),
            Panel("Plans", rates("cloudless_reconcile_total", "result"), "ops", about="Settled: no change was needed."),
            Panel(
                "Score of the chosen nodes",
                {
                    "{{term}}": f"sum by (term) (rate(cloudless_scheduling_score_sum{RATE}))"
                    f" / sum by (term) (rate(cloudless_scheduling_score_count{RATE}))"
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
            Panel("Restarts", {"{{instance}} {{reason}}": f"rate(cloudless_replica_restarts_total{RATE})"}, "ops"),
            Panel("Failed health checks", rates("cloudless_probe_failures_total", "type"), "ops"),
            Panel("Evictions", rates("cloudless_evictions_total", "resource"), "ops"),
            Panel("Replicas with an expired lease", {"{{instance}}": "cloudless_replicas_lease_expired"}, limits=(1,)),
            Panel("Open logs, exec and copy streams", {"{{instance}} {{kind}}": "cloudless_agent_channels"}),
        ],
    },
)

RAFT: Final = Dashboard(
    name="raft",
    title="Replicated log",
    variables={},
    rows={
        "Leader election": [
            Panel("Leader", {"{{instance}}": 'cloudless_raft_state{state="leader"}'}, stacked=True),
            Panel("Term", {"{{instance}}": "cloudless_raft_term"}),
            Panel("Leader changes", {"{{instance}}": "increase(cloudless_raft_leader_changes_total[1h])"}, limits=(4,)),
        ],
        "Writes": [
            Panel("Writes", {"{{instance}}": f"rate(cloudless_raft_commit_duration_seconds_count{RATE})"}, "ops"),
            Panel("Write latency", quantiles("cloudless_raft_commit_duration_seconds"), "s", limits=(1,)),
            Panel(
                "Fsync latency",
                quantiles("cloudless_raft_fsync_duration_seconds", "instance", shares=(0.99,)),
                "s",
                limits=(0.25,),
            ),
            Panel("Apply latency", quantiles("cloudless_raft_apply_duration_seconds"), "s"),
            Panel(
                "Writes forwarded to the leader",
                {"{{instance}}": f"rate(cloudless_raft_forwarded_total{RATE})"},
                "ops",
            ),
            Panel(
                "Replication lag",
                {"{{member}}": "cloudless_raft_peer_lag_entries"},
                about="Unacknowledged entries per coordinator.",
            ),
        ],
        "Storage and transport": [
            Panel("Free disk space for the log", {"{{instance}}": "cloudless_raft_disk_free_bytes"}, "bytes"),
            Panel("Latest snapshot size", {"{{instance}}": "cloudless_raft_snapshot_size_bytes"}, "bytes"),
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
            Panel(
                "Unreachable peers",
                {"{{instance}}": f"cloudless_network_unreached{_AGENT}"},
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
            Panel("Services", {"{{instance}}": "cloudless_services"}),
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
            Panel("Addresses in use", {"{{instance}}": f"cloudless_network_addresses_used{_AGENT}"}),
            Panel(
                "Egress denials",
                {"{{instance}}": f"rate(cloudless_egress_denied_total{_AGENT}{RATE})"},
                "pps",
                about="Packets denied by workloads' egress rules. The agents' logs list the destinations.",
            ),
        ],
    },
)

RUNTIME: Final = Dashboard(
    name="runtime",
    title="Runtime and policy",
    variables={},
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
            Panel(
                "Traffic served to other nodes",
                {"{{instance}}": f"rate(cloudless_image_served_bytes_total{RATE})"},
                "Bps",
            ),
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
            Panel("Active policies", {"": "sum(cloudless_policies)"}, kind="stat", width=4),
            Panel("Policy evaluations", rates("cloudless_policy_evaluations_total", "result"), "ops", width=10),
            Panel("Authentication failures", rates("cloudless_auth_failed_total", "reason"), "ops", width=10),
            Panel(
                "Time to certificate expiry",
                {"{{instance}}": "cloudless_certificate_expiry_timestamp_seconds - time()"},
                "s",
                about="Certificates are renewed at two thirds of their lifetime.",
                width=12,
            ),
            Panel("Certificates issued", rates("cloudless_certificates_issued_total", "kind"), "ops", width=12),
            Panel("Audit records", {"{{instance}}": "cloudless_audit_records"}, width=12),
            Panel("Audit records waiting", {"{{instance}}": "cloudless_audit_queued_records"}, width=12),
        ],
        "Processes": [
            Panel("CPU", {"{{instance}}": f'rate(process_cpu_seconds_total{{job="cloudless"}}{RATE})'}, "percentunit"),
            Panel("Memory", {"{{instance}}": 'process_resident_memory_bytes{job="cloudless"}'}, "bytes"),
            Panel("Open files", {"{{instance}}": 'process_open_fds{job="cloudless"}'}),
        ],
    },
)

DASHBOARDS: Final = (FABRIC, NODES, SCHEDULING, WORKLOADS, RAFT, NETWORK, RUNTIME, STORAGE, WORKFLOWS)


def main(folder: Path) -> None:
    """Writes each dashboard into a file of its own."""
    for dashboard in DASHBOARDS:
        text = json.dumps(build(dashboard), indent=2, ensure_ascii=False)
        (folder / f"{dashboard.name}.json").write_text(text + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
