"""Converts a Compose service's resources, placement and replica count: `deploy` and the older equivalent keys."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.reading import ANYTHING, Reader, Writer, word
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Scalar

_SIZE: Final = re.compile(r"(\d{1,18}(?:\.\d+)?)\s*([bkmgt]?)b?", re.IGNORECASE)
_UNITS: Final = "bkmgt"
_CONSTRAINT: Final = re.compile(r"node\.(labels\.)?([\w./-]+)\s*==\s*([\w.-]+)")
_BUILT_IN: Final[Mapping[str, str]] = {"hostname": "node", "platform.arch": "arch", "platform.os": "os", "id": "node"}
_MACHINES: Final[Mapping[str, str]] = {"x86_64": "amd64", "aarch64": "arm64"}


def deployed(source: Reader, target: Writer, container: Writer) -> None:
    """Takes what is about it from a service."""
    deploy = source.inner("deploy")
    _resources(source, deploy.inner("resources"), container)
    kind, at = deploy.word("mode"), deploy.place("mode")
    if kind == "global":
        target.text("spec.type", "system", at)
    elif kind not in ("", "replicated"):
        deploy.refuse("mode", f"{kind[:60]!r} is not supported", "write a manifest with type: job")
    for reader, key in ((source, "scale"), (deploy, "replicas")):
        target.put("spec.replicas", reader.take(key), reader.place(key))
    _placement(source, deploy.inner("placement"), target)
    _updates(deploy.inner("update_config"), target)
    _restarts(deploy.inner("restart_policy"), target)
    deploy.passes("endpoint_mode", "vip")
    deploy.passes("labels", ANYTHING)  # of Swarm's service, for Swarm's tools
    deploy.passes("rollback_config", ANYTHING)  # back goes as forth
    deploy.hints({"endpoint_mode": "use a headless Service in a cloudless.dev/v1 manifest"})
    deploy.close()


def _resources(source: Reader, resources: Reader, container: Writer) -> None:
    limits, requests = resources.inner("limits"), resources.inner("reservations")
    for path, reader, key in (
        ("limits.cpu", limits, "cpus"), ("requests.cpu", requests, "cpus"), ("limits.cpu", source, "cpus"),
        ("limits.pids", limits, "pids"), ("limits.pids", source, "pids_limit"),
    ):  # fmt: skip
        container.put(f"resources.{path}", reader.take(key), reader.place(key))
    for path, reader, key in (
        ("limits.memory", limits, "memory"), ("requests.memory", requests, "memory"),
        ("limits.memory", source, "mem_limit"), ("requests.memory", source, "mem_reservation"),
    ):  # fmt: skip
        at, text = reader.place(key), reader.word(key)
        if text and (amount_bytes := size_bytes(reader, key, text)) is not None:
            container.text(f"resources.{path}", str(amount_bytes), at)
    for reader in (limits, requests, resources):
        reader.hints({"devices": "label the nodes that have them, and use placement.constraints"})
        reader.close()


def size_bytes(source: Reader, key: str, text: str) -> int | None:
    """What Docker reads as a size; None, and a problem with the key, where it is none."""
    if (match := _SIZE.fullmatch(text)) is None:
        source.refuse(key, f"{text[:60]!r} is not a size", "write a size such as 512M")
        return None
    return int(float(match[1]) * 1024 ** _UNITS.index(match[2].lower() or "b"))


def _placement(source: Reader, placement: Reader, target: Writer) -> None:
    selector = MappingNode(*placement.at)
    for index, node in enumerate(placement.nodes("constraints")):
        text, at = placement.text_of(node, "constraints"), (node.line, node.column)
        path = f"{placement.below('constraints')}[{index}]"
        match = _CONSTRAINT.fullmatch(text.strip())
        key = match and (match[2] if match[1] else _BUILT_IN.get(match[2]))
        if match is None or not key:
            remedy = "write node.labels.NAME == VALUE or node.hostname == NODE"
            placement.translation.report(at, path, f"the constraint {text[:60]!r} is not supported", remedy)
            continue
        value = Scalar(*at, "str", _MACHINES.get(match[3], match[3]))
        placement.demand(selector, key, value, path)
    if platform := source.peek("platform"):
        at, parts = source.place("platform"), platform.split("/")
        source.take("platform")
        for key, text in zip(("os", "arch"), parts, strict=False):
            source.demand(selector, key, Scalar(*at, "str", text), source.below("platform"))
    if selector.items:
        target.put("spec.placement.nodeSelector", selector)
    if (most := placement.number("max_replicas_per_node")) == 1:
        apart, at = Writer(placement.at), placement.at
        apart.put("workload", Scalar(*at, "str", _name(target)))
        apart.switch("required", on=True, at=at)
        target.list("spec.placement.antiAffinity", [apart.node], at)
    elif most:
        placement.refuse(
            "max_replicas_per_node", "only a limit of one replica per node is supported", "write 1, or leave it out"
        )
    placement.hints({"preferences": "use placement.spread in a cloudless.dev/v1 manifest"})
    placement.close()


def _name(target: Writer) -> str:
    return word(target.node.items.get("metadata", target.node), "name")


def _updates(source: Reader, target: Writer) -> None:
    at, at_once = source.place("parallelism"), source.number("parallelism")
    order = source.word("order")
    first = order == "start-first"
    if at_once is None and order:
        at_once = 1  # Docker's default
    if at_once:
        target.number("spec.rollout.maxSurge", at_once if first else 0, at)
        target.number("spec.rollout.maxUnavailable", 0 if first else at_once, at)
    elif at_once == 0:
        target.text("spec.rollout.strategy", "Recreate", at)
    if source.peek("failure_action") == "rollback":
        target.switch("spec.rollout.autoRollback", on=True, at=source.place("failure_action"))
    source.passes("failure_action", "rollback", "pause")  # a rollout that fails goes no further
    target.put("spec.rollout.minReady", source.take("monitor"), source.place("monitor"))
    source.hints({"delay": "use `monitor`, which sets how long a replica must be ready before the next is updated"})
    source.close()


def _restarts(source: Reader, target: Writer) -> None:
    words = {"any": "Always", "on-failure": "OnFailure", "none": "Never"}
    at, condition = source.place("condition"), source.word("condition")
    if condition and condition not in words:
        source.refuse("condition", f"{condition[:60]!r} is not one of {', '.join(words)}", "use any")
    target.text("spec.restartPolicy.policy", words.get(condition, ""), at)
    target.put("spec.restartPolicy.maxRetries", source.take("max_attempts"), source.place("max_attempts"))
    target.put("spec.restartPolicy.backoff.initial", source.take("delay"), source.place("delay"))
    target.put("spec.restartPolicy.backoff.reset", source.take("window"), source.place("window"))
    source.close()
