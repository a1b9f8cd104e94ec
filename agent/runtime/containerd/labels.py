"""Encodes the state that an agent needs after a restart as labels on containerd's records. Pure.

A sandbox is a record without a task, and each of its containers is a separate record. Ids are readable where possible
(`web-1`, `web-1.main`) and a digest otherwise. Only the labels are ever parsed.
"""

import dataclasses
import hashlib
import json
import re
from collections.abc import Mapping, Sequence

from cloudless.agent.runtime_api import ContainerState, ContainerView, Sandbox, SandboxView
from cloudless.core.model import PortBinding
from cloudless.core.spec import Egress, EgressRule, HealthCheck, Protocol, WorkloadSpec, running_containers
from cloudless.errors import InvalidArgument

_PREFIX = "cloudless.dev/"
REPLICA = _PREFIX + "replica"
CONTAINER = _PREFIX + "container"  # absent on the sandbox's own record
_NAMESPACE = _PREFIX + "namespace"
_WORKLOAD = _PREFIX + "workload"
_GENERATION = _PREFIX + "generation"
_ADDRESS = _PREFIX + "address"
_PORTS = _PREFIX + "ports"
_HOST_NETWORK = _PREFIX + "host-network"
_EGRESS_BPS = _PREFIX + "egress-bps"
_EGRESS = _PREFIX + "egress"
_FIRST_USER = _PREFIX + "first-user"
_ATTEMPT = _PREFIX + "attempt"
_IMAGE_DIGEST = _PREFIX + "image-digest"
TAG_DIGEST = _PREFIX + "tag-digest"
IMAGE_PORT = _PREFIX + "image-port"
_STOP_SIGNAL = _PREFIX + "stop-signal"
_HEALTH_CHECK = _PREFIX + "health-check-"  # a number follows, as one label holds at most 4096 bytes
_HEALTH_CHECK_PART = 3000
_STARTED_AT_MS = _PREFIX + "started-at-ms"
_FINISHED_AT_MS = _PREFIX + "finished-at-ms"
_EXIT_CODE = _PREFIX + "exit-code"
_OOM_KILLED = _PREFIX + "oom-killed"
MISSING_CAPABILITY = _PREFIX + "missing-capability"
UPPER = _PREFIX + "upper"  # the directory of the writable layer, if that is not its snapshot's
WROTE_FILES = _PREFIX + "wrote-files"
IMAGE_VOLUMES = _PREFIX + "image-volumes"

FILTER = f'labels."{REPLICA}"'  # containerd's filter syntax: everything that has the label
# The exit code of a container whose exit was never observed, as after a power cut.
LOST_EXIT_CODE = 255

# As containerd's identifiers.Validate: at most 76 characters, with single separators and none at either end.
_IDENTIFIER = re.compile(r"[A-Za-z0-9]+([._-][A-Za-z0-9]+)*")
_IDENTIFIER_MAX = 76
_REPLICA_ID = re.compile(r"[A-Za-z0-9]([A-Za-z0-9_.-]{0,126}[A-Za-z0-9])?")


@dataclasses.dataclass(frozen=True, slots=True)
class SandboxRecord:
    """Describes a sandbox, as described by its containerd record."""

    replica_id: str
    namespace: str
    workload: str
    generation: int
    address: str
    ports: tuple[PortBinding, ...]
    host_network: bool
    egress_bps: int = 0  # 0: no limit
    egress: Egress | None = None  # None: egress is unrestricted
    first_user: int = 0  # the host uid of the replica's user 0; 0: no user namespace

    def view(self, containers: Sequence[ContainerView] = ()) -> SandboxView:
        return SandboxView(
            replica_id=self.replica_id,
            namespace=self.namespace,
            workload=self.workload,
            generation=self.generation,
            address=self.address,
            ports=self.ports,
            containers=tuple(sorted(containers, key=lambda container: container.name)),
        )


@dataclasses.dataclass(frozen=True, slots=True)
class Exit:
    code: int
    finished_at_ms: int
    oom_killed: bool


def check_replica_id(replica_id: str) -> str:
    """Returns the id if it is safe as part of a path. Raises InvalidArgument otherwise."""
    if not _REPLICA_ID.fullmatch(replica_id):
        raise InvalidArgument(f"{replica_id!r} is not a replica id", reason="BadReplicaId")
    return replica_id


def sandbox_id(replica_id: str) -> str:
    """Returns the id of the containerd record that stands for the replica's sandbox."""
    return _identifier(replica_id, readable="." not in replica_id)


def container_id(replica_id: str, container: str) -> str:
    """Returns containerd's id for a container. It is distinct for every pair: neither part of a readable id has a
    dot."""
    return _identifier(f"{replica_id}.{container}", readable="." not in replica_id and "." not in container)


def sandbox_labels(
    sandbox: Sandbox, *, address: str, ports: Sequence[PortBinding], host_network: bool, first_user: int = 0
) -> dict[str, str]:
    return {
        REPLICA: sandbox.replica_id,
        _NAMESPACE: sandbox.namespace,
        _WORKLOAD: sandbox.workload,
        _GENERATION: str(sandbox.generation),
        _ADDRESS: address,
        _PORTS: _write_ports(ports),
        _HOST_NETWORK: str(host_network).lower(),
        _FIRST_USER: str(first_user),
        # The containers share the replica's network, so their egress limits are summed.
        _EGRESS_BPS: str(_egress_bps(sandbox.spec)),
        **({} if sandbox.spec.egress is None else {_EGRESS: _write_egress(sandbox.spec.egress)}),
    }


def _egress_bps(spec: WorkloadSpec) -> int:
    """Returns the summed limit of the containers, or an init container's limit if higher: init containers run alone."""
    together = sum(container.resources.limits.egress_bps for container in running_containers(spec))
    return max([together, *(container.resources.limits.egress_bps for container in spec.init_containers)])


def container_labels(
    replica_id: str, container: str, *, attempt: int, image_digest: str, started_at_ms: int, stop_signal: str
) -> dict[str, str]:
    return {
        REPLICA: replica_id,
        CONTAINER: container,
        _ATTEMPT: str(attempt),
        _IMAGE_DIGEST: image_digest,
        _STARTED_AT_MS: str(started_at_ms),
        _STOP_SIGNAL: stop_signal,
    }


def health_check_labels(check: HealthCheck | None) -> dict[str, str]:
    """Encodes the image's health check as labels. It is needed while the container runs, even if the image is
    removed."""
    text = "" if check is None else json.dumps(dataclasses.asdict(check))
    starts = range(0, len(text), _HEALTH_CHECK_PART)
    return {f"{_HEALTH_CHECK}{n}": text[start : start + _HEALTH_CHECK_PART] for n, start in enumerate(starts)}


def _read_health_check(labels: Mapping[str, str]) -> HealthCheck | None:
    """Returns the health check that is split over numbered labels, or None if there is none."""
    parts: list[str] = []
    while part := labels.get(f"{_HEALTH_CHECK}{len(parts)}"):
        parts.append(part)
    if not parts:
        return None
    fields = json.loads("".join(parts))
    return HealthCheck(**fields | {"command": tuple(fields["command"])})


def exit_labels(ended: Exit) -> dict[str, str]:
    """Returns the labels that record an attempt's exit; the next attempt's labels replace them."""
    return {
        _EXIT_CODE: str(ended.code),
        _FINISHED_AT_MS: str(ended.finished_at_ms),
        _OOM_KILLED: str(ended.oom_killed).lower(),
    }


def read_sandbox(labels: Mapping[str, str]) -> SandboxRecord:
    return SandboxRecord(
        replica_id=labels[REPLICA],
        namespace=labels.get(_NAMESPACE, ""),
        workload=labels.get(_WORKLOAD, ""),
        generation=_integer(labels, _GENERATION),
        address=labels.get(_ADDRESS, ""),
        ports=_read_ports(labels.get(_PORTS, "")),
        host_network=labels.get(_HOST_NETWORK) == "true",
        egress_bps=_integer(labels, _EGRESS_BPS),
        egress=_read_egress(labels[_EGRESS]) if _EGRESS in labels else None,
        first_user=_integer(labels, _FIRST_USER),
    )


def _write_egress(egress: Egress) -> str:
    """Encodes egress rules, as in `192.0.2.0/24:443,80/TCP 198.51.100.0/24:/ *.example.com:443/`."""
    return " ".join(
        f"{rule.cidr or rule.host}:{','.join(map(str, rule.ports))}/{rule.protocol or ''}" for rule in egress.allow
    )


def _read_egress(text: str) -> Egress:
    rules = []
    for rule in text.split():
        to, _, rest = rule.rpartition(":")
        ports, _, protocol = rest.partition("/")
        numbers = tuple(int(port) for port in ports.split(",") if port)
        known = Protocol(protocol) if protocol else None
        is_network = ":" in to or to.partition("/")[0].rpartition(".")[2].isdigit()  # a host name matches neither
        rules.append(EgressRule(to, numbers, known) if is_network else EgressRule("", numbers, known, host=to))
    return Egress(tuple(rules))


def read_exit(labels: Mapping[str, str]) -> Exit | None:
    """Returns the exit that the labels record, or None if they have no exit code."""
    if _EXIT_CODE not in labels:
        return None
    return Exit(_integer(labels, _EXIT_CODE), _integer(labels, _FINISHED_AT_MS), labels.get(_OOM_KILLED) == "true")


def attempt_of(labels: Mapping[str, str]) -> int:
    return _integer(labels, _ATTEMPT)


def stop_signal_of(labels: Mapping[str, str]) -> str:
    return labels.get(_STOP_SIGNAL, "")


def container_view(labels: Mapping[str, str], *, pid: int | None = None, starting: bool = False) -> ContainerView:
    """Builds a container's view from its record. `pid` is its running task's pid (0: currently unknown), or None
    without a task. A container that is not running, starting or recorded as exited has lost its task."""
    started = _integer(labels, _STARTED_AT_MS)
    view = ContainerView(
        replica_id=labels[REPLICA],
        name=labels.get(CONTAINER, ""),
        state=ContainerState.CREATED,
        attempt=attempt_of(labels),
        image_digest=labels.get(_IMAGE_DIGEST, ""),
        tag_digest=labels.get(TAG_DIGEST, ""),
        image_port=_integer(labels, IMAGE_PORT),
        has_image_volumes=IMAGE_VOLUMES in labels,
    )
    if pid is not None:
        return dataclasses.replace(
            view,
            state=ContainerState.RUNNING,
            pid=pid,
            started_at_ms=started,
            image_health_check=_read_health_check(labels),
        )
    ended = read_exit(labels)
    if ended is None and starting:
        return view
    ended = ended or Exit(LOST_EXIT_CODE, started, False)
    return dataclasses.replace(
        view,
        state=ContainerState.EXITED,
        exit_code=ended.code,
        oom_killed=ended.oom_killed,
        missing_capability=labels.get(MISSING_CAPABILITY, ""),
        wrote_files=WROTE_FILES in labels,
        started_at_ms=started,
        finished_at_ms=max(started, ended.finished_at_ms),
    )


def _identifier(text: str, *, readable: bool) -> str:
    """Returns the text if `readable` and containerd accepts it as an id; otherwise an id made of its digest."""
    if readable and len(text) <= _IDENTIFIER_MAX and _IDENTIFIER.fullmatch(text):
        return text
    return "c-" + hashlib.sha256(text.encode()).hexdigest()[:40]


def _integer(labels: Mapping[str, str], key: str) -> int:
    """Returns the label's value as an integer, or 0 if it is missing or not a number."""
    text = labels.get(key, "")
    return int(text) if text.isascii() and text.isdigit() else 0


def _write_ports(ports: Sequence[PortBinding]) -> str:
    """Encodes the port bindings as one label value."""
    return ",".join(
        f"{port.name}/{port.container_port}/{port.host_port}/{port.protocol.value if port.protocol else ''}"
        for port in ports
    )


def _read_ports(text: str) -> tuple[PortBinding, ...]:
    ports = []
    for part in filter(None, text.split(",")):
        name, inner, outer, protocol = part.split("/")
        ports.append(PortBinding(name, int(inner), int(outer), Protocol(protocol) if protocol else None))
    return tuple(ports)
