"""Defines a problem, and the facts from which problems are found."""

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from cloudless.api.v1 import (
        access_pb2,
        alert_pb2,
        app_pb2,
        autoscaler_pb2,
        bucket_pb2,
        control_pb2,
        ingress_pb2,
        notification_pb2,
        offsite_pb2,
        protection_pb2,
        repair_pb2,
        run_pb2,
        service_pb2,
        task_pb2,
        trigger_pb2,
        types_pb2,
        upgrade_pb2,
        volume_pb2,
        volumesnapshot_pb2,
    )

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
    """Lists the severities of problems, worst first."""

    CRITICAL = "critical"  # data, an ingress or the fabric itself fails; `doctor` exits with status 1
    ERROR = "error"  # one workload, node or other resource does not work
    WARNING = "warning"  # it works, but needs attention


@dataclass(frozen=True, slots=True)
class Action:
    """Describes a next step that is one call of the API."""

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
        """Returns an id that stays the same for as long as the problem lasts, while its cause and severity may
        change."""
        return "/".join((self.kind, self.namespace, self.name, self.reason, self.part)).removesuffix("/")


@dataclass(frozen=True, slots=True)
class Facts:
    """Holds the API's messages that rules read. Whatever the caller could not read is empty or None, and causes no
    problem."""

    now_ms: int  # wall clock
    coordinators: Sequence[control_pb2.GetStatusResponse] = ()  # of each that answers
    nodes: Sequence[control_pb2.NodeView] | None = None
    workloads: Sequence[types_pb2.Workload] | None = None
    services: Sequence[service_pb2.Service] = ()
    autoscalers: Sequence[autoscaler_pb2.Autoscaler] = ()
    volumes: Sequence[volume_pb2.PersistentVolume] = ()
    snapshots: Sequence[volumesnapshot_pb2.VolumeSnapshot] = ()
    buckets: Sequence[bucket_pb2.Bucket] = ()
    ingresses: Sequence[ingress_pb2.Ingress] = ()
    incidents: Sequence[run_pb2.Incident] = ()
    storage: repair_pb2.GetStorageStatusResponse | None = None
    tasks: Sequence[task_pb2.HumanTask] = ()
    pipelines: Sequence[trigger_pb2.Pipeline] = ()
    apps: Sequence[app_pb2.App] = ()
    upgrade: upgrade_pb2.GetUpgradeResponse | None = None
    channels: notification_pb2.ListNotificationChannelsResponse | None = None
    alerts: alert_pb2.GetAlertStatusResponse | None = None
    access: access_pb2.ListAccessDevicesResponse | None = None
    offsite: offsite_pb2.GetOffsiteStatusResponse | None = None
    protection: protection_pb2.GetProtectionResponse | None = None
    unmanaged: protection_pb2.ListUnmanagedDataResponse | None = None
    thorough: bool = False  # a user asked for a diagnosis, so new data without a copy counts too


@dataclass(frozen=True, slots=True)
class Source:
    """Describes the RPC that fills a field of `Facts`."""

    field: str
    service: str  # without `Service`
    method: str
    items: str = ""  # the repeated field of a paged response; empty: the response itself is the fact
    pages_max: int = 0  # 0: all
    only: str = ""  # a switch of the request that filters the list
    namespaced: bool = False  # without `items`: its request names the namespaces too

    def request(self, request_class: Any, *, namespace: str | None, page_size: int, page_token: str) -> Any:
        """Builds the request for one page. `namespace` None: every one that the caller may see."""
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
