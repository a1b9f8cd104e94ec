"""`cloudlessctl policy`, and policies in `apply`, `get`, `describe` and `delete`, against a real coordinator."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread

EXAMPLES = Path(__file__).parents[2] / "config" / "examples"
BAD = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: bad}
spec: {replicas: 2, containers: [{name: main, image: 'ghcr.io/x:1'}]}
"""
WITH_POLICY = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: good}
spec: {containers: [{name: main, image: 'docker.io/library/web:1'}]}
---
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: mine}
spec:
  rules:
    - {name: few, effect: deny, message: ask us, cel: spec.replicas > 1}
"""
LABELLED = """
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: few, namespace: shop, labels: {app: web}}
spec: {rules: [{name: few, effect: deny, message: ask us, resources: {maxReplicas: 9}}]}
---
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: db, namespace: shop, labels: {app: web}}
stringData: {password: x}
---
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: mail, namespace: shop, labels: {app: mail}}
stringData: {password: x}
"""

Run = Callable[..., Awaitable[tuple[str, str]]]


@pytest.fixture
async def ctl(tmp_path: Path) -> AsyncIterator[Run]:
    async with running_coordinator(tmp_path) as running:

        async def run(*arguments: str, stdin: str = "", code: int = 0) -> tuple[str, str]:
            done = await in_thread(running.admin_context, *arguments, stdin=stdin)
            assert done.code == code, done
            return done.out, done.err

        yield run


async def test_policies_from_manifest_to_refusal(ctl: Run) -> None:
    out, _ = await ctl("policy", "list")
    assert "deny-privileged" in out
    assert out.splitlines()[0].split() == ["NAME", "SCOPE", "PRIORITY", "RULES", "EFFECTS", "AGE"]
    # Policies apply to all workloads in the same file, regardless of order.
    out, _ = await ctl("apply", "-f", "-", stdin=WITH_POLICY)
    assert out.splitlines() == ["policy/mine created", "workload/good created"]
    out, _ = await ctl("apply", "-f", "-", stdin=WITH_POLICY)
    assert out.splitlines() == ["policy/mine unchanged", "workload/good unchanged"]
    _, errors = await ctl("apply", "-f", "-", stdin=BAD, code=4)
    assert "error: workload default/bad is denied by policy mine, rule few: ask us" in errors
    _, errors = await ctl("apply", "-f", "-", "--dry-run=server", stdin=BAD, code=4)
    assert "rule few" in errors
    _, errors = await ctl("scale", "workload/good", "--replicas", "2", code=4)
    assert "rule few" in errors
    out, _ = await ctl("describe", "policy", "mine")
    assert "the whole fabric" in out
    assert "spec.replicas > 1" in out
    out, _ = await ctl("get", "policy", "mine", "-o", "yaml")
    assert "kind: Policy" in out
    shown, _ = await ctl("apply", "-f", "-", stdin=out)
    assert shown == "policy/mine unchanged\n"
    await ctl("delete", "-f", "-", stdin=WITH_POLICY)
    await ctl("policy", "get", "mine", code=3)
    await ctl("apply", "-f", "-", stdin=BAD)


async def test_policy_dry_run_through_the_cli(ctl: Run, tmp_path: Path) -> None:
    (tmp_path / "bad.yaml").write_text(BAD)
    given = ("--policy", str(EXAMPLES / "policies" / "trusted-registries.yaml"))
    out, _ = await ctl("policy", "test", "-f", str(tmp_path / "bad.yaml"))
    assert out == "workload/bad passes 4 policies\n"
    out, _ = await ctl("policy", "test", "-f", str(tmp_path / "bad.yaml"), *given, code=4)
    assert out.splitlines()[:2] == [
        "workload/bad is denied",
        "  deny   policy trusted-registries, rule registries: spec.containers[0].image: ask the platform team to "
        "mirror the image (registry ghcr.io is not accepted by any allow rule of registries)",
    ]
    out, _ = await ctl("policy", "test", "-f", str(tmp_path / "bad.yaml"), *given, "--only", "-o", "json", code=4)
    found = json.loads(out)
    assert found["policies"] == 1
    assert found["items"][0]["denials"][0]["field"] == "spec.containers[0].image"
    await ctl("policy", "get", "trusted-registries", code=3)


async def test_policies_and_secrets_are_deleted_by_their_labels(ctl: Run) -> None:
    out, _ = await ctl("apply", "-n", "shop", "-f", "-", stdin=LABELLED)
    assert out.splitlines() == ["policy/few created", "secret/db created", "secret/mail created"]
    _, errors = await ctl("delete", "policies", "--all", code=2)
    assert "this would remove policy/deny-" in errors, "the fabric-wide policies"
    out, _ = await ctl("delete", "policies,secrets", "-l", "app=web", "-n", "shop")
    assert out.splitlines() == ["policy/few deleted", "secret/db deleted"]
    out, _ = await ctl("get", "secrets", "-n", "shop", "-o", "name")
    assert out == "secret/mail\n"


async def test_policies_of_a_namespace_are_named_with_it(ctl: Run) -> None:
    await ctl("apply", "-f", str(EXAMPLES / "policies"))
    out, _ = await ctl("get", "policies", "-n", "shop", "-o", "name")
    assert "policy/quota" in out.splitlines()
    out, _ = await ctl("get", "policies", "-n", "other", "-o", "name")
    assert "policy/quota" not in out.splitlines()
    await ctl("policy", "describe", "quota", code=3)
    out, _ = await ctl("policy", "describe", "quota", "-n", "shop")
    assert "namespace shop" in out
    await ctl("policy", "delete", "quota", code=3)
    out, _ = await ctl("delete", "policies", "--all", "-n", "shop")
    assert out == "policy/quota deleted\n"
    _, errors = await ctl("plan", "-f", str(EXAMPLES / "policies" / "expressions.yaml"), code=2)
    assert "a policy cannot be part of a plan" in errors
    _, errors = await ctl("apply", "-f", "-", stdin=WITH_POLICY.replace("> 1", "> > 1"), code=2)
    assert "does not compile" in errors
