"""No value that a user wrote becomes a default in silence. The walk covers every field of every kind."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from cloudless.manifest import Source, docs, parse, schema
from cloudless.manifest.documents import CLASSES
from cloudless.manifest.encode import document, to_yaml
from cloudless.resources.document import field_types

ZEROS = {"number": 0, "seconds": 0, "mode": 0, "cpu": 0, "bytes": 0, "bitrate": "0bps"}
ZEROS |= dict.fromkeys(("duration", "age", "pause", "grace", "timeout"), "0s")
EMPTY = {"list": [], "names": [], "map": {}} | dict.fromkeys(("text", "port", "scalar_string", "expression"), "")
HAS_DEFAULT = re.compile(r"by default|left out|[Tt]he default|\(default\)")

# The empty value means what it says: no delay, no port, no entries. A field that is not listed must be reported.
AS_WRITTEN = """
    ServiceSpec.allowFrom AutoscalerSpec.minReplicas
    SnapshotPolicy.schedule ServiceAccountSpec.role BucketSpec.versioning
    AppUpdatePolicy.schedule IngressRule.priority ProxyEntryPoint.port ProxyConfigSpec.trustedProxies
    WorkloadSpec.replicas WorkloadSpec.priority ContainerPort.hostPort Probe.initialDelay Ulimit.soft Ulimit.hard
    RestartPolicy.maxRetries Rollout.maxUnavailable Rollout.minAvailable Rollout.minReady Rollout.minReadySeconds
    CanaryStep.pause Ordinals.start Ordinals.partition PolicySpec.priority ServicePort.nodePort
    NetworkPolicyPort.endPort PublishStep.ttl StepRetry.maxRetries StepRetry.delay Hook.sleep PreStop.sleep
    ResourceAmounts.storage ResourceAmounts.egress ResourceAmounts.pids ResourceAmounts.cpu ResourceAmounts.memory
"""
# Validation requires another value here, or in the field that is its alternative.
REQUIRED = """
    ContainerPort.containerPort CanaryStep.weight StepAttempt.run StepAttempt.token StepAttempt.attempt
    ServicePort.port FailoverPolicy.after AutoscalerSpec.maxReplicas AutoscalerMetric.utilization
    ScalingPolicy.replicas ScalingPolicy.percent ScalingPolicy.period WorkflowPrompt.version BatchWorker.version
"""


@dataclasses.dataclass(frozen=True)
class Place:
    kind: str
    keys: tuple[str | int, ...]
    cls: Any
    field: schema.Field

    @property
    def name(self) -> str:
        return f"{self.cls.__name__}.{self.field.key}"

    @property
    def path(self) -> str:
        return "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in self.keys)[1:]

    def reported(self, value: Any) -> tuple[list[str], list[str]]:
        """The paths of the problems and warnings of a manifest that has only this value."""
        for key in reversed(self.keys):
            value = [value] if isinstance(key, int) else {key: value}
        if self.kind == "Workload":
            value["spec"].setdefault("type", "job" if {"schedule", "completion"} & {*self.keys} else "service")
        if self.kind == "Workflow":
            value["spec"].setdefault("steps", [{"name": "a", "set": {}}])
        root = {"apiVersion": schema.API_VERSION, "kind": self.kind, "metadata": {"name": "a"}} | value
        parsed = parse([Source("f", json.dumps(root))])
        return [each.path for each in parsed.problems], [each.path for each in parsed.warnings]


def places() -> Iterator[Place]:
    def walk(kind: str, cls: Any, keys: tuple[str | int, ...], seen: set[Any]) -> Iterator[Place]:
        seen.add(cls)
        for field in schema.fields(cls):
            inner, below = (field.type.item, (field.key, 0)) if field.type.item else (field.type, (field.key,))
            yield Place(kind, (*keys, field.key), cls, field)
            if inner.kind == "object" and inner.cls not in seen:
                yield from walk(kind, inner.cls, (*keys, *below), seen)

    for kind, cls in CLASSES.items():
        if spec := field_types(cls).get("spec"):
            yield from walk(kind, spec, ("spec",), set())


def test_the_empty_value_of_every_field_is_honoured_or_reported() -> None:
    silent = []
    for place in places():
        kind, default = place.field.type.kind, getattr(place.cls(), place.field.attribute)
        if kind == "switch":
            assert default is (None if place.field.optional else False), f"{place.name}: false would not be stored"
        doc = docs.DOCS[place.cls][place.field.attribute]
        has_default = kind in EMPTY and HAS_DEFAULT.search(doc)
        if place.kind == "Workflow" and "rollout" in place.keys:
            continue  # a step's job has none
        if place.field.optional or not (kind in ZEROS or has_default) or place.name in AS_WRITTEN.split():
            continue
        problems, warnings = place.reported((ZEROS | EMPTY)[kind])
        if place.name in REQUIRED.split():
            refused = any(each.startswith(place.path.rpartition(".")[0]) for each in problems)
            silent += [] if refused else [f"{place.name} is not required in a {place.kind}"]
        elif place.path not in problems + warnings:
            silent.append(f"{place.name} in a {place.kind}")
    assert not silent, f"declare if_empty, or add to AS_WRITTEN if nothing takes their place: {silent}"


def test_the_tables_name_existing_fields() -> None:
    names = {place.name for place in places()}
    assert {*AS_WRITTEN.split(), *REQUIRED.split()} - names == set()


def native(kind: str, spec: str) -> str:
    return f"apiVersion: cloudless.dev/v1\nkind: {kind}\nmetadata: {{name: abc}}\nspec: {spec}\n"


def job_step(more: str) -> str:
    return native("Workflow", f"{{steps: [{{name: a, job: {{containers: [{{name: a, image: a, {more}}}]}}}}]}}")


def deployment(container: str = "", spec: str = "") -> str:
    template = f"{{metadata: {{labels: {{a: b}}}}, spec: {{containers: [{{name: a, image: a, {container}}}]}}}}"
    spec = f"{{selector: {{matchLabels: {{a: b}}}}, template: {template}, {spec}}}"
    return f"apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: a}}\nspec: {spec}\n"


def compose(more: str) -> str:
    return f"services: {{a: {{image: a, {more}}}}}\n"


CRON_JOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: a}
spec:
  schedule: "@daily"
  successfulJobsHistoryLimit: 0
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
"""


@pytest.mark.parametrize(
    ("text", "key", "outcome"),
    [
        (native("Autoscaler", "{workload: a, sleepAfter: 0s, maxReplicas: 3}"), "sleepAfter", "only with"),
        (native("Bucket", "{quota: 0}"), "quota", "no limit"),
        (native("Workflow", "{steps: [{name: a, approval: {approvers: []}}]}"), "approvers", "any operator"),
        (native("Workload", "{containers: [{name: a, image: a, resources: {limits: {cpu: 0}}}]}"), "cpu", "no limit"),
        (job_step("resources: {requests: {memory: 0}}"), "memory", "default of 64Mi"),
        (deployment("livenessProbe: {tcpSocket: {port: 1}, periodSeconds: 0}"), "periodSeconds", "default"),
        (deployment("resources: {requests: {cpu: 0m}}"), "cpu", "reserved"),
        (deployment(spec="progressDeadlineSeconds: 0"), "progressDeadlineSeconds", "default"),
        (CRON_JOB, "successfulJobsHistoryLimit", "latest"),
        (compose("healthcheck: {test: x, interval: 0s}"), "interval", "default"),
        (compose("healthcheck: {test: x, retries: 0}"), "retries", "default"),
        (compose("deploy: {restart_policy: {delay: 0s}}"), "delay", "default"),
        (compose("deploy: {update_config: {order: start-first, parallelism: 0}}"), "parallelism", "one replica"),
        (compose("mem_reservation: 0"), "mem_reservation", "reserved"),
        (compose("shm_size: 0"), "shm_size", "64Mi"),
        (compose("volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 0}}]"), "mode", "default"),
    ],
    ids=lambda value: "" if "\n" in value else value,
)
def test_empty_values_warn_on_apply_and_the_exported_manifest_does_not(text: str, key: str, outcome: str) -> None:
    parsed = parse([Source("f", text)])
    (warning,) = parsed.warnings
    assert (parsed.problems, warning.path.rpartition(".")[2], outcome in warning.message) == ((), key, True)
    assert warning.line > 0
    for each in parsed.documents:
        again = parse([Source("f", to_yaml(document(each.with_defaults())))])
        assert (again.problems, again.warnings) == ((), ())


@pytest.mark.parametrize(
    "text",
    [
        native(
            "Workload", "{replicas: 0, containers: [{name: a, image: a}], rollout: {maxSurge: 0, maxUnavailable: 1}}"
        ),
        native("Autoscaler", "{workload: a, maxReplicas: 3, scaleDown: {stabilizationSeconds: 0}}"),
        job_step("resources: {requests: {storage: 0}}"),
        deployment('args: [], workingDir: "", livenessProbe: {tcpSocket: {port: 1}, initialDelaySeconds: 0}'),
        compose("cpus: 0, mem_limit: 0, stop_grace_period: 0s, healthcheck: {test: x, start_period: 0s}"),
    ],
)
def test_an_honoured_value_gets_no_warning(text: str) -> None:
    parsed = parse([Source("f", text)])
    assert (parsed.problems, parsed.warnings) == ((), ())
