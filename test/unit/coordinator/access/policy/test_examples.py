"""The shipped examples: each is well formed, compiles, lets a workload pass and denies one."""

from pathlib import Path

import pytest

from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.coordinator.access.core.policy.rules import policy_violations
from cloudless.core.policy import Policy
from cloudless.core.rules import defaults
from cloudless.manifest import Source, parse
from cloudless.manifest.encode import document, to_yaml

EXAMPLES = Path(__file__).parents[5] / "config" / "examples"
POLICIES = sorted((EXAMPLES / "policies").glob("*.yaml"))
HARD = """
      resources: {requests: {cpu: 500m, memory: 64Mi}, limits: {cpu: "1", memory: 128Mi}}
      readinessProbe: {tcp: {port: 80}}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
"""
FRAME = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, namespace: NAMESPACE, labels: {tier: front, team: shop}}
spec:
  replicas: REPLICAS
  priority: PRIORITY
  placement: {nodeSelector: {pool: POOL}}
  containers:
    - name: web
      image: IMAGE
"""
USUAL = {
    "NAMESPACE": "shop", "REPLICAS": "3", "PRIORITY": "50", "POOL": "shop-a", "IMAGE": "docker.io/library/nginx:1.27",
}  # fmt: skip


def policies(*paths):
    return [Policy(m.metadata, m.spec) for m in parse([Source(str(p), p.read_bytes()) for p in paths]).policies]


def decided(path, *, hard=True, **changes):
    text = FRAME + (HARD if hard else "")
    for key, value in {**USUAL, **changes}.items():
        text = text.replace(key, value)
    parsed = parse([Source("web.yaml", text)])
    assert not parsed.problems
    metadata, spec = defaults.apply(parsed.manifests[0].metadata, parsed.manifests[0].spec)
    decision = PolicySet(policies(path)).evaluate(metadata, spec, actor="user/alice", role="operator")
    return [f.rule for f in decision.denials], [f.rule for f in decision.audits]


@pytest.mark.parametrize("path", POLICIES, ids=lambda p: p.stem)
def test_every_example_is_well_formed_and_survives_being_written_again(path):
    parsed = parse([Source(path.name, path.read_bytes())])
    assert not parsed.problems
    assert len(parsed.policies) == 1
    (policy,) = parsed.policies
    assert policy_violations(policy.metadata, policy.spec) == ()
    again = parse([Source("again", to_yaml(document(policy)))])
    assert not again.problems
    assert (again.policies[0].metadata, again.policies[0].spec) == (policy.metadata, policy.spec)


@pytest.mark.parametrize(
    ("name", "changes", "denials", "audits"),
    [
        ("trusted-registries", {}, [], []),
        ("trusted-registries", {"IMAGE": "ghcr.io/x:1"}, ["registries", "official-only"], []),
        ("trusted-registries", {"IMAGE": "bitnami/x:1"}, ["official-only"], []),
        ("trusted-registries", {"IMAGE": "eu.registry.example.com:5000/x:1"}, [], []),
        ("pinned-images", {"IMAGE": "nginx"}, [], []),
        ("pinned-images", {"IMAGE": "nginx", "NAMESPACE": "prod-eu"}, ["no-latest"], ["digest"]),
        ("pinned-images", {"NAMESPACE": "prod"}, [], ["digest"]),
        ("pinned-images", {"NAMESPACE": "prod", "IMAGE": "nginx@sha256:" + "a" * 64}, [], []),
        ("signed-images", {}, [], []),
        ("signed-images", {"NAMESPACE": "prod"}, ["nothing-else"], []),
        ("signed-images", {"NAMESPACE": "prod", "IMAGE": "registry.example.com/x:1"}, [], []),
        ("restricted", {}, [], []),
        ("restricted", {"hard": False}, ["contexts", "contexts", "contexts", "drop-all"], []),
        ("restricted", {"hard": False, "NAMESPACE": "system"}, [], []),
        ("require-cpu-limits", {}, [], []),
        ("require-cpu-limits", {"hard": False}, ["limits", "limits"], []),
        ("require-cpu-limits", {"REPLICAS": "51"}, ["limits"], []),
        ("team-quota", {}, [], []),
        ("team-quota", {"REPLICAS": "11", "POOL": "other"}, ["small", "own-nodes"], []),
        ("team-quota", {"REPLICAS": "11", "NAMESPACE": "other"}, [], []),
        ("expressions", {}, [], []),
        ("expressions", {"PRIORITY": "90"}, ["priority"], []),
        ("expressions", {"hard": False}, [], ["ready"]),
        ("expressions", {"team: shop": "x: y"}, ["owner"], []),
        ("expressions", {"NAMESPACE": "billing"}, ["outside"], []),
        ("expressions", {"NAMESPACE": "billing", "spec:": "spec:\n  egress: {}"}, [], []),
        ("always-ask-the-registry", {}, ["always"], []),
        ("always-ask-the-registry", {"IMAGE": "nginx\n      imagePullPolicy: IfNotPresent"}, ["always"], []),
        ("always-ask-the-registry", {"IMAGE": "nginx\n      imagePullPolicy: Always"}, [], []),
    ],
)
def test_example_policies_decide_as_documented(name, changes, denials, audits):
    assert decided(EXAMPLES / "policies" / f"{name}.yaml", **changes) == (denials, audits)


def test_every_example_is_in_the_table_above():
    names = {
        mark.args[1][row][0]
        for mark in test_example_policies_decide_as_documented.pytestmark
        for row in range(len(mark.args[1]))
    }
    assert names == {path.stem for path in POLICIES}


def test_the_example_workloads_pass_the_policies_of_a_new_fabric():
    from cloudless.coordinator.access.core.policy.defaults import default_policies

    asked = PolicySet(default_policies())
    for path in sorted(EXAMPLES.glob("*.yaml")):
        parsed = parse([Source(path.name, path.read_bytes())])
        for manifest in parsed.manifests:
            filled = defaults.apply(manifest.metadata, manifest.spec)
            assert asked.evaluate(*filled, actor="user/admin", role="admin").allowed, path
