"""Derives the manifest schema from the dataclasses, for decoding, encoding and `explain`.

A field's key is its name in lowerCamelCase, unless its `quantity` metadata gives another. Fields that are known but
unsupported are listed here, so that they get a better error than unknown ones.
"""

from __future__ import annotations

import dataclasses
import re
import types
import typing
from collections.abc import Mapping
from enum import StrEnum
from functools import cache
from typing import Any, Final, Literal, Union

from cloudless import resources
from cloudless.core.fields import KIND, manifest_key
from cloudless.core.node_spec import NodeSpec
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.core.type_hints import field_hints

API_VERSION: Final = "cloudless.dev/v1"
KINDS: Final = tuple(kind.name for kind in (resources.WORKLOAD, *resources.KINDS, resources.NODE, resources.NAMESPACE))
_KUBERNETES: Final = re.compile(r"v1|(apps|batch|extensions|autoscaling|policy)/v[12](beta[12])?")
_OF_OTHERS: Final = re.compile(r"(?!cloudless)[a-z0-9.-]+/v[0-9]+((alpha|beta)[0-9]+)?")
LATER_KINDS: Final = frozenset(
    {"Deployment", "StatefulSet", "DaemonSet", "Job"} | {"CronJob", "ConfigMap", "Pod", "List"}
) - frozenset(KINDS)

Kind = Literal[
    "text", "number", "switch", "choice", "object", "list", "map", "cpu", "bytes", "bitrate", "duration", "pause",
    "age", "grace", "timeout", "port", "scalar_string", "seconds", "mode", "json", "names", "expression",
]  # fmt: skip


@quick_frozen
class Type:
    """Describes how a value is written. `cls` is the enum of a choice or the dataclass of an object. `item` is the item
    type of a list, or of a map whose values may be numbers."""

    kind: Kind
    cls: Any = None
    item: Type | None = None


@quick_frozen
class Field:
    """Describes a field: `key` is the manifest's spelling, `snake` an accepted alternative, and `attribute` the
    dataclass's name."""

    key: str
    snake: str
    attribute: str
    type: Type
    optional: bool = False  # None and an empty object differ


# Fields that are recognised but refused. An empty value (null, false, [], {}) is accepted.
UNSUPPORTED: Final[Mapping[type, Mapping[str, str]]] = {
    NodeSpec: {
        "limits": "the device's owner sets them there: owner in agent.yaml",
        "unschedulable": "use cloudlessctl cordon",
    },
}

# Server-generated fields in the output of `get -o yaml`, which are ignored on input.
READ_ONLY: Final[Mapping[type, frozenset[str]]] = {
    Metadata: frozenset({"generation", "revision", "createdAt", "updatedAt", "deleting"}),
}

# Shown, but refused in a manifest, and so never suggested.
SET_BY_FABRIC: Final[Mapping[type, frozenset[str]]] = {WorkloadSpec: frozenset({"step", "batch"})}

# Kubernetes field names and their native equivalents, for suggestions.
ELSEWHERE: Final[Mapping[str, str]] = {
    "httpGet": "http",
    "tcpSocket": "tcp",
    "initialDelaySeconds": "initialDelay",
    "periodSeconds": "period",
    "timeoutSeconds": "timeout",
    "terminationGracePeriodSeconds": "termination.gracePeriod",
    "progressDeadlineSeconds": "rollout.progressDeadline",
    "template": "spec.containers",
    "selector": "metadata.labels",
    "nodeSelector": "placement.nodeSelector",
    "tolerations": "placement.tolerations",
    "topologySpreadConstraints": "placement.spread",
    "affinity": "placement",
    "strategy": "rollout.strategy",
    "minAvailable": "rollout.minAvailable",
    "maxUnavailable": "rollout.maxUnavailable",
    "maxSurge": "rollout.maxSurge",
    "runtimeClassName": "securityContext.runtimeClassName",
    "hostNetwork": "securityContext.hostNetwork",
    "hostPID": "securityContext.hostPID",
    "hostIPC": "securityContext.hostIPC",
    "hostUsers": "securityContext.hostUsers",
    "containerName": "name",
    "backoffLimit": "restartPolicy.maxRetries",
    "activeDeadlineSeconds": "completion.activeDeadline",
    "ttlSecondsAfterFinished": "completion.ttlAfterFinished",
    "concurrencyPolicy": "schedule.concurrency",
    "startingDeadlineSeconds": "schedule.missed",
    "successfulJobsHistoryLimit": "schedule.history",
    "failedJobsHistoryLimit": "schedule.history",
    "clusterIP": "headless",
    "trafficDistribution": "preferClose",
    "ipFamilyPolicy": "ipFamilies",
    "cmd": "command",
    "environment": "env",
}


def is_kubernetes(version: str, kind: str) -> bool:
    """Returns whether this apiVersion and kind belong to a Kubernetes document, which is translated or refused as
    such."""
    if _KUBERNETES.fullmatch(version):
        return kind not in ("Workload", "Policy", "Node")
    return kind not in ("", "Workload", "Policy", "Node") and _OF_OTHERS.fullmatch(version) is not None


def snake(key: str) -> str:
    """Converts a camelCase key to snake_case."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", key).lower()


@cache
def fields(cls: Any) -> tuple[Field, ...]:
    """Returns a dataclass's manifest fields, with `minReadySeconds` as a second key for `min_ready_ms`."""
    hints = field_hints(cls)
    rows = []
    for field in dataclasses.fields(cls):
        hint, optional = _unwrap(hints[field.name])
        key = manifest_key(field)
        kind = field.metadata.get(KIND)
        written = _type(hint) if not kind else Type("map", item=Type(kind)) if _is_map(hint) else Type(kind)
        rows.append(Field(key, snake(key), field.name, written, optional))
        if field.name == "min_ready_ms":
            rows[-1:] = [Field("minReadySeconds", "min_ready_seconds", field.name, Type("seconds")), rows[-1]]
    return tuple(rows)


def _unwrap(hint: object) -> tuple[object, bool]:
    """Returns a type hint without its `| None`, and whether it was optional."""
    if typing.get_origin(hint) in (Union, types.UnionType):
        return next(arg for arg in typing.get_args(hint) if arg is not type(None)), True
    return hint, False


def _is_map(hint: object) -> bool:
    origin = typing.get_origin(hint)
    return origin is not None and issubclass(origin, Mapping)


def _type(hint: object) -> Type:
    """Returns the schema type for a Python type hint; an unsupported scalar raises KeyError."""
    origin = typing.get_origin(hint)
    if origin is tuple:
        return Type("list", item=_type(typing.get_args(hint)[0]))
    if _is_map(hint):
        return Type("map")
    if dataclasses.is_dataclass(hint):
        return Type("object", cls=hint)
    if isinstance(hint, type) and issubclass(hint, StrEnum):
        return Type("choice", cls=hint)
    scalars: dict[Any, Kind] = {str: "text", int: "number", bool: "switch"}
    return Type(scalars[hint])
