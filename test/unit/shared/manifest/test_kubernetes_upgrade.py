"""Applying an unchanged Kubernetes manifest keeps the workload that release 4cc9f56 made of it."""

from __future__ import annotations

import pytest

from cloudless.core import stored_defaults
from cloudless.core.rules import defaults
from cloudless.core.translated.config_digest import CONFIG_DIGEST
from cloudless.manifest import Source, parse

CONFIG = "{apiVersion: v1, kind: ConfigMap, metadata: {name: site}, data: {MODE: prod, page: hello}}\n---\n"
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 4
  template:
    metadata: {labels: {app: web}, annotations: {note: first}}
    spec:
      containers:
        - name: main
          image: web:1
          args: [--mode=$(MODE), $(date)]
          envFrom: [{configMapRef: {name: site}}]
          env:
            - {name: KEY, valueFrom: {secretKeyRef: {name: db, key: key}}}
            - {name: URL, value: $(KEY)@$(MODE)}
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          resources: {requests: {memory: 100Mi}}
      volumes:
        - {name: site, configMap: {name: site, items: [{key: page, path: index.html}]}}
        - {name: key, secret: {secretName: db, defaultMode: 420}}
        - {name: cache, emptyDir: {}}
"""
RELEASED = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}, annotations: {note: first}}
spec:
  replicas: 4
  termination: {gracePeriod: 30s}
  containers:
    - name: main
      image: web:1
      args: [--mode=prod, $(date)]
      env:
        - {name: MODE, value: prod}
        - {name: page, value: hello}
        - {name: KEY, valueFrom: {secretKeyRef: {name: db, key: key}}}
        - {name: URL, value: $(KEY)@prod}
        - {name: NODE, value: $(CLOUDLESS_NODE)}
      resources: {requests: {memory: 100Mi}}
  volumes:
    - {name: site, config: {files: {index.html: hello}}}
    - {name: key, secret: {name: db}}
    - {name: cache, ephemeral: {}}
"""


def filled(text: str):
    parsed = parse([Source("k.yaml", text)])
    assert parsed.problems == ()
    return defaults.apply(parsed.manifests[0].metadata, parsed.manifests[0].spec)


def applied(text: str, *, over: str):
    (metadata, spec), (stored_metadata, stored) = filled(text), filled(over)
    return stored_defaults.kept(metadata, spec, asked=spec, stored=stored, stored_metadata=stored_metadata)


def test_an_unchanged_manifest_changes_nothing():
    assert applied(CONFIG + DEPLOYMENT, over=RELEASED) == filled(RELEASED)[1]


def test_scaling_keeps_the_template():
    spec = applied(CONFIG + DEPLOYMENT.replace("replicas: 4", "replicas: 9"), over=RELEASED)
    assert (spec.replicas, spec.containers) == (9, filled(RELEASED)[1].containers)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("web:1", "web:2"),
        ("page: hello", "page: bye"),
        ("page: hello", "page: hello, more: x"),
        ("note: first", "note: second"),
        ("$(date)", "$$(MODE)"),
        ("$(KEY)@", "$(KEY):"),
        ("spec.nodeName", "status.podIP"),
        ("100Mi", "200Mi"),
        ("index.html", "start.html"),
        ("420", "0400"),
        ("emptyDir: {}", "emptyDir: {medium: Memory}"),
        ("name: web, labels: {app: web}", "name: web, labels: {app: web, tier: front}"),
        ("kind: Deployment", "kind: StatefulSet"),
    ],
)
def test_a_change_gets_the_present_translation(before, after):
    text = (CONFIG + DEPLOYMENT).replace(before, after)
    assert applied(text, over=RELEASED) == filled(text)[1]


def test_doubled_dollars_were_misread():
    text = CONFIG + DEPLOYMENT.replace("$(date)", "a$$b")
    assert applied(text, over=RELEASED.replace("$(date)", "a$$b")) == filled(text)[1]


def test_a_workload_applied_without_its_config_map_keeps_its_digest():
    assert applied(DEPLOYMENT, over=CONFIG + DEPLOYMENT) == filled(CONFIG + DEPLOYMENT)[1]
    changed = applied(CONFIG.replace("prod", "test") + DEPLOYMENT, over=CONFIG + DEPLOYMENT)
    assert (
        changed.replica_annotations[CONFIG_DIGEST] != filled(CONFIG + DEPLOYMENT)[1].replica_annotations[CONFIG_DIGEST]
    )
