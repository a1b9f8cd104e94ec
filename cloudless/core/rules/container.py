"""Validates a workload's containers: program, ports, resources, probes and security context."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.containers.runtime_support import runtime_violations
from cloudless.core.containers.sources import SOURCE_OF_CLASS, Source, sources_of
from cloudless.core.rules.env import env_violations, text_violations
from cloudless.core.rules.image import source_violations
from cloudless.core.rules.security import CONTAINER_CLASSES, confinement_violations, outside_violations
from cloudless.core.rules.volume import SIZE_LIMIT_BYTES_MIN, mounts_violations
from cloudless.core.spec import (
    Capabilities,
    Container,
    ContainerPort,
    ExecProbe,
    HttpProbe,
    Probe,
    Protocol,
    Resources,
    SecurityContext,
)
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.syntax.quantity import format_bitrate, format_bytes, format_cpu
from cloudless.core.violations import Violation, at_most, bounded, duration

CONTAINERS_MAX: Final = 32
PORTS_MAX: Final = 100
AMOUNT_MAX: Final = 2**60
MEMORY_LIMIT_BYTES_MIN: Final = 2**20
EGRESS_LIMIT_BPS_MIN: Final = 64_000
CPU_LIMIT_MILLIS_MIN: Final = 10  # a lower quota would be under the kernel's minimum of 1000 us
ID_MAX: Final = 2**32 - 2

CAPABILITIES: Final = frozenset(
    """AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH
    FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN
    NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT
    SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM""".split()  # noqa: SIM905
)
RUNTIME_CLASSES: Final = (*CONTAINER_CLASSES, "process", "wasm")

_PORT_NAME: Final = re.compile(r"(?=.*[a-z])[a-z0-9](?:[a-z0-9-]{0,13}[a-z0-9])?")
_HEADER_NAME: Final = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")


def containers_violations(
    containers: Sequence[Container], path: str, init_containers: Sequence[Container] = ()
) -> Iterator[Violation]:
    """Checks the rules that hold between the containers of one workload, which share a network and a runtime."""
    if not containers:
        yield Violation(path, "a workload needs at least one container", "add one with a name and an image")
    yield from at_most(CONTAINERS_MAX, "containers", containers, path)
    yield from at_most(CONTAINERS_MAX, "init containers", init_containers, "spec.initContainers")
    names: dict[str, str] = {}
    common = set(Source)
    ports: dict[tuple[Protocol, int], str] = {}
    host_ports: dict[tuple[Protocol, int], str] = {}
    placed = [(f"{path}[{index}]", container, True) for index, container in enumerate(containers)]
    placed += [(f"spec.initContainers[{index}]", init, init.sidecar) for index, init in enumerate(init_containers)]
    for here, container, keeps_running in placed:
        if container.name in names:
            first = names[container.name]
            yield Violation(f"{here}.name", f"the name {container.name!r} is already used by {first}", "rename one")
        elif container.name:
            names[container.name] = here
        if sources_of(container) and common and not (common := common & set(sources_of(container))):
            what = "a workload cannot mix images, modules and processes"
            yield Violation(here, what, "split it into two workloads, or give all containers the same kind")
        for number, port in enumerate(container.ports):
            if not keeps_running:  # the container exits before the others listen
                if port.host_port:
                    what = "an init container that runs to completion cannot have a host port"
                    yield Violation(f"{here}.ports[{number}].hostPort", what, "remove it, or set sidecar: true")
                continue
            yield from _taken(ports, port, port.container_port, f"{here}.ports[{number}].containerPort")
            if port.host_port:
                yield from _taken(host_ports, port, port.host_port, f"{here}.ports[{number}].hostPort")


def _taken(taken: dict[tuple[Protocol, int], str], port: ContainerPort, number: int, path: str) -> Iterator[Violation]:
    """Records the port in `taken`, and yields a violation if another field already uses it."""
    protocol = port.protocol or Protocol.TCP
    first = taken.setdefault((protocol, number), path)
    if first != path:
        yield Violation(path, f"port {number}/{protocol} is already used by {first}", "use another port")


def container_violations(container: Container, path: str) -> Iterator[Violation]:
    if not is_dns_label(container.name):
        what = f"{container.name!r} is not a valid name" if container.name else "a name is required"
        yield Violation(f"{path}.name", what, "use at most 63 of a-z, 0-9 and -, with a letter or digit at both ends")
    yield from _source(container, path)
    for field in ("process", "command", "args"):
        for index, text in enumerate(getattr(container, field)):
            yield from text_violations(text, f"{path}.{field}[{index}]")
    if container.working_dir and not container.working_dir.startswith("/"):
        yield Violation(f"{path}.workingDir", f"{container.working_dir!r} is not absolute", "start it with /")
    yield from text_violations(container.working_dir, f"{path}.workingDir")
    yield from env_violations(container, path)
    yield from source_violations(container, path)
    yield from mounts_violations(container, path)
    yield from _ports(container.ports, f"{path}.ports")
    yield from resource_violations(container.resources, f"{path}.resources")
    yield from runtime_violations(container, path, [container])
    for key, probe in (
        ("startupProbe", container.startup_probe),
        ("livenessProbe", container.liveness_probe),
        ("readinessProbe", container.readiness_probe),
    ):
        if probe is not None:
            yield from _probe(probe, container.ports, f"{path}.{key}")
    if (context := container.security_context) is not None:
        here = f"{path}.securityContext"
        yield from security_violations(context, here)
        yield from outside_violations(container, context, here)
        yield from _mismatch(container, context.runtime_class_name, f"{here}.runtimeClassName")


def _source(container: Container, path: str) -> Iterator[Violation]:
    """Checks that the container has an image, module or process, and that `command` and `args` suit it."""
    if container.process and not container.process[0]:
        yield Violation(f"{path}.process[0]", "the program is empty", "write the program's path or name")
    if not sources_of(container):
        yield Violation(f"{path}.image", "an image is required", "name one, such as docker.io/library/nginx:1.27")
    if sources_of(container) and not container.image:
        for field in ("command", "args"):
            if getattr(container, field) and (field == "command" or not container.module):
                written = "args" if container.module else "process"
                yield Violation(f"{path}.{field}", f"{field} requires an image", f"write the whole argv in {written}")


def _ports(ports: Sequence[ContainerPort], path: str) -> Iterator[Violation]:
    """Checks the count, names and numbers of a container's ports."""
    yield from at_most(PORTS_MAX, "ports", ports, path)
    names: dict[str, int] = {}
    for index, port in enumerate(ports):
        here = f"{path}[{index}]"
        if port.name and _PORT_NAME.fullmatch(port.name) is None:
            remedy = "use at most 15 of a-z, 0-9 and -, with at least one letter"
            yield Violation(f"{here}.name", f"{port.name[:80]!r} is not a valid port name", remedy)
        elif port.name and port.name in names:
            first = f"{path}[{names[port.name]}]"
            yield Violation(f"{here}.name", f"the name {port.name!r} is already used by {first}", "rename one")
        names.setdefault(port.name, index)
        if port.container_port == 0:
            yield Violation(f"{here}.containerPort", "a port number is required", "use a number from 1 to 65535")
        else:
            yield from bounded(port.container_port, f"{here}.containerPort", lowest=1, highest=65535)
        yield from bounded(port.host_port, f"{here}.hostPort", lowest=0, highest=65535)


_AMOUNTS: Final = (
    ("cpu", "cpu_millis", format_cpu),
    ("memory", "memory_bytes", format_bytes),
    ("storage", "storage_bytes", format_bytes),
    ("egress", "egress_bps", format_bitrate),
    ("pids", "pids", str),
)


def resource_violations(resources: Resources, path: str) -> Iterator[Violation]:
    """Checks that no amount is negative or too large, no request above its limit, and no limit too low to start."""
    for key, attribute, write in _AMOUNTS:
        request, limit = getattr(resources.requests, attribute), getattr(resources.limits, attribute)
        for side, amount in (("requests", request), ("limits", limit)):
            if amount < 0:
                yield Violation(f"{path}.{side}.{key}", "an amount cannot be negative", "leave it out or raise it")
            elif amount > AMOUNT_MAX:
                yield Violation(f"{path}.{side}.{key}", "the amount is too large", f"use at most {write(AMOUNT_MAX)}")
        if 0 < limit < request:
            what = f"the request {write(request)} is above the limit {write(limit)}"
            yield Violation(f"{path}.requests.{key}", what, "lower the request or raise the limit")
    if 0 < resources.limits.cpu_millis < CPU_LIMIT_MILLIS_MIN:
        what = f"a CPU limit of {format_cpu(resources.limits.cpu_millis)} is too low"
        yield Violation(f"{path}.limits.cpu", what, f"use at least {format_cpu(CPU_LIMIT_MILLIS_MIN)}")
    if 0 < resources.limits.memory_bytes < MEMORY_LIMIT_BYTES_MIN:
        what = f"a memory limit of {resources.limits.memory_bytes} bytes is too low"
        yield Violation(f"{path}.limits.memory", what, "use at least 1Mi; a unit may be missing, as in 128Mi")
    if 0 < resources.limits.storage_bytes < SIZE_LIMIT_BYTES_MIN:
        what = f"a storage limit of {resources.limits.storage_bytes} bytes is too low"
        yield Violation(f"{path}.limits.storage", what, f"use at least {format_bytes(SIZE_LIMIT_BYTES_MIN)}")
    if 0 < resources.limits.egress_bps < EGRESS_LIMIT_BPS_MIN:
        what = f"an egress limit of {format_bitrate(resources.limits.egress_bps)} is too low"
        yield Violation(f"{path}.limits.egress", what, f"use at least {format_bitrate(EGRESS_LIMIT_BPS_MIN)}")


def _probe(probe: Probe, ports: Sequence[ContainerPort], path: str) -> Iterator[Violation]:
    """Checks a probe's kind, target, durations and thresholds."""
    kinds = [key for key in ("http", "tcp", "exec", "grpc") if getattr(probe, key) is not None]
    if len(kinds) != 1:
        what = f"a probe has one kind, not {' and '.join(kinds)}" if kinds else "a probe needs a kind"
        yield Violation(path, what, "give exactly one of http, tcp, exec and grpc")
    if probe.http is not None:
        yield from http_violations(probe.http, ports, f"{path}.http")
    if probe.tcp is not None:
        yield from _probe_port_violations(probe.tcp.port, ports, f"{path}.tcp.port")
    if probe.grpc is not None:
        yield from _probe_port_violations(probe.grpc.port, ports, f"{path}.grpc.port")
    if probe.exec is not None:
        yield from command_violations(probe.exec, f"{path}.exec")
    yield from duration(probe.initial_delay_ms, f"{path}.initialDelay")
    yield from duration(probe.period_ms, f"{path}.period")
    yield from duration(probe.timeout_ms, f"{path}.timeout")
    # Zero means "unset" here; the manifest reader rejects an explicit zero.
    yield from bounded(probe.success_threshold, f"{path}.successThreshold", lowest=0, highest=1000)
    yield from bounded(probe.failure_threshold, f"{path}.failureThreshold", lowest=0, highest=1000)


def http_violations(http: HttpProbe, ports: Sequence[ContainerPort], path: str) -> Iterator[Violation]:
    yield from _probe_port_violations(http.port, ports, f"{path}.port")
    if http.path and (not http.path.startswith("/") or not http.path.isprintable() or " " in http.path):
        remedy = "start it with /" if not http.path.startswith("/") else "write a space as %20"
        yield Violation(f"{path}.path", f"{http.path[:80]!r} is not a path", remedy)
    if http.scheme not in ("", "HTTP", "HTTPS"):
        yield Violation(f"{path}.scheme", f"{http.scheme[:80]!r} is not a scheme", "use HTTP or HTTPS")
    for name, value in sorted(http.headers.items()):
        if _HEADER_NAME.fullmatch(name) is None or any(character in value for character in "\r\n\0"):
            yield Violation(f"{path}.headers.{name}", "this is not an HTTP header", "use a header such as X-Probe: 1")


def command_violations(program: ExecProbe, path: str) -> Iterator[Violation]:
    if not program.command or not program.command[0]:
        yield Violation(f"{path}.command", "a command is required", "write it as a list of words")
    for index, text in enumerate(program.command):
        yield from text_violations(text, f"{path}.command[{index}]")


def _probe_port_violations(text: str, ports: Sequence[ContainerPort], path: str) -> Iterator[Violation]:
    """Yields a violation unless the text is a port number or the name of one of these ports."""
    if not text:
        yield Violation(path, "a port is required", "write a port's number or name")
    elif text.isascii() and text.isdigit():
        yield from bounded(int(text[:9]), path, lowest=1, highest=65535)
    elif not any(port.name == text for port in ports):
        names = ", ".join(port.name for port in ports if port.name) or "none"
        what = f"the container has no port named {text[:80]!r}"
        yield Violation(path, what, f"use a number or one of its named ports ({names})")


def security_violations(context: SecurityContext, path: str) -> Iterator[Violation]:
    if context.run_as_non_root and context.run_as_user == 0:
        yield Violation(f"{path}.runAsUser", "user 0 contradicts runAsNonRoot", "use another user id")
    for key, value in (("runAsUser", context.run_as_user), ("runAsGroup", context.run_as_group)):
        if value is not None:
            yield from bounded(value, f"{path}.{key}", lowest=0, highest=ID_MAX)
    if context.capabilities is not None:
        yield from _capability_violations(context.capabilities, f"{path}.capabilities")
    yield from confinement_violations(context, path)
    name = context.runtime_class_name
    if name and name not in RUNTIME_CLASSES:
        what = f"{name[:80]!r} is not a runtime class"
        yield Violation(f"{path}.runtimeClassName", what, f"use {' or '.join(RUNTIME_CLASSES)}, or leave it out")


def runtime_class_violations(containers: Sequence[Container], name: str, path: str) -> Iterator[Violation]:
    """Checks the workload's runtime class against its containers' sources."""
    for container in containers:
        if not (container.security_context and container.security_context.runtime_class_name):
            yield from _mismatch(container, name, f"{path}.runtimeClassName")
            return


def _mismatch(container: Container, name: str, path: str) -> Iterator[Violation]:
    """Yields a violation if the runtime class `name` cannot run the container's image, module or process."""
    wanted, named = SOURCE_OF_CLASS.get(name), sources_of(container)
    if wanted is not None and named and wanted not in named:
        have = f"{'an' if named[0] is Source.IMAGE else 'a'} {named[0]}"
        yield Violation(
            path, f"the runtime class {name} cannot run {have}", "leave it out; it is inferred from the container"
        )


def _capability_violations(capabilities: Capabilities, path: str) -> Iterator[Violation]:
    for key, names in (("drop", capabilities.drop), ("add", capabilities.add)):
        for index, name in enumerate(names):
            here = f"{path}.{key}[{index}]"
            if name in CAPABILITIES or (name == "ALL" and key == "drop"):
                continue
            bare = name.upper().removeprefix("CAP_")
            if name == "ALL":
                yield Violation(here, "ALL cannot be added", "add the capabilities by name")
            elif bare in CAPABILITIES:
                yield Violation(here, f"{name!r} is not spelled as expected", f"write {bare}")
            else:
                remedy = "use a name of capabilities(7) without CAP_, such as NET_BIND_SERVICE"
                yield Violation(here, f"{name[:80]!r} is not a capability", remedy)
