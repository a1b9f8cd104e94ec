"""Converts the Kubernetes workload kinds: Pod, and the controllers that have a Pod template."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from cloudless.core.rules.job import HISTORY_MAX, UNBOUNDED_RETRIES
from cloudless.core.spec import NO_RETRIES
from cloudless.core.syntax.labels import PROTECTION
from cloudless.core.translated.config_digest import CONFIG_DIGEST, KUBERNETES_KIND, config_digest
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes.pod_volumes import claim_size
from cloudless.manifest.foreign.kubernetes.pods import own_only, pod
from cloudless.manifest.foreign.kubernetes_values import (
    below,
    integer,
    items_below,
    put_bytes,
    put_number,
    put_seconds,
    put_switch,
    put_texts,
    put_word,
    text_below,
    text_map,
    texts_below,
)
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar

Converter = Callable[[Reader, Writer, ObjectIndex, str], bool]

_PERCENT: Final = re.compile(r"([0-9]{1,6})%")
_DEFAULT_SHARE_PERCENT: Final = 25
_JOB_NAME_LABELS: Final = ("job-name", "batch.kubernetes.io/job-name")
_WORKLOAD_LABEL: Final = "cloudless.dev/workload"
_SHORT_DEADLINE_S: Final = 300


def running(kind: str, spec: Callable[[Reader, Writer], None]) -> Converter:
    """Returns the converter for a kind whose Pods run until it is deleted. `spec` converts the kind's own fields."""

    def make(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
        """Converts the controller's template, selector and replica count, and then its own fields."""
        _begin(source, target, kind)
        inner = source.inner("spec")
        labels = _template(source, inner, target, configs, namespace)
        if text_below(source.node, "kind") != "ReplicationController":
            own_only(inner.inner("selector"), labels)
        elif not {key: value for key, value, _ in inner.entries("selector")}.items() <= labels.items():
            inner.refuse("selector", "the template's labels do not match", "select its own labels")
        if kind == "service":
            target.number("spec.replicas", integer(inner, "replicas"), inner.place("replicas"))
        put_seconds(target, "spec.rollout.minReady", inner, "minReadySeconds")
        spec(inner, target)
        return True

    return make


def _begin(source: Reader, target: Writer, kind: str) -> None:
    """Writes the kind Workload, and `kind` as the workload's type."""
    target.text("kind", "Workload", source.at)
    target.text("spec.type", kind, source.place("spec"))


def bare_pod(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Converts a Pod without a controller to a service, or to a job if it has a deadline and is not always
    restarted."""
    spec = source.inner("spec")
    at, policy = spec.place("restartPolicy"), spec.word("restartPolicy") or "Always"
    has_deadline = policy != "Always" and "activeDeadlineSeconds" in spec
    _begin(source, target, "job" if has_deadline else "service")
    target.text("spec.restartPolicy.policy", policy, at)
    if has_deadline:
        spec.warn_of_zero("activeDeadlineSeconds", outcome="there is no deadline")
        put_seconds(target, "spec.completion.activeDeadline", spec, "activeDeadlineSeconds")
        target.number("spec.restartPolicy.maxRetries", NO_RETRIES if policy == "Never" else UNBOUNDED_RETRIES, at)
    else:
        target.text("spec.rollout.strategy", "Recreate", spec.at)  # there are never two Pods of one name
        if policy != "Always":
            target.switch("spec.restartPolicy.keepFinished", on=True, at=at)
    if spec.peek("nodeName") and text_below(source.node, "metadata", "uid"):
        spec.warn("nodeName", "ignored: Kubernetes chose this node, and the fabric chooses one of its own")
    labels, annotations = _own(target, "labels"), _own(target, "annotations")
    name = text_below(source.node, "metadata", "name") or text_below(target.node, "metadata", "name")
    _pod(source, spec, target, configs, namespace, labels=labels, annotations=annotations, name=name)
    return True


def _template(source: Reader, spec: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> Mapping[str, str]:
    """Converts the Pod template in `spec` of the object `source`. Returns the labels of the replicas."""
    template = spec.inner("template")
    metadata = template.inner("metadata")
    labels, annotations = text_map(metadata, "labels"), text_map(metadata, "annotations")
    # Kubernetes refuses a selector that matches only the controller's labels; accepted for compatibility.
    own, selected = _own(target, "labels"), texts_below(spec.node, "selector", "matchLabels")
    labels = {key: own[key] for key in selected if key in own} | labels
    # The workload has the Pods' labels too, so that `get -l` and policies find it by them.
    for key, values in (("labels", labels), ("annotations", annotations)):
        put_texts(target, f"metadata.{key}", _own(target, key) | values, metadata.place(key))
    name = Scalar(*metadata.at, "str", text_below(target.node, "metadata", "name"))
    if text_below(source.node, "kind") == "Job":
        labels = dict.fromkeys(_JOB_NAME_LABELS, name) | labels
    elif own and not labels:
        labels = {_WORKLOAD_LABEL: name}  # without any, the replicas would have the workload's labels
    inner = template.inner("spec")
    if text_below(target.node, "spec", "type") in ("job", "cron"):
        put_word(target, "spec.restartPolicy.policy", inner, "restartPolicy")
    elif inner.word("restartPolicy") not in ("", "Always"):
        inner.refuse("restartPolicy", "only Always is allowed here", "use a Job for work that runs to completion")
    _pod(source, inner, target, configs, namespace, labels=labels, annotations=annotations, at=metadata.place("labels"))
    return {key: value.text for key, value in labels.items()}


def _pod(
    source: Reader,
    spec: Reader,
    target: Writer,
    configs: ObjectIndex,
    namespace: str,
    *,
    labels: Mapping[str, Scalar],
    annotations: Mapping[str, Scalar],
    name: str = "",
    at: tuple[int, int] | None = None,
) -> None:
    """Converts a Pod's spec, and writes the replicas' labels and annotations with the digest of their ConfigMaps."""
    configs.consumed = {}
    pod(spec, target, configs, namespace, {key: value.text for key, value in labels.items()}, name)
    at = at or source.place("metadata")
    ours = {KUBERNETES_KIND: text_below(source.node, "kind"), CONFIG_DIGEST: config_digest(configs.consumed)}
    marks = {key: Scalar(*at, "str", text) for key, text in ours.items() if text}
    put_texts(target, "spec.replicaLabels", labels, at)
    put_texts(target, "spec.replicaAnnotations", {**annotations, **marks}, at)


def _own(target: Writer, key: str) -> dict[str, Scalar]:
    """Returns the labels or annotations that the workload has so far."""
    found = below(target.node, "metadata", key)
    items = found.items if isinstance(found, MappingNode) else {}
    return {name: value for name, value in items.items() if isinstance(value, Scalar)}


def replica_set(_source: Reader, _target: Writer) -> None:
    """Does nothing, because a ReplicaSet has only the fields common to all controllers."""


def deployment(source: Reader, target: Writer) -> None:
    """Converts a Deployment's progress deadline and update strategy into the workload's rollout."""
    source.warn_of_zero("progressDeadlineSeconds")
    put_seconds(target, "spec.rollout.progressDeadline", source, "progressDeadlineSeconds")
    rolling = _strategy(source, "strategy", target)
    if text_below(target.node, "spec", "rollout", "strategy") != "Recreate":
        surge = _share(rolling, "maxSurge", target, round_up=True, default_percent=_DEFAULT_SHARE_PERCENT)
        unavailable = _share(rolling, "maxUnavailable", target, round_up=False, default_percent=_DEFAULT_SHARE_PERCENT)
        if not surge and not unavailable:
            # A percentage was rounded to zero. Kubernetes then lets one replica be unavailable.
            surge, unavailable = (0, 1) if _replicas(target) else (1, 0)
        _put_bounds(rolling, target, surge=surge, unavailable=unavailable)
    rolling.hints(dict.fromkeys(rolling.names(), "remove rollingUpdate, or use the type RollingUpdate"))


def stateful_set(source: Reader, target: Writer) -> None:
    """Converts a StatefulSet's ordinals, update strategy and volume claim templates."""
    target.put("spec.ordinals", Writer(source.at).node, source.place("ordinals"))
    put_number(target, "spec.ordinals.start", source.inner("ordinals"), "start")
    put_word(target, "spec.subdomain", source, "serviceName")
    _drop_hostname(source, target, "NAME-ORDINAL")
    policy = source.word("podManagementPolicy")
    if policy == "Parallel":
        target.switch("spec.ordinals.parallel", on=True, at=source.place("podManagementPolicy"))
    elif policy not in ("", "OrderedReady"):
        source.refuse("podManagementPolicy", f"{policy[:40]!r} is not a policy", "use OrderedReady or Parallel")
    rolling = _strategy(source, "updateStrategy", target)
    put_number(target, "spec.ordinals.partition", rolling, "partition")
    rolling.warn_of_zero("maxUnavailable", outcome="one replica is replaced at a time")
    _put_bounds(rolling, target, surge=0, unavailable=_share(rolling, "maxUnavailable", target, round_up=False) or 1)
    source.inner("persistentVolumeClaimRetentionPolicy").close()
    claims = [_claim_template(template) for template in source.items("volumeClaimTemplates")]
    names = {text_below(claim, "name") for claim in claims}  # they take precedence over the Pod's volumes
    others = [row for row in items_below(target.node, "spec", "volumes") if text_below(row, "name") not in names]
    target.list("spec.volumes", [*others, *claims], source.place("template"))


def _drop_hostname(source: Reader, target: Writer, name: str) -> None:
    """Removes `spec.hostname` from the converted workload with a warning, if it is set."""
    if text_below(target.node, "spec", "hostname"):
        source.warn("template", f"its hostname is ignored, as in Kubernetes: each replica has the name {name}")
        spec = below(target.node, "spec")
        assert isinstance(spec, MappingNode)
        del spec.items["hostname"]


def _claim_template(source: Reader) -> Node:
    """Converts a volumeClaimTemplate into a per-replica persistent volume, and returns its node."""
    written, metadata = Writer(source.at), source.inner("metadata")
    put_word(written, "name", metadata, "name")
    written.put("persistent.perReplica", Writer(source.at).node, source.at)
    put_texts(written, "persistent.perReplica.labels", text_map(metadata, "labels"), metadata.place("labels"))
    put_bytes(written, "persistent.perReplica.size", claim_size(source.inner("spec")), source.place("spec"))
    annotations = text_map(metadata, "annotations")
    written.put("persistent.perReplica.protection", annotations.pop(PROTECTION, None), metadata.place("annotations"))
    if annotations:
        metadata.warn("annotations", "ignored: the volumes are kept on the nodes' disks, and have no annotations")
    source.take("apiVersion")
    source.take("kind")
    metadata.take("namespace")
    return written.node


def daemon_set(source: Reader, target: Writer) -> None:
    """Converts a DaemonSet's update strategy into the workload's rollout bounds."""
    rolling = _strategy(source, "updateStrategy", target)
    bounds = {}
    for key in ("maxSurge", "maxUnavailable"):
        if found := _PERCENT.fullmatch(rolling.peek(key)):
            rolling.take(key)
            bounds[key] = min(int(found[1]), 1)
            if bounds[key]:
                rolling.warn(key, "a percentage of the nodes counts as one node", "write a number")
        else:
            bounds[key] = integer(rolling, key) or 0
    surge = bounds["maxSurge"]
    _put_bounds(rolling, target, surge=surge, unavailable=bounds["maxUnavailable"] or int(not surge))


def _strategy(source: Reader, key: str, target: Writer) -> Reader:
    """Writes the strategy's type. Returns its rollingUpdate."""
    strategy = source.inner(key)
    at, kind = strategy.place("type"), strategy.word("type")
    if kind == "OnDelete":
        target.switch("spec.rollout.onDelete", on=True, at=at)
    else:
        target.text("spec.rollout.strategy", kind, at)
    rolling = strategy.inner("rollingUpdate")
    if kind == "Recreate":  # `kubectl apply` leaves these behind when the type changes
        rolling.take("maxSurge")
        rolling.take("maxUnavailable")
    return rolling


def _replicas(target: Writer) -> int:
    """Returns the replica count that was written to the workload, or 1 if there is none."""
    return max(0, int(text_below(target.node, "spec", "replicas") or 1))


def _share(source: Reader, key: str, target: Writer, *, round_up: bool, default_percent: int = 0) -> int:
    """Reads a number or a percentage of the replicas, and returns it as a count."""
    percent = default_percent
    if found := _PERCENT.fullmatch(source.peek(key)):
        source.take(key)
        percent = int(found[1])
    elif (number := integer(source, key)) is not None:
        return number
    return (_replicas(target) * percent + (99 if round_up else 0)) // 100


def _put_bounds(source: Reader, target: Writer, *, surge: int, unavailable: int) -> None:
    """Writes the rollout's `maxSurge` and `maxUnavailable`."""
    target.number("spec.rollout.maxSurge", surge, source.place("maxSurge"))
    target.number("spec.rollout.maxUnavailable", unavailable, source.place("maxUnavailable"))


def job(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Converts a Kubernetes Job into a workload of the type job, and returns True."""
    _begin(source, target, "job")
    spec = source.inner("spec")
    if (kept_s := integer(spec, "ttlSecondsAfterFinished")) is not None:
        at = spec.place("ttlSecondsAfterFinished")
        target.text("spec.completion.ttlAfterFinished", f"{kept_s or 1}s", at)  # with 0 it would never be deleted
    _run(source, spec, target, configs, namespace)
    return True


def _run(source: Reader, spec: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> None:
    """Converts the JobSpec of the Job or CronJob `source`."""
    _template(source, spec, target, configs, namespace)
    parallelism, completions = integer(spec, "parallelism"), integer(spec, "completions")
    target.number("spec.completion.parallelism", parallelism, spec.place("parallelism"))
    # Without completions it is a work queue, in which every Pod runs until it exits.
    is_work_queue = completions is None and parallelism is not None
    completions = parallelism or None if completions is None else completions
    target.number("spec.completion.completions", completions, spec.place("completions"))
    if spec.peek("activeDeadlineSeconds") == "0":
        spec.refuse("activeDeadlineSeconds", "a deadline of 0 would terminate the job before it starts")
    put_seconds(target, "spec.completion.activeDeadline", spec, "activeDeadlineSeconds")
    at, retries = spec.place("backoffLimit"), integer(spec, "backoffLimit")
    if retries == 0:
        target.text("spec.restartPolicy.policy", "Never", at)  # a restart would be a retry
        retries = NO_RETRIES
    target.number("spec.restartPolicy.maxRetries", retries and min(retries, UNBOUNDED_RETRIES), at)
    _indexes(spec, target, is_work_queue=is_work_queue)


def _indexes(spec: Reader, target: Writer, *, is_work_queue: bool) -> None:
    """Converts a Job's completion mode and its per-index limits."""
    mode = spec.word("completionMode")
    if mode == "Indexed":
        target.switch("spec.completion.indexed", on=True, at=spec.place("completionMode"))
        _drop_hostname(spec, target, "NAME-INDEX")
        if is_work_queue:
            spec.refuse(
                "completionMode", "an indexed Job needs completions", "set completions to the number of indexes"
            )
    elif mode not in ("", "NonIndexed"):
        spec.refuse("completionMode", f"{mode[:40]!r} is not a completion mode", "use Indexed or NonIndexed")
    retries, at = integer(spec, "backoffLimitPerIndex"), spec.place("backoffLimitPerIndex")
    if retries is not None and mode != "Indexed":
        spec.refuse("backoffLimitPerIndex", "the Pods have no index", "set completionMode: Indexed")
    else:
        target.number("spec.completion.maxRetriesPerIndex", retries and min(retries, UNBOUNDED_RETRIES), at)
    failed = integer(spec, "maxFailedIndexes")
    if failed is not None and retries is None:
        spec.refuse("maxFailedIndexes", "no index fails without a limit on its retries", "set backoffLimitPerIndex")
    else:
        target.number("spec.completion.maxFailedIndexes", failed, spec.place("maxFailedIndexes"))


def cron_job(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Converts a Kubernetes CronJob into a workload of the type cron, and returns True."""
    _begin(source, target, "cron")
    spec = source.inner("spec")
    target.text("spec.schedule.concurrency", spec.word("concurrencyPolicy") or "Allow", spec.place("concurrencyPolicy"))
    put_word(target, "spec.schedule.cron", spec, "schedule")
    put_word(target, "spec.schedule.timeZone", spec, "timeZone")
    put_switch(target, "spec.schedule.suspend", spec, "suspend")
    successful, failed = integer(spec, "successfulJobsHistoryLimit"), integer(spec, "failedJobsHistoryLimit")
    kept = max(1, 3 if successful is None else successful, failed or 0)
    for key, limit in (("successfulJobsHistoryLimit", successful), ("failedJobsHistoryLimit", failed)):
        if limit == 0:
            spec.warn(key, f"0 is not supported: the latest {min(kept, HISTORY_MAX)} are kept, whatever their result")
    target.number("spec.schedule.history", min(kept, HISTORY_MAX), spec.place("successfulJobsHistoryLimit"))
    if (deadline_s := integer(spec, "startingDeadlineSeconds")) is not None:
        skips = deadline_s <= _SHORT_DEADLINE_S
        target.text("spec.schedule.missed", "Skip" if skips else "RunOnce", spec.place("startingDeadlineSeconds"))
        consequence = "is skipped" if skips else "starts once, however late"
        spec.warn("startingDeadlineSeconds", f"the deadline is not measured: a run that was missed {consequence}")
    run = spec.inner("jobTemplate").inner("spec")
    if integer(run, "ttlSecondsAfterFinished") is not None:
        run.warn("ttlSecondsAfterFinished", "ignored: finished runs are kept up to the history limit")
    _run(source, run, target, configs, namespace)
    return True
