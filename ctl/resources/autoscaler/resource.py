"""Defines the table columns and the description of autoscalers."""

from collections.abc import Iterator
from itertools import chain, repeat
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.output.times import age, span
from cloudless.ctl.resources.describe import block, metadata_lines, pair
from cloudless.ctl.resources.event.describe import event_lines, recent_events
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import autoscaler_pb2


def _targets(autoscaler: Any) -> str:
    """Returns the current use and the target of each metric, joined by commas."""
    from cloudless.resources.autoscaler.model import UNKNOWN, describe_use, metrics_of

    return ", ".join(map(describe_use, metrics_of(autoscaler.spec), chain(autoscaler.status.current, repeat(UNKNOWN))))


def _min_replicas(spec: autoscaler_pb2.AutoscalerSpec) -> int:
    """Returns 0 if the workload may sleep, and otherwise the minimum, which defaults to 1."""
    return 0 if spec.sleep_after_ms else spec.min_replicas or 1


def _replicas(autoscaler: autoscaler_pb2.Autoscaler) -> str:
    """Returns the replica count from the status as text, or "" if it is 0."""
    return str(autoscaler.status.replicas) if autoscaler.status.replicas else ""


def _rules(rules: autoscaler_pb2.ScalingRules) -> str:
    """Formats scaling rules as one line of policies, selection and window, or as "default"."""
    parts = [f"{policy.replicas or f'{policy.percent}%'} per {span(policy.period_ms)}" for policy in rules.policies]
    if rules.select:
        parts.append(f"select {rules.select}")
    if rules.HasField("stabilization_seconds"):
        parts.append(f"stabilization window {rules.stabilization_seconds}s")
    return ", ".join(parts) or "default"


def _describe(app: App, autoscaler: autoscaler_pb2.Autoscaler) -> Iterator[str]:
    metadata, spec, status, now_ms = autoscaler.metadata, autoscaler.spec, autoscaler.status, app.clock.now_ms()
    yield from metadata_lines(autoscaler)
    yield pair("Workload", spec.workload)
    yield pair("Replicas", f"{_replicas(autoscaler) or '?'}, from {_min_replicas(spec)} to {spec.max_replicas}")
    yield pair("Targets", _targets(autoscaler))
    yield pair("Scale up", _rules(spec.scale_up))
    yield pair("Scale down", _rules(spec.scale_down))
    yield pair("Last scaled", f"{age(status.scaled_at_ms, now_ms)} ago" if status.scaled_at_ms else "never")
    if status.message:
        yield pair("Message", status.message)
    events = recent_events(app, metadata.namespace, f"autoscaler/{metadata.namespace}/{metadata.name}")
    yield from block("Events", event_lines(events, now_ms))


AUTOSCALER: Final = standard(
    Stub(registered("Autoscaler")),
    (
        NAME_COLUMN,
        Column("WORKLOAD", lambda autoscaler, _: autoscaler.spec.workload),
        Column("TARGETS", lambda autoscaler, _: _targets(autoscaler)),
        Column("MIN", lambda autoscaler, _: str(_min_replicas(autoscaler.spec))),
        Column("MAX", lambda autoscaler, _: str(autoscaler.spec.max_replicas)),
        Column("REPLICAS", lambda autoscaler, _: _replicas(autoscaler)),
        AGE_COLUMN,
        Column("MESSAGE", lambda autoscaler, _: autoscaler.status.message),
    ),
    describe=_describe,
    status=lambda autoscaler: plain(autoscaler.status),
)
