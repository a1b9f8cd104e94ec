"""Finds problems of nodes, from their status reports and from what the coordinators observed."""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import types_pb2
from cloudless.core.nodes import offline_boot
from cloudless.findings import missed
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.rules.coordinators import MOVED_STEP
from cloudless.problems.sleep import SLEEPS_LABEL, is_asleep
from cloudless.problems.unprotected import volumes_with_snapshots
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

SKEW_MS: Final = 2_000


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields a problem if no node has joined or is ready, and then those of each node."""
    if facts.nodes is None:
        return
    left = {name for status in facts.coordinators for name in status.left_behind}
    if not facts.nodes:
        step = "run the output of `cloudlessctl join` on a machine"
        yield Problem(Severity.WARNING, "nodes", "", "NoNodes", "none has joined", step)
    elif not any(is_ready(view.node) for view in facts.nodes) and not all(
        is_asleep(view.node, facts.now_ms) and view.node.id not in left for view in facts.nodes
    ):
        cause, step = f"0 of {len(facts.nodes)} are ready", "check the network between the nodes and the coordinators"
        if left:
            cause, step = f"{cause} since the coordinator's address changed", MOVED_STEP
        yield Problem(Severity.CRITICAL, "nodes", "", "NoneReady", cause, step)
    window_ms = max((status.node_readmission_window_ms for status in facts.coordinators), default=0)
    with_snapshots = volumes_with_snapshots(facts)
    with_copies = {
        volume.status.node_id
        for volume in facts.volumes
        if volume.status.standby.synced_at_ms or (volume.metadata.namespace, volume.metadata.name) in with_snapshots
    }
    for view in facts.nodes:
        name = view.node.id
        for problem in _of_node(view, now_ms=facts.now_ms, window_ms=window_ms, left_behind=name in left):
            # A notification has only this step for everything that the node's absence affects.
            failover = f"; if it is gone, its apps continue elsewhere with: cloudlessctl volume failover --node {name}"
            is_needed = problem.reason == "NotReady" and name in with_copies
            yield replace(problem, next_step=problem.next_step + failover) if is_needed else problem


def is_ready(node: types_pb2.Node) -> bool:
    return bool(node.state == types_pb2.NODE_STATE_READY)


def state_of(node: types_pb2.Node) -> str:
    """Returns the node's state in CamelCase, such as `Ready`."""
    return str(types_pb2.NodeState.Name(node.state)).removeprefix("NODE_STATE_").title().replace("_", "")


def _of_node(view: control_pb2.NodeView, *, now_ms: int, window_ms: int, left_behind: bool) -> Iterator[Problem]:
    """Yields a node's problems: certificate, readiness, clock, pressure, log pushes and features."""
    node, name = view.node, view.node.id
    if node.certificate_expires_at_ms and node.certificate_expires_at_ms + window_ms <= now_ms:
        step = f"if you trust the node and it is running: cloudlessctl node approve {name}"
        yield Problem(Severity.CRITICAL, "node", name, "CertificateExpired", "its certificate has expired", step)
    elif not is_ready(node) and not is_asleep(node, now_ms):
        severity = Severity.ERROR if node.state == types_pb2.NODE_STATE_LOST else Severity.WARNING
        cause = f"is {state_of(node)}" + (f": {node.state_reason}" if node.state_reason else "")
        step = "if the device is on and connected, run on it: cloudless-agent doctor"
        if node.device.device_class == types_pb2.DEVICE_CLASS_DESKTOP and SLEEPS_LABEL not in node.labels:
            step += f"; if it is often off: cloudlessctl label node {name} {SLEEPS_LABEL}=true"
        if left_behind:
            cause, step = (
                f"is {state_of(node)}: it has not connected since the coordinator's address changed",
                MOVED_STEP,
            )
        yield Problem(severity, "node", name, "NotReady", cause, step)
    connected = view.heartbeat_age_ms >= 0
    if connected and abs(skew_ms := view.clock_skew_ms) > SKEW_MS:
        cause = f"its clock is {span(abs(skew_ms))} {'ahead' if skew_ms > 0 else 'behind'}"
        step = "synchronise the clock on the node: timedatectl set-ntp true"
        yield Problem(Severity.WARNING, "node", name, "ClockSkew", cause, step)
    if connected and view.usage.pressure:
        step = f"check resource usage: cloudlessctl top nodes, cloudlessctl describe node {name}"
        cause = ": ".join(filter(None, (f"is low on {', '.join(view.usage.pressure)}", view.usage.pressure_detail)))
        is_full = "disk" in view.usage.pressure  # every write on the node may fail soon, and no eviction may help
        step = f"free disk space on it, or `cloudlessctl drain {name}`; {step}" if is_full else step
        yield Problem(Severity.CRITICAL if is_full else Severity.WARNING, "node", name, "Pressure", cause, step)
    if connected and (failing := [sink for sink in ("loki", "otlp") if sink in view.usage.failing_log_pushes]):
        settings = " and ".join(f"log_shipping.{sink}_url" for sink in failing)
        cause = f"cannot push logs to {settings}; the oldest lines are dropped once its buffer is full"
        yield Problem(Severity.WARNING, "node", name, "LogPushFailing", cause, "run on it: cloudless-agent doctor")
    for feature in node.device.features:
        if feature.name == offline_boot.FEATURE and feature.detail.startswith(offline_boot.FAILED):
            cause = f"{feature.detail}; after a reboot its apps wait for a coordinator"
            step = "fix that cause, or run on it: sudo cloudless-agent owner set --keep-secrets never"
            yield Problem(Severity.WARNING, "node", name, "SealingFailed", cause, step)
    for lack in missed([*node.device.runtimes, *node.device.features]):
        yield Problem(Severity.WARNING, "node", name, "FeatureMissing", lack.text, lack.remedy, part=lack.check)
