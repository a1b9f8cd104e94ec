"""Kubernetes manifests and Compose files, applied unchanged."""

from __future__ import annotations

import hashlib
import json
from functools import partial

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(300)]

KUBERNETES = f"""
apiVersion: v1
kind: ConfigMap
metadata: {{name: site}}
data: {{index.html: "hello from a ConfigMap\\n"}}
---
apiVersion: v1
kind: Secret
metadata: {{name: site}}
stringData: {{password: hunter2}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: site}}
spec:
  replicas: 2
  selector: {{matchLabels: {{app: site}}}}
  template:
    metadata: {{labels: {{app: site}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: {BOX}
          command:
            - /bin/sh
            - -c
            - 'cp /site/index.html /tmp && echo on $NODE && echo $URL | md5sum && exec httpd -f -p $(PORT) -h /tmp'
          env:
            - {{name: PORT, value: "8080"}}
            - {{name: PASSWORD, valueFrom: {{secretKeyRef: {{name: site, key: password}}}}}}
            - {{name: URL, value: db://$(PASSWORD)@db}}
            - {{name: NODE, valueFrom: {{fieldRef: {{fieldPath: spec.nodeName}}}}}}
          ports: [{{name: http, containerPort: 8080}}]
          readinessProbe: {{httpGet: {{path: /, port: http}}, periodSeconds: 1}}
          volumeMounts: [{{name: site, mountPath: /site}}]
      volumes: [{{name: site, configMap: {{name: site}}}}]
---
apiVersion: v1
kind: Service
metadata: {{name: site}}
spec: {{selector: {{app: site}}, ports: [{{port: 80, targetPort: http}}]}}
"""
COMPOSE = f"""
services:
  guest:
    image: {BOX}
    command: sleep 100000
    environment: {{PRICE: $$5}}
    depends_on: [echo]
    stop_grace_period: 1s
  echo:
    image: {BOX}
    command: [/bin/sh, -c, "echo hello from compose > /tmp/index.html; exec httpd -f -p 8000 -h /tmp"]
    expose: [8000]
    healthcheck: {{test: "test -e /tmp/index.html", interval: 1s}}
    stop_grace_period: 1s
networks: {{default: {{internal: true}}}}
"""


def test_kubernetes_and_compose_manifests_run_unchanged(container_fabric: LocalFabric) -> None:
    fabric = container_fabric
    for text in (KUBERNETES, COMPOSE):
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=text)
        again = fabric.ctl("apply", "-f", "-", stdin=text).stdout
        assert again.count("unchanged") == len(again.splitlines()), again
    try:
        replicas = json.loads(fabric.ctl("get", "replicas", "-l", "app=site", "-o", "json").stdout)["items"]
        for replica in replicas:
            known = hashlib.md5(b"db://hunter2@db\n").hexdigest()
            log = partial(fabric.ctl, "logs", replica["id"])
            fabric.wait_for(lambda log=log: log().stdout.count("\n") >= 2, what="both lines")
            assert log().stdout == f"on {replica['nodeId']}\n{known}  -\n"
        guest = ("exec", "workload/guest", "--", "/bin/sh", "-c")
        for url, said in (("http://site", "hello from a ConfigMap\n"), ("http://echo:8000", "hello from compose\n")):
            fetch = partial(fabric.ctl, *guest, f"wget -q -O - {url}")
            assert fabric.wait_for(fetch, what=url, timeout_s=60, retry=(CloudlessError,)).stdout == said
        assert fabric.ctl(*guest, "echo $PRICE").stdout == "$5\n"
    finally:
        for text in (COMPOSE, KUBERNETES):
            fabric.ctl("delete", "-f", "-", stdin=text)
