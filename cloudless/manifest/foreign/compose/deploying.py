"""Converts a Compose service's resources, placement, restarts and updates: `deploy` and the older equivalent keys."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from fractions import Fraction
from typing import Final

from cloudless.core.rules.container import CPU_LIMIT_MILLIS_MIN
from cloudless.core.syntax.quantity import parse_duration
from cloudless.core.translated.compose_upgrade import CPU_REQUEST_MILLIS, MEMORY_REQUEST_BYTES
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.security import request_devices
from cloudless.manifest.foreign.compose.values import append, duration, integer, keyed, put, size, strings, written
from cloudless.manifest.foreign.compose.values import size_bytes as size_bytes
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Reader, Writer, word
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Scalar

_CPUS: Final = re.compile(r"[0-9]{1,6}(?:\.[0-9]{0,18})?|\.[0-9]{1,18}")
_CFS_PERIOD_US: Final = 100_000
_CONSTRAINT: Final = re.compile(r"node\.(labels\.)?([\w./-]+)\s*([=!])=\s*([\w.-]+)")
_BUILT_IN: Final[Mapping[str, str]] = {"hostname": "node", "platform.arch": "arch", "platform.os": "os", "id": "node"}
_MACHINES: Final[Mapping[str, str]] = {"x86_64": "amd64", "aarch64": "arm64"}
_MODES: Final = ("replicated", "global", "replicated-job", "global-job")
_RESTART: Final[Mapping[str, str]] = {
    "always": "Always", "unless-stopped": "Always", "on-failure": "OnFailure", "no": "Never",
}  # fmt: skip
_CONDITIONS: Final[Mapping[str, str]] = {"any": "Always", "on-failure": "OnFailure", "none": "Never"}


def deployed(source: Reader, target: Writer, container: Writer, deploy: Reader | None = None) -> None:
    """Converts a service's resources, replicas, placement, updates and restarts. `deploy` is given if the caller has
    already taken some of its keys."""
    deploy = source.inner("deploy", fields.DEPLOY) if deploy is None else deploy
    _resources(source, deploy.inner("resources"), container)
    mode, at = deploy.word("mode"), deploy.place("mode")
    if mode and mode not in _MODES:
        deploy.refuse("mode", f"{mode[:60]!r} is not one of {', '.join(_MODES)}", "use replicated")
    put(target, "spec.type", mode.startswith("global") and "system", at)
    replicas = 1
    for reader, key in ((source, "scale"), (deploy, "replicas")):
        if (stated := integer(reader, key)) is not None:
            replicas = stated
            target.number("spec.replicas", replicas, reader.place(key))
    _placement(source, deploy.inner("placement"), target, replicas)
    _updates(deploy.inner("update_config"), target, alone=replicas <= 1 and not mode.startswith("global"))
    _restarts(source, deploy.inner("restart_policy"), target, is_job=mode.endswith("-job"))
    deploy.passes("endpoint_mode", "vip")
    deploy.passes("labels", "*")
    deploy.close()


def _millis(source: Reader, key: str) -> int:
    """Takes a number of CPUs from `key`, and returns it in milli-CPUs; 0 if it is unset or invalid."""
    text = source.word(key)
    if text and not _CPUS.fullmatch(text):
        source.refuse(key, f"{text[:60]!r} is not a number of CPUs", "write a number such as 0.5")
        return 0
    return math.ceil(Fraction(text or 0) * 1000)


def _resources(source: Reader, resources: Reader, container: Writer) -> None:
    """Writes a service's limits, requests and devices into the container, with default requests."""
    limits, requests = resources.inner("limits"), resources.inner("reservations")
    storage = keyed(source, "storage_opt")
    quota, period = integer(source, "cpu_quota") or 0, integer(source, "cpu_period") or _CFS_PERIOD_US
    source.warn_of_zero("mem_reservation", outcome="the default request is reserved")
    requests.warn_of_zero("cpus", "memory", outcome="the default request is reserved")
    stated = (
        ("limits.cpu", source, "cpu_quota", quota * 1000 // period),
        ("limits.cpu", source, "cpus", _millis(source, "cpus")),
        ("limits.cpu", limits, "cpus", _millis(limits, "cpus")),
        ("limits.memory", source, "mem_limit", size(source, "mem_limit")),
        ("limits.memory", limits, "memory", size(limits, "memory")),
        ("limits.pids", source, "pids_limit", integer(source, "pids_limit") or 0),
        ("limits.pids", limits, "pids", integer(limits, "pids") or 0),
        ("limits.storage", storage, "size", size(storage, "size")),
        ("requests.cpu", requests, "cpus", _millis(requests, "cpus")),
        ("requests.memory", source, "mem_reservation", size(source, "mem_reservation")),
        ("requests.memory", requests, "memory", size(requests, "memory")),
    )
    amounts = {path: (amount, reader.place(key)) for path, reader, key, amount in stated if amount > 0}
    if "limits.cpu" in amounts:
        amounts["limits.cpu"] = max(amounts["limits.cpu"][0], CPU_LIMIT_MILLIS_MIN), amounts["limits.cpu"][1]
    for name, request in (("cpu", CPU_REQUEST_MILLIS), ("memory", MEMORY_REQUEST_BYTES)):
        limit, _ = amounts.get(f"limits.{name}", (request, None))
        amounts.setdefault(f"requests.{name}", (min(request, limit), source.at))
    container.switch("resources.unlimited", on=True, at=source.at)
    for path, (amount, at) in amounts.items():
        put(container, f"resources.{path}", f"{amount}m" if path.endswith("cpu") else amount, at)
    for request_reader in requests.items("devices"):
        request_devices(request_reader, container)
    storage.close()


def _placement(source: Reader, placement: Reader, target: Writer, replicas: int) -> None:
    """Writes constraints, platform, preferences and the per-node limit as the workload's placement."""
    selector, excluded = MappingNode(*placement.at), []
    for text, at in strings(placement, "constraints").items():
        path = placement.below("constraints")
        match = _CONSTRAINT.fullmatch(text.strip())
        key = match and (match[2] if match[1] else _BUILT_IN.get(match[2]))
        if match is not None and not key and match[2] == "role":
            remedy = "label the nodes and write node.labels.NAME == VALUE, or leave it out"
            placement.translation.report(at, path, "not supported: nodes have no roles", remedy)
        elif match is None or not key:
            remedy = "write node.labels.NAME == VALUE or node.hostname == NODE"
            placement.translation.report(at, path, f"the constraint {text[:60]!r} is not supported", remedy)
        elif match[3] == "!":
            excluded.append({"key": key, "operator": "NotIn", "values": [_MACHINES.get(match[4], match[4])]})
        else:
            placement.demand(selector, key, Scalar(*at, "str", _MACHINES.get(match[4], match[4])), path)
    at, parts = source.place("platform"), source.word("platform").lower().split("/")
    for key, text in zip(("os", "arch"), parts if parts[1:] or parts == ["linux"] else ["", *parts], strict=False):
        if text:
            source.demand(selector, key, Scalar(*at, "str", _MACHINES.get(text, text)), source.below("platform"))
    if selector.items:
        target.put("spec.placement.nodeSelector", selector)
    if excluded:
        append(target, "spec.placement.nodeAffinity", {"required": True, "matchExpressions": excluded}, placement.at)
    for preference in placement.items("preferences"):
        over = preference.word("spread")
        built_in = _BUILT_IN.get(over.removeprefix("node.")) if over.startswith("node.") else None
        spread = {"topologyKey": built_in or over.removeprefix("node.labels.")}
        append(target, "spec.placement.spread", spread, preference.at)
    if (most := integer(placement, "max_replicas_per_node")) == 1:
        name = word(written(target, "metadata") or target.node, "name")
        append(target, "spec.placement.antiAffinity", {"workload": name, "required": True}, placement.at)
    elif most and most < replicas:
        what = "only a limit of one replica per node is supported"
        placement.refuse("max_replicas_per_node", what, "write 1, or leave it out")


def _updates(source: Reader, target: Writer, *, alone: bool) -> None:
    """Converts `update_config` to the rollout. By default, as in Compose, a container stops before its replacement
    starts."""
    at, at_once, order = source.place("parallelism"), integer(source, "parallelism"), source.word("order")
    if order not in ("", "stop-first", "start-first"):
        source.refuse("order", f"{order[:60]!r} is not an order", "use stop-first or start-first")
    if order == "start-first":
        if at_once == 0:
            source.warn(
                "parallelism",
                "0 is not supported with start-first, so one replica is replaced at a time",
                "write a number above 0",
            )
        target.number("spec.rollout.maxSurge", at_once or 1, at)
    elif at_once == 0 or alone:
        target.text("spec.rollout.strategy", "Recreate", at)
    else:
        target.number("spec.rollout.maxUnavailable", at_once or 1, at)
    action = source.peek("failure_action")
    put(target, "spec.rollout.autoRollback", action == "rollback", source.place("failure_action"))
    if action == "continue":
        source.warn("failure_action", "ignored: a rollout that fails goes no further", REMOVE_UNLESS_NEEDED)
    elif action in ("rollback", "pause", ""):
        source.take("failure_action")
    waits = [wait for key in ("monitor", "delay") if (wait := duration(source, key)) and len(wait) < 14]
    put(target, "spec.rollout.minReady", max(waits, key=parse_duration, default=""), source.at)


def _restarts(service: Reader, source: Reader, target: Writer, *, is_job: bool) -> None:
    """Converts the restart policy. As in Compose, `deploy.restart_policy` takes precedence over `restart`."""
    at, (restart, _, attempts) = service.place("restart"), service.word("restart").partition(":")
    policy = _RESTART.get("no" if restart in ("", "false") else restart)
    if policy is None or not re.fullmatch("[0-9]{0,9}", attempts):
        service.refuse("restart", f"{restart[:60]!r} is not one of {', '.join(_RESTART)}", "use always")
        attempts = ""
    retries = int(attempts or 0)
    if source:
        at, condition = source.place("condition"), source.word("condition") or "any"
        policy, retries = {**_RESTART, **_CONDITIONS}.get(condition), integer(source, "max_attempts") or 0
        if policy is None:
            source.refuse("condition", f"{condition[:60]!r} is not one of {', '.join(_CONDITIONS)}", "use any")
    if is_job and policy == "Always":
        policy = "OnFailure"
    put(target, "spec.restartPolicy.policy", policy, at)
    put(target, "spec.restartPolicy.keepFinished", policy in ("Never", "OnFailure"), at)
    put(target, "spec.restartPolicy.maxRetries", retries, at)
    source.warn_of_zero("delay", "window")
    put(target, "spec.restartPolicy.backoff.initial", duration(source, "delay"), source.place("delay"))
    put(target, "spec.restartPolicy.backoff.reset", duration(source, "window"), source.place("window"))
