"""Converts the Kubernetes workload kinds: Deployment, StatefulSet, DaemonSet, Job and CronJob."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping

from cloudless.core.spec import NO_RETRIES
from cloudless.manifest.foreign.containers import ConfigMaps
from cloudless.manifest.foreign.pods import own_only, pod
from cloudless.manifest.foreign.reading import ANYTHING, WRITTEN_BY_KUBERNETES, Reader, Writer, word
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Scalar

Make = Callable[[Reader, Writer, ConfigMaps, str], bool]


def running(kind: str, spec: Callable[[Reader, Writer], None]) -> Make:
    """A kind whose pods run for ever."""

    def make(source: Reader, target: Writer, configs: ConfigMaps, namespace: str) -> bool:
        target.text("kind", "Workload", source.at)
        target.text("spec.type", kind, source.at)
        inner = source.inner("spec")
        labels = _template(inner.inner("template"), target, configs, namespace, restarts="Always")
        own_only(inner.inner("selector"), labels)
        target.put("spec.replicas", inner.take("replicas"), inner.place("replicas"))
        target.seconds("spec.rollout.minReady", inner, "minReadySeconds")
        inner.passes("revisionHistoryLimit", ANYTHING)  # the fabric keeps some, as many as it does
        spec(inner, target)
        inner.close()
        return True

    return make


def _template(
    source: Reader, target: Writer, configs: ConfigMaps, namespace: str, *, restarts: str
) -> Mapping[str, str]:
    """A pod's template. Its labels become the workload's, which services go by; returns all of them."""
    metadata = source.inner("metadata")
    for key, text, at in [*metadata.entries("labels")]:
        target.put("metadata.labels", _with(target, "labels", key, Scalar(*at, "str", text), at))
    for key, text, at in [*metadata.entries("annotations")]:
        target.put("metadata.annotations", _with(target, "annotations", key, Scalar(*at, "str", text), at))
    for key in (*WRITTEN_BY_KUBERNETES, "name", "namespace"):
        metadata.passes(key, ANYTHING)
    metadata.close()
    labels = {key: node.text for key, node in _table(target, "labels").items.items() if isinstance(node, Scalar)}
    spec = source.inner("spec")
    if restarts:
        spec.passes("restartPolicy", restarts)
        spec.hints({"restartPolicy": "use a Job for work that runs to completion"})
    else:
        target.put("spec.restartPolicy.policy", spec.take("restartPolicy"), spec.place("restartPolicy"))
    pod(spec, target, configs, namespace, labels)
    spec.close()
    source.close()
    return labels


def _table(target: Writer, name: str) -> MappingNode:
    metadata = target.node.items.get("metadata")
    found = metadata.items.get(name) if isinstance(metadata, MappingNode) else None
    return found if isinstance(found, MappingNode) else MappingNode(0, 0)


def _with(target: Writer, name: str, key: str, node: Scalar, at: tuple[int, int]) -> MappingNode:
    """Labels or annotations of the workload and one more; trees may be shared, so that they are never changed."""
    before = _table(target, name)
    return MappingNode(*at, {**before.items, key: node}, {**before.keys, key: at})


def deployment(source: Reader, target: Writer) -> None:
    target.seconds("spec.rollout.progressDeadline", source, "progressDeadlineSeconds")
    source.hints({"paused": "use `cloudlessctl rollout pause`"})
    _strategy(source, "strategy", target, shares_of=target.node)


def stateful_set(source: Reader, target: Writer) -> None:
    source.take("serviceName")  # the service is a document of its own; replicas have no names that count
    source.passes("podManagementPolicy", ANYTHING)
    target.number("spec.rollout.maxSurge", 0, source.at)
    target.number("spec.rollout.maxUnavailable", 1, source.at)
    source.hints(
        {
            "volumeClaimTemplates": "volumes are deleted with their replica: keep persistent data outside the fabric",
            "ordinals": "replicas have no ordinal index",
        }
    )
    _strategy(source, "updateStrategy", target, shares_of=target.node)


def daemon_set(source: Reader, target: Writer) -> None:
    source.passes("replicas")
    _strategy(source, "updateStrategy", target, shares_of=None)


def _strategy(source: Reader, key: str, target: Writer, *, shares_of: MappingNode | None) -> None:
    strategy = source.inner(key)
    at, kind = strategy.place("type"), strategy.word("type")
    if kind == "OnDelete":
        strategy.refuse(
            "type",
            "OnDelete is not supported: replicas are always updated",
            "use RollingUpdate, and `cloudlessctl rollout pause`",
        )
    else:
        target.text("spec.rollout.strategy", kind, at)
    rolling = strategy.inner("rollingUpdate")
    for name, round_up in (("maxSurge", True), ("maxUnavailable", False)):
        node, place = rolling.take(name), rolling.place(name)
        if isinstance(node, Scalar) and node.text.endswith("%"):
            node = _share(rolling, name, node, shares_of, round_up=round_up)
        target.put(f"spec.rollout.{name}", node, place)
    rolling.passes("partition", "0")
    rolling.hints({"partition": "use the strategy Canary in a cloudless.dev/v1 manifest"})
    rolling.close()
    strategy.close()


def _share(source: Reader, key: str, node: Scalar, workload: MappingNode | None, *, round_up: bool) -> Scalar | None:
    """Percents of the replicas, as Kubernetes rounds them."""
    spec = workload.items.get("spec") if workload is not None else None
    replicas = word(spec, "replicas") or "1" if spec is not None else ""
    percent = node.text.removesuffix("%")
    if not replicas.isdecimal() or not percent.isdecimal() or len(percent + replicas) > 12:
        source.refuse(key, f"cannot compute {node.text[:20]} of an unknown replica count", "write an absolute number")
        return None
    share = int(replicas) * int(percent) / 100
    return Scalar(node.line, node.column, "int", str(math.ceil(share) if round_up else math.floor(share)))


def job(source: Reader, target: Writer, configs: ConfigMaps, namespace: str) -> bool:
    target.text("kind", "Workload", source.at)
    target.text("spec.type", "job", source.at)
    _run(source.inner("spec"), target, configs, namespace)
    return True


def _run(source: Reader, target: Writer, configs: ConfigMaps, namespace: str) -> None:
    """A job's spec, of its own or of a cron."""
    _template(source.inner("template"), target, configs, namespace, restarts="")
    for key in ("parallelism", "completions"):
        target.put(f"spec.completion.{key}", source.take(key), source.place(key))
    if source.peek("activeDeadlineSeconds") == "0":
        source.refuse("activeDeadlineSeconds", "a deadline of 0 would terminate the job before it starts")
    target.seconds("spec.completion.activeDeadline", source, "activeDeadlineSeconds")
    at = source.place("ttlSecondsAfterFinished")
    if (kept_s := source.number("ttlSecondsAfterFinished")) is not None:
        target.text("spec.completion.ttlAfterFinished", f"{max(1, kept_s)}s", at)  # with 0 it would stay for ever
    at, retries = source.place("backoffLimit"), source.take("backoffLimit")
    if isinstance(retries, Scalar) and retries.text == "0":
        target.text("spec.restartPolicy.policy", "Never", at)  # a restart would be a retry
        retries = Scalar(*at, "int", str(NO_RETRIES))
    target.put("spec.restartPolicy.maxRetries", retries, at)
    source.passes("completionMode", "NonIndexed")
    source.hints({"completionMode": "replicas have no ordinal index", "suspend": "apply the job when it should run"})
    source.close()


def cron_job(source: Reader, target: Writer, configs: ConfigMaps, namespace: str) -> bool:
    target.text("kind", "Workload", source.at)
    target.text("spec.type", "cron", source.at)
    spec = source.inner("spec")
    if not spec.peek("concurrencyPolicy"):
        target.text("spec.schedule.concurrency", "Allow", spec.at)  # Kubernetes' default, not ours
    names = {"cron": "schedule", "timeZone": "timeZone", "concurrency": "concurrencyPolicy", "suspend": "suspend"}
    for new, old in names.items():
        target.put(f"spec.schedule.{new}", spec.take(old), spec.place(old))
    at = spec.place("successfulJobsHistoryLimit")
    kept = [spec.number(f"{which}JobsHistoryLimit") for which in ("successful", "failed")]
    if kept != [None, None]:
        target.number("spec.schedule.history", max(1, *(number or 0 for number in kept)), at)
    template = spec.inner("jobTemplate")
    template.passes("metadata", ANYTHING)  # of single jobs: runs have none of their own
    _run(template.inner("spec"), target, configs, namespace)
    template.close()
    spec.hints({"startingDeadlineSeconds": "use schedule.missed in a cloudless.dev/v1 manifest to handle missed runs"})
    spec.close()
    return True
