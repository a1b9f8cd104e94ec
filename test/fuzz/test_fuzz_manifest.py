"""Fuzzes the manifest reader: any input gives workloads or a list of problems."""

from __future__ import annotations

import copy

import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.api.v1 import convert, spec_pb2
from cloudless.core.rules import defaults, validation
from cloudless.manifest import Source, parse
from cloudless.manifest.encode import manifest, to_yaml
from cloudless.testing.strategies import workloads

SETTINGS = settings(
    max_examples=150, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large]
)
SEED = b"""apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 3
  containers:
    - &c {name: web, image: 'nginx:1.27', env: [{name: A, value: "b\\n"}], ports: [{name: http, containerPort: 80}]}
    - {<<: *c, name: two, ports: [], livenessProbe: {http: {port: 80}, period: 1m30s}}
  rollout: {maxSurge: 1, minReadySeconds: 5}
---
{"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "b"}, "spec": {"containers": []}}
"""
FOREIGN = [
    yaml.safe_load(text)
    for text in (
        """{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, labels: {a: b}}, spec: {replicas: 3,
        selector: {matchLabels: {app: web}}, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%}},
        template: {metadata: {labels: {app: web}}, spec: {nodeSelector: {a: b}, volumes: [{name: v, emptyDir: {}}],
        affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}},
        containers: [{name: m, image: i, args: [$(A)], env: [{name: A, value: b}, {name: N, valueFrom: {fieldRef:
        {fieldPath: spec.nodeName}}}], ports: [{containerPort: 80}], lifecycle: {preStop: {sleep: {seconds: 1}}},
        livenessProbe: {httpGet: {port: 80, httpHeaders: [{name: a, value: b}]}, periodSeconds: 3}}]}}}}""",
        """{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {
        type: NodePort, selector: {a: b}, ports: [{port: 80, nodePort: 30080}]}}, {apiVersion: v1, kind: ConfigMap,
        metadata: {name: c}, data: {a: b}}, {apiVersion: batch/v1, kind: CronJob, metadata: {name: c}, spec: {
        schedule: '@daily', jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: m,
        image: i}]}}}}}}]}""",
        """{services: {web: {image: i, ports: ['80:80', {target: 81}], environment: [A=b], depends_on: [db],
        command: a b, healthcheck: {test: [CMD, a]}, deploy: {replicas: 2, resources: {limits: {memory: 64M}},
        placement: {constraints: [node.labels.a == b]}}}, db: {image: i, expose: [1], volumes: [/data],
        user: '1:1'}}, networks: {default: null}}""",
        """{name: shop, services: {web: {image: i, ports: ['80:80', '81:80'], entrypoint: [], command: [a], tmpfs:
        ['/a:size=1m,ro'], deploy: {update_config: {order: stop-first}}}, db: {image: i, networks: [default], volumes:
        [{type: tmpfs, target: /b, tmpfs: {size: 9}}]}}, networks: {default: {internal: true, driver: bridge}}}""",
    )
]
SPLICES = st.sampled_from(
    rb"""\t \0 &a *c !! <<: ? - : \xff \xed\xa0\x80 --- ... { } [ ] " ' |\n >-\n %YAML -1 1e400 9999999999999 null ~"""
    .decode("unicode_escape").encode("latin-1").split(b" ")
)  # fmt: skip


def check(data: bytes | str) -> None:
    parsed = parse([Source("fuzz.yaml", data)])
    for problem in parsed.problems:
        assert problem.file == "fuzz.yaml"
        assert problem.line >= 0
        assert problem.message
        assert len(str(problem)) < 2000
    if not parsed.problems:
        for read in parsed.manifests:
            assert validation.validate(*defaults.apply(read.metadata, read.spec)) == ()
            # An accepted workload can be encoded.
            convert.to_proto(read.spec, spec_pb2.WorkloadSpec).SerializeToString()
            convert.to_proto(read.metadata, spec_pb2.Metadata).SerializeToString()


@SETTINGS
@given(st.binary(max_size=200) | st.text(max_size=200))
def test_arbitrary_input(data: bytes | str) -> None:
    check(data)


@SETTINGS
@given(st.lists(st.tuples(st.integers(0, len(SEED)), st.integers(0, 6), SPLICES | st.binary(max_size=3)), max_size=6))
def test_a_mutated_file(edits: list[tuple[int, int, bytes]]) -> None:
    data = SEED
    for position, removed, inserted in edits:
        data = data[:position] + inserted + data[position + removed :]
    check(data)


@SETTINGS
@given(document=st.sampled_from(FOREIGN).map(copy.deepcopy), data=st.data())
def test_mutated_foreign_manifest(document: dict, data: st.DataObject) -> None:
    for _ in range(data.draw(st.integers(0, 3))):
        mutate(document, data)
    check(to_yaml(document))


@settings(SETTINGS, max_examples=60)
@given(workload=workloads(), data=st.data())
def test_a_mutated_workload(workload: tuple, data: st.DataObject) -> None:
    document = manifest(*workload)
    mutate(document, data)
    check(to_yaml(document))


def mutate(document: dict, data: st.DataObject) -> None:
    """Replaces a random value in the document with an arbitrary one."""
    where: object = document
    while True:
        keys = list(where) if isinstance(where, dict) else list(range(len(where)))  # type: ignore[arg-type, call-overload]
        key = data.draw(st.sampled_from(keys))
        child = where[key]  # type: ignore[index]
        if isinstance(child, dict | list) and child and data.draw(st.booleans()):
            where = child
            continue
        scalars = st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=10)
        where[key] = data.draw(scalars | st.lists(scalars, max_size=2) | st.dictionaries(st.text(max_size=5), scalars))  # type: ignore[index]
        break
