"""Kubernetes manifests mean the same in real containers, and every command takes every kind."""

from __future__ import annotations

import json
from functools import partial

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(400)]

SERVE = "mkdir -p /tmp/www; echo $WHO > /tmp/www/index.html; exec httpd -f -p 8080 -h /tmp/www"
STORE = f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: store}}
spec:
  serviceName: store
  selector: {{matchLabels: {{app: shop}}}}
  template:
    metadata: {{labels: {{app: shop}}}}
    spec:
      terminationGracePeriodSeconds: 0
      initContainers:
        - name: count
          image: {BOX}
          command: [/bin/sh, -c, 'echo started >> /data/starts']
          volumeMounts: [{{name: data, mountPath: /data/}}]
      containers:
        - name: main
          image: {BOX}
          command: [/bin/sh, -c, '{SERVE}']
          env:
            - {{name: WHO, valueFrom: {{fieldRef: {{fieldPath: metadata.name}}}}}}
            - {{name: WORD, value: pa$$word}}
          envFrom: [{{configMapRef: {{name: tools}}, prefix: C_}}]
          readinessProbe: {{tcpSocket: {{port: 8080}}, periodSeconds: 1, timeoutSeconds: 10}}
          volumeMounts: [{{name: data, mountPath: /data}}, {{name: tools, mountPath: /tools}}]
      volumes: [{{name: tools, configMap: {{name: tools, defaultMode: 0755}}}}]
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 32Mi}}}}}}
"""
APPLICATION = f"""
apiVersion: v1
kind: ConfigMap
metadata: {{name: tools}}
data: {{hello: "echo VERSION", form: x$(WORD)y}}
---{STORE}---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: admin, labels: {{app: shop}}}}
spec:
  selector: {{matchLabels: {{role: admin}}}}
  template:
    metadata: {{labels: {{role: admin}}}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{{name: main, image: {BOX}, command: [/bin/sh, -c, '{SERVE}'], env: [{{name: WHO, value: admin}}]}}]
---
apiVersion: v1
kind: Service
metadata: {{name: shop}}
spec: {{selector: {{app: shop}}, ports: [{{port: 80, targetPort: 8080}}]}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{name: shop}}
spec: {{podSelector: {{matchLabels: {{app: shop}}}}, ingress: [{{from: [{{podSelector: {{}}}}]}}]}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{name: shop}}
spec: {{selector: {{matchLabels: {{app: shop}}}}, maxUnavailable: 1}}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {{name: admin}}
spec: {{scaleTargetRef: {{kind: Deployment, name: admin}}, maxReplicas: 1}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{name: shop}}
"""
POD = f"{{apiVersion: v1, kind: Pod, metadata: {{name: admin}}, spec: {{containers: [{{name: a, image: {BOX}}}]}}}}"


def test_an_application_runs_is_updated_and_keeps_its_data(container_fabric: LocalFabric) -> None:
    fabric = container_fabric
    ctl = partial(fabric.ctl, "-n", "kubernetes")
    first, second = (APPLICATION.replace("VERSION", word) for word in ("one", "two"))

    def shell(workload: str, command: str) -> str:
        run = partial(ctl, "exec", f"workload/{workload}", "--", "/bin/sh", "-c", command)
        return fabric.wait_for(run, what=command, timeout_s=60, retry=(CloudlessError,)).stdout

    ctl("plan", "-f", "-", stdin=first)
    try:
        applied = ctl("apply", "-f", "-", "--wait", "--timeout", "150s", stdin=first)
        assert "the Ingress 'shop' is not served: it has neither paths" in applied.stderr
        assert (
            shell("store", "/tools/hello; echo $WORD $C_form; cat /data/starts") == "one\npa$word x$(WORD)y\nstarted\n"
        )
        fetch = "for n in 1 2 3 4 5 6 7 8; do wget -q -O - http://shop.kubernetes.svc.cluster.local || exit 1; done"
        assert shell("admin", fetch) == "store-0\n" * 8

        assert ctl("diff", "-f", "-", stdin=first).stdout == ""
        assert ctl("apply", "-f", "-", stdin=STORE).stdout == "workload/store unchanged\n"
        for command in ("apply", "delete"):
            with pytest.raises(CloudlessError, match="workload/admin is a Deployment, not a Pod"):
                ctl(command, "-f", "-", stdin=POD)

        ctl("apply", "-f", "-", "--wait", "--timeout", "150s", stdin=second)
        assert shell("store", "/tools/hello; cat /data/starts") == "two\nstarted\nstarted\n"
        assert [
            each["metadata"]["name"] for each in json.loads(ctl("get", "volumes", "-o", "json").stdout)["items"]
        ] == ["data-store-0"]
    finally:
        ctl("delete", "-f", "-", "--volumes", "--ignore-not-found", stdin=second)
