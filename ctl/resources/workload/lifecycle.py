"""Builds the lines of `describe workload` on how containers start, run and stop."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.resources.describe import amounts, command, pair

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2


def of_workload(spec: spec_pb2.WorkloadSpec) -> Iterator[str]:
    """Yields the lines "Runs as" and "Host paths", each only if the spec sets it."""
    if account := _account(spec.security_context):
        yield pair("Runs as", account)
    paths = [f"{volume.name}={volume.host_path.path}" for volume in spec.volumes if volume.HasField("host_path")]
    if paths:
        yield pair("Host paths", ", ".join(paths))


def limits(resources: spec_pb2.Resources) -> str:
    """Formats the stated limits, and notes if memory is bounded only by what the node's owner lends."""
    stated = amounts(resources.limits)
    if not resources.unlimited or resources.limits.memory_bytes:
        return stated
    bounded = "memory up to what the node's owner lends"
    return f"{stated}, {bounded}" if resources.limits.ListFields() else bounded


def details(container: spec_pb2.Container) -> Iterator[str]:
    """Yields a line for each lifecycle setting that the container has, such as its hooks and ulimits."""
    lines = {
        "sidecar": "yes" if container.sidecar else "",
        "runs as": _account(container.security_context),
        "health check": _health_check(container.health_check) if container.HasField("health_check") else "",
        "post start": "; ".join(map(_hook, container.post_start)),
        "pre stop": "; ".join(map(_hook, container.pre_stop)),
        "stop signal": container.stop_signal,
        "streams": ", ".join(word for word in ("stdin", "tty") if getattr(container, word)),
        "ulimits": ", ".join(f"{limit.name}={limit.soft}:{limit.hard}" for limit in container.ulimits),
        "devices": ", ".join(map(_device, container.devices)),
    }
    return (pair(name, text, 2) for name, text in lines.items() if text)


def _account(context: spec_pb2.SecurityContext) -> str:
    """Returns the user, group and supplemental groups as text."""
    parts = [f"{key} {name}" for key, name in (("user", context.user), ("group", context.group)) if name]
    if context.supplemental_groups:
        parts.append(f"also in {' '.join(context.supplemental_groups)}")
    return ", ".join(parts)


def _health_check(check: spec_pb2.HealthCheck) -> str:
    parts = [command(check.command) if check.command else "the image's HEALTHCHECK, if it has one"]
    for word, time_ms in (
        ("every", check.interval_ms),
        ("timeout", check.timeout_ms),
        ("start period", check.start_period_ms),
        ("start interval", check.start_interval_ms),
    ):
        if time_ms:
            parts.append(f"{word} {format_duration(time_ms)}")
    return ", ".join([*parts, f"{check.retries} failures"] if check.retries else parts)


def _hook(hook: spec_pb2.Hook) -> str:
    if hook.HasField("exec"):
        return f"exec {command(hook.exec.command)}"
    if hook.HasField("http"):
        return f"{hook.http.scheme.lower() or 'http'} :{hook.http.port}{hook.http.path}"
    return f"sleep {format_duration(hook.sleep_ms)}"


def _device(device: Any) -> str:
    if device.count:
        from cloudless.core.nodes.gpus import describe_request

        return describe_request(device)
    return ":".join(filter(None, (device.cdi, device.host_path, device.container_path, device.permissions)))
