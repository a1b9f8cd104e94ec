"""Fuzzes policies and expressions: any input gives a result or a list of problems, in bounded time."""

from __future__ import annotations

import contextlib
import time

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.coordinator.access.core.policy import cel
from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.coordinator.access.core.policy.rules import policy_violations
from cloudless.coordinator.access.core.policy.view import view_of
from cloudless.core.policy import Policy, PolicySpec
from cloudless.core.rules import defaults
from cloudless.core.spec import Container, EnvVar, Metadata, WorkloadSpec
from cloudless.manifest import Source, parse
from cloudless.testing.strategies import instances, workloads

SETTINGS = settings(
    max_examples=100, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large]
)
SECONDS_MAX = 2.0  # the limit for one expression on a busy machine; 0.4 s of CPU were measured
SEED = b"""apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: base, namespace: shop}
spec:
  priority: 5
  match: {namespaces: [a, "b*"], labels: {x: "*"}, types: [service], actors: ["user/*"]}
  rules:
    - {name: one, effect: deny, images: {references: ["*"], requireDigest: true}}
    - {name: two, effect: allow, hostPorts: {ports: ["1-1023"]}, message: "no"}
    - {name: three, effect: audit, resources: {maxLimits: {cpu: 250m, memory: 1Gi}, requireLimits: [cpu]}}
    - {name: four, effect: deny, securityContext: {runAsNonRoot: true, seLinux: {types: [x]}}}
"""
# The largest workload that validation accepts, in the fields that expressions read.
LARGE = WorkloadSpec(
    containers=tuple(
        Container(f"c{n}", "docker.io/library/x:1", env=tuple(EnvVar(f"A{i}", "v" * 20) for i in range(250)))
        for n in range(32)
    ),
    replicas=3,
)
VARIABLES = {
    "spec": view_of(defaults.spec_of(LARGE)),
    "metadata": view_of(Metadata("web", "default", {"a": "b"})),
    "actor": {"name": "user/alice", "role": "admin"},
    "namespace": "default",
}
WORDS = st.sampled_from(
    """spec metadata actor namespace c e . .containers .env .name .value [0] ( ) [ ] { } , : ? + - * / % ! && || == != <
    > in .all(c, .exists(c, .map(e, .filter(c, .exists_one(e, has( size( .size() .matches('a+b') .startsWith('d') 'text'
    "x" 1 0 9223372036854775807 1.5 true false null [1,2,3] {'a':1} string( int( type( dyn( timestamp( duration(
    .contains('v') .endsWith( b'x' r'\\d'""".split()  # noqa: SIM905
)


def _cost_s(expression: str) -> float:
    cel._compiled.cache_clear()
    began = time.process_time()
    with contextlib.suppress(cel.Unfit):
        cel.compiled(expression).holds(cel.scope_of(VARIABLES))
    return time.process_time() - began


def _answer(expression: str) -> None:
    """A virtual machine counts the time that its host takes away as CPU time, so the least reading is the cost."""
    took_s = _cost_s(expression)
    if took_s >= SECONDS_MAX:
        took_s = min(took_s, *(_cost_s(expression) for _ in range(2)))
    assert took_s < SECONDS_MAX, f"{took_s:.1f} s: {expression}"


@SETTINGS
@given(st.text(max_size=300) | st.lists(WORDS, max_size=40).map(" ".join))
def test_an_expression_has_an_answer_or_is_refused_in_bounded_time(expression: str) -> None:
    _answer(expression)


def test_expressions_that_were_made_to_be_slow() -> None:
    many = "[" + ",".join(["1"] * 90) + "]"
    for expression in (
        " && ".join(["spec == spec"] * 32),
        f"{many}.all(a, {many}.all(b, spec == spec))",
        f"{many}.all(a, {many}.all(b, {many}.all(c, true)))",
        "spec.containers.all(c, spec.containers.all(d, c == d))",
        "spec.containers.all(c, c.env.all(e, e.value.matches('(v{1,30}|x){1,30}')))",
        "spec.containers.all(c, c.env.all(e, e.value.matches('" + "[^a]" * 15 + "')))",
        "spec.containers.all(c, c.env.all(e, e.value.matches('" + r"\\pL" * 12 + "')))",
        "spec.containers.all(c, c.env.all(e, e.value.matches('" + r"\\x70L" * 8 + "')))",
        "spec.containers[0].name.matches('" + r"\\pL" * 60 + "')",
        "spec.containers.map(c, [c, c, c]).map(c, [c, c, c]) == []",
        "[spec, spec, spec].map(s, s.containers).all(x, x.all(y, y == y))",
        "[spec.containers, spec.containers].map(s, s.map(c, c.env)).size() > 0",
        " + ".join(["string(spec.replicas)"] * 16) + " == ''",
        "spec.containers.exists_one(c, c.env.exists_one(e, e.name.contains('9')))",
        "(" * 23 + "true" + ")" * 23,
        "!" * 300 + "true",
        "[" * 500,
        "'" + "a" * 2000 + "'.matches('(a*)*b')",
        "spec.containers.map(c, c.env.map(e, e.name + e.value)) == []",
    ):
        _answer(expression)


@SETTINGS
@given(st.lists(st.tuples(st.integers(0, len(SEED)), st.integers(0, 6), st.binary(max_size=4)), max_size=6))
def test_a_mutated_policy(edits: list[tuple[int, int, bytes]]) -> None:
    data = SEED
    for position, removed, inserted in edits:
        data = data[:position] + inserted + data[position + removed :]
    parsed = parse([Source("fuzz.yaml", data)])
    if not parsed.problems:
        policies = [Policy(m.metadata, m.spec) for m in parsed.policies]
        PolicySet(policies).evaluate(Metadata("web", "shop"), LARGE, actor="user/a", role="admin")


@settings(SETTINGS, max_examples=40)
@given(spec=instances(PolicySpec), workload=workloads())
def test_any_policy_gives_a_decision_about_any_workload(
    spec: PolicySpec, workload: tuple[Metadata, WorkloadSpec]
) -> None:
    for violation in policy_violations(Metadata("p"), spec):
        assert violation.path
        assert violation.message
    metadata, filled = defaults.apply(*workload)
    decision = PolicySet([Policy(Metadata("p"), spec)]).evaluate(metadata, filled, actor=None)
    assert all(finding.policy == "p" for finding in (*decision.denials, *decision.audits))
