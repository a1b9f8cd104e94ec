"""Builds the output of `describe node`."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age, instant, instant_and_age, span
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu
from cloudless.ctl.resources.describe import amounts, block, labels, pair, rows
from cloudless.ctl.resources.event.describe import event_lines, recent_events
from cloudless.ctl.resources.gpus import gpu_rows, with_gpus
from cloudless.ctl.resources.node import device as device_words
from cloudless.ctl.resources.node.data import volume_rows, volumes_on
from cloudless.ctl.resources.node.device import node_status
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.replica.status import replica_status

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, types_pb2

_CONFLICT: Final = "security.identity_conflict"


def describe(app: App, view: control_pb2.NodeView) -> Iterator[str]:
    item, device, now_ms = view.node, view.node.device, app.clock.now_ms()
    replicas, events = list_replicas(app, node=item.id), recent_events(app, "", f"node/{item.id}")
    volumes = volumes_on(app, item)
    yield pair("Name", item.id)
    yield pair("Status", node_status(item) + (f" ({item.state_reason})" if item.state_reason else ""))
    yield pair("Since", instant_and_age(item.state_since_ms, now_ms))
    connected = f"heartbeat {view.heartbeat_age_ms} ms ago" if view.heartbeat_age_ms >= 0 else "no"
    if view.heartbeat_interval_ms:
        connected += f", due every {view.heartbeat_interval_ms / 1000:g} s"
    yield pair("Connected", connected)
    skew_ms = view.clock_skew_ms if view.heartbeat_age_ms >= 0 else item.clock_skew_ms  # as last recorded
    if abs(skew_ms) >= 1000:
        yield pair("Clock skew", f"{'-' if skew_ms < 0 else ''}{span(abs(skew_ms))}")
    conflict = next((event for event in reversed(events) if event.type == _CONFLICT), None)
    if conflict is not None:
        yield pair("Identity", f"{conflict.description} ({age(conflict.time_ms, now_ms)} ago)")
    yield pair("Reliability", device_words.reliability(item, now_ms))
    yield pair("Usually online", device_words.presence(item))
    yield pair("Region, zone", f"{item.region or '-'}, {item.zone or '-'}")
    yield pair("Own machine", device_words.own_word(item) or f"not stated; see `cloudlessctl node own {item.id}`")
    yield pair("Labels", labels(item.labels))
    taints = [f"{taint.key}={taint.value}:{field_word(taint, 'effect')}" for taint in item.taints]
    yield pair("Taints", ", ".join(taints) or "none")
    yield pair(
        "Device", f"{field_word(device, 'device_class') or 'unknown'}, {device.os}/{device.arch}, {device.kernel}"
    )
    yield pair("Host name", device.hostname)
    yield pair("Addresses", ", ".join(device.addresses))
    yield pair("Agent", device.agent_version)
    yield pair("Power", _power(view))
    if view.HasField("usage"):
        yield pair("Pressure", ", ".join(view.usage.pressure) or "none")
    yield pair("Disk", f"measured IOPS class {device.iops_class}" if device.iops_class else "not measured")
    yield pair("Enrolled", f"{instant(item.enrolled_at_ms)} with token {item.token_id or '-'}")
    yield pair("Certificate", f"{item.certificate_serial or '-'}, until {instant(item.certificate_expires_at_ms)}")
    yield from block("Owner", (pair(label, words) for label, words in device_words.owner(device)))
    if item.HasField("network"):
        yield from block("Network", network(item.network))
    yield from block("Resources", _resources(view))
    if device.cdi_devices:
        yield from block("GPUs", gpu_rows(view))
    yield from block("Runtimes", _runtimes(device.runtimes))
    yield from block("Features", _features(device.features))
    state = field_word(item, "state")
    away = {} if state == "Ready" else {item.id: state}
    cells = [
        [
            replica.namespace,
            replica.id,
            replica.workload,
            replica_status(replica, away),
            with_gpus(amounts(replica.fragment), replica.placement.gpus),
        ]
        for replica in replicas
    ]
    yield from block("Replicas", rows(["NAMESPACE", "NAME", "WORKLOAD", "STATUS", "RESERVED"], cells))
    if volumes or device.owner.volume_bytes:
        reserved = rough_bytes(sum(volume.size_bytes for volume in volumes))
        yield pair("Lent disk", f"{rough_bytes(device.owner.volume_bytes)} for volumes, {reserved} reserved")
        yield from block("Volumes", volume_rows(volumes))
    yield from block("Events", event_lines(events, now_ms))


def network(place: types_pb2.NodeNetwork) -> Iterator[str]:
    """Yields the lines on a node's subnets, relay role, endpoints and any refusal."""
    yield pair("subnets", ", ".join(place.subnets) or "none")
    if place.relays:
        yield pair("relays", "between nodes that have no direct path")
    yield pair("endpoints", ", ".join(place.endpoints) or "none: it is not in the overlay network")
    if place.refused:
        yield pair("refused", place.refused)


def _power(view: control_pb2.NodeView) -> str:
    """Describes the node's power source, its battery level, and whether its link is metered."""
    usage, device = view.usage, view.node.device
    text = usage.power_source or device.power_source or "unknown"
    if view.HasField("usage") and usage.power_source == "battery" and usage.battery_percent >= 0:
        text += f", battery at {usage.battery_percent} %"
    return text + (", metered link" if usage.metered or device.metered else "")


def _resources(view: control_pb2.NodeView) -> list[str]:
    """Returns table lines with the node's capacity, reservations and usage of each resource."""
    capacity, reserved, used = view.node.device.capacity, view.reserved, view.usage
    live = view.HasField("usage")
    cells = []
    for name, key, write in (
        ("cpu", "cpu_millis", rough_cpu),
        ("memory", "memory_bytes", rough_bytes),
        ("storage", "storage_bytes", rough_bytes),
        ("egress", "egress_bps", quantity.format_bitrate),
        ("pids", "pids", str),
    ):
        total = getattr(capacity, key)
        if not total:
            continue
        usage = write(getattr(used, key)) if live and hasattr(used, key) else "-"
        cells.append([name, write(total), write(getattr(reserved, key)), usage])
    if lent := len(view.node.device.cdi_devices):
        cells.append(["gpus", str(lent), str(len(view.gpu_uses)), "-"])
    elif view.node.device.gpus:
        cells.append(["gpus", f"{view.node.device.gpus} (not lent)", "-", "-"])
    return rows(["", "CAPACITY", "RESERVED", "DEVICE IN USE"], cells)


def _runtimes(items: Sequence[types_pb2.RuntimeInfo]) -> list[str]:
    cells = []
    for item in items:
        lacking = item.detail.removeprefix("without ")
        detail = f"lacks {lacking}" if item.available and lacking != item.detail else item.detail
        cells.append([item.name, "yes" if item.available else "no", item.version, detail])
    return rows(["NAME", "AVAILABLE", "VERSION", "DETAIL"], cells)


def _features(items: Sequence[types_pb2.Feature]) -> list[str]:
    cells = [[item.name, "yes" if item.available else "no", item.detail] for item in items]
    return rows(["NAME", "AVAILABLE", "DETAIL"], cells)
