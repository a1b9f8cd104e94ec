"""A problem, and the facts from which problems are found."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

# The kinds of problems. `backup` has both fabric-wide and namespaced ones.
FABRIC_KINDS: Final = (
    "agents",
    "backup",
    "channel",
    "coordinator",
    "gateway",
    "node",
    "nodes",
    "storage",
    "upgrade",
    "versions",
)
NAMESPACED_KINDS: Final = (
    "app",
    "autoscaler",
    "backup",
    "bucket",
    "ingress",
    "service",
    "volume",
    "workflow",
    "workload",
)


class Severity(enum.StrEnum):
    """Worst first."""

    CRITICAL = "critical"  # data, an ingress or the fabric itself fails; `doctor` exits with status 1
    ERROR = "error"  # one workload, node or other resource does not work
    WARNING = "warning"  # it works, but needs attention


@dataclass(frozen=True, slots=True)
class Action:
    """A next step that is one call of the API."""

    label: str  # of its button
    rpc: str
    request_json: str
    warning: str = ""  # its consequence, which the user must confirm; empty: it is harmless
    destructive: bool = False  # it may lose data or interrupt a service


@dataclass(frozen=True, slots=True)
class Problem:
    severity: Severity
    kind: str  # one of FABRIC_KINDS or NAMESPACED_KINDS
    name: str  # empty: the problem is not about one resource
    reason: str  # a CamelCase word
    cause: str
    next_step: str
    namespace: str = ""  # empty: fabric-wide, and shown only to viewers of every namespace
    part: str = ""  # tells problems of one resource and reason apart, such as a host or a port
    # The rules leave these to `subjects`.
    app: str = ""
    title: str = ""  # a name that users know better than `name`
    actions: tuple[Action, ...] = ()

    @property
    def id(self) -> str:
        """The same for as long as the problem lasts, while its cause and severity may change."""
        return "/".join((self.kind, self.namespace, self.name, self.reason, self.part)).removesuffix("/")


@dataclass(frozen=True, slots=True)
class Facts:
    """Messages of the API. Whatever the caller could not read is empty or None, and causes no problem."""

    now_ms: int  # wall clock
    coordinators: Sequence[Any] = ()  # the GetStatusResponse of each that answers
    nodes: Sequence[Any] | None = None  # NodeView
    workloads: Sequence[Any] | None = None
    services: Sequence[Any] = ()
    autoscalers: Sequence[Any] = ()
    volumes: Sequence[Any] = ()
    snapshots: Sequence[Any] = ()
    buckets: Sequence[Any] = ()
    ingresses: Sequence[Any] = ()
    incidents: Sequence[Any] = ()
    storage: Any = None  # GetStorageStatusResponse
    tasks: Sequence[Any] = ()  # HumanTask
    pipelines: Sequence[Any] = ()
    apps: Sequence[Any] = ()
    upgrade: Any = None  # GetUpgradeResponse
    channels: Any = None  # ListNotificationChannelsResponse
    alerts: Any = None  # GetAlertStatusResponse
    access: Any = None  # ListAccessDevicesResponse
    offsite: Any = None  # GetOffsiteStatusResponse
    protection: Any = None  # GetProtectionResponse
    unmanaged: Any = None  # ListUnmanagedDataResponse
    thorough: bool = False  # a user asked for a diagnosis, so new data without a copy counts too


@dataclass(frozen=True, slots=True)
class Source:
    """The RPC that fills a field of `Facts`."""

    field: str
    service: str  # without `Service`
    method: str
    items: str = ""  # the repeated field of a paged response; empty: the response itself is the fact
    pages_max: int = 0  # 0: all
    only: str = ""  # a switch of the request that filters the list
    namespaced: bool = False  # without `items`: its request names the namespaces too

    def request(self, request_class: Any, *, namespace: str | None, page_size: int, page_token: str) -> Any:
        """`namespace` None: every one that the caller may see."""
        request = request_class(**({self.only: True} if self.only else {}))
        if self.items:
            options = getattr(request, "options", request)
            options.namespace, options.all_namespaces = namespace or "", namespace is None
            options.page_size, options.page_token = page_size, page_token
        elif self.namespaced:
            request.namespace, request.all_namespaces = namespace or "", namespace is None
        return request


SOURCES: Final = (
    Source("nodes", "Node", "ListNodes", "nodes"),
    Source("workloads", "Workload", "ListWorkloads", "workloads"),
    Source("services", "Discovery", "ListServices", "services"),
    Source("autoscalers", "Autoscaler", "ListAutoscalers", "autoscalers"),
    Source("volumes", "Volume", "ListVolumes", "volumes"),
    Source("snapshots", "VolumeSnapshot", "ListVolumeSnapshots", "volumesnapshots"),
    Source("buckets", "Bucket", "ListBuckets", "buckets"),
    Source("ingresses", "Ingress", "ListIngresses", "ingresses"),
    Source("incidents", "WorkflowRun", "ListIncidents", "incidents", pages_max=20),
    Source("tasks", "HumanTask", "ListHumanTasks", "tasks", pages_max=20, only="undelivered"),
    Source("pipelines", "Trigger", "ListPipelines", "pipelines"),
    Source("apps", "App", "ListApps", "apps"),
    Source("upgrade", "Upgrade", "GetUpgrade", only="omit_machines"),
    Source("channels", "NotificationChannel", "ListNotificationChannels"),
    Source("alerts", "Alert", "GetAlertStatus"),
    Source("access", "AccessDevice", "ListAccessDevices"),
    Source("protection", "Protection", "GetProtection"),
    Source("unmanaged", "Protection", "ListUnmanagedData", only="ask_nodes", namespaced=True),
    Source("offsite", "Offsite", "GetOffsiteStatus", only="omit_coverage"),
    Source("storage", "Repair", "GetStorageStatus"),
)
