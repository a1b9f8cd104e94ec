"""Kubernetes and Compose files that repeat values by other means than aliases, parsed under a cap on memory and CPU."""

from __future__ import annotations

import subprocess
import sys

import pytest

LONG = "x" * 100_000
_PARSE = """
import resource, sys
resource.setrlimit(resource.RLIMIT_DATA, (300 * 2**20,) * 2)
resource.setrlimit(resource.RLIMIT_CPU, (10, 10))
from cloudless.manifest import Source, parse
for problem in parse([Source("f.yaml", sys.stdin.read())]).problems[:3]:
    print(str(problem)[:300])
"""


def repeated(item: str, count: int) -> str:
    return ", ".join(item.replace("#", str(number)) for number in range(count))


def deployment(container: str = "", pod: str = "", *, config: str = "") -> str:
    before = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c}}\ndata: {{{config}}}\n---\n" if config else ""
    return (
        f"{before}apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\n"
        f"spec: {{template: {{spec: {{containers: [{{name: main, image: 'web:1', {container}}}], {pod}}}}}}}\n"
    )


MANY_KEYS = repeated("key#: v", 5000)
KEY_REF = "{name: V#, valueFrom: {configMapKeyRef: {name: c, key: k}}}"
EXPANDING = {
    "ConfigMap key": deployment(f"env: [{repeated(KEY_REF, 2000)}]", config=f"k: {LONG}"),
    "ConfigMap volume": deployment(
        pod=f"volumes: [{repeated('{name: v#, configMap: {name: c}}', 2000)}]", config=f"k: {LONG}"
    ),
    "envFrom": deployment(f"envFrom: [{repeated('{prefix: P#, configMapRef: {name: c}}', 2000)}]", config=MANY_KEYS),
    "envFrom prefix": deployment(f"envFrom: [{{prefix: {LONG}, configMapRef: {{name: c}}}}]", config=MANY_KEYS),
    "Compose command": f"x-a: &a {'a ' * 50_000}\nservices: {{{repeated('s#: {image: i, command: *a}', 150)}}}",
    "Compose project": f"name: {LONG}\nservices: {{{repeated('s#: {image: i}', 2000)}}}",
}


@pytest.mark.parametrize("name", EXPANDING)
def test_a_translation_that_expands_is_refused_with_the_limit(name: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", _PARSE], input=EXPANDING[name], capture_output=True, text=True, timeout=100, check=False
    )
    assert done.returncode == 0, done.stderr[-500:]
    [problem] = done.stdout.splitlines()
    assert "expands to more than 16 MiB of text" in problem or "expands to more than 500000 values" in problem
