"""For any policies and workload: a denial wins, order does not matter, and a rule that cannot be evaluated denies."""

import contextlib
import dataclasses
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.coordinator.access.core.policy import cel
from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.coordinator.access.core.policy.patterns import Patterns
from cloudless.core.policy import (
    CapabilityCondition,
    HostNamespaceCondition,
    HostPortCondition,
    ImageCondition,
    NodeSelectorCondition,
    Policy,
    PolicyEffect,
    PolicyMatch,
    PolicyRule,
    PolicySpec,
    PrivilegedCondition,
    RegistryCondition,
    ResourceCondition,
    SecurityContextCondition,
    SourceCondition,
    VolumeCondition,
)
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata
from cloudless.testing.strategies import workloads

METADATA = Metadata("web", "default", {"tier": "front"})
CONDITIONS = st.sampled_from(
    [
        {"images": ImageCondition(references=("docker.io/*",))},
        {"images": ImageCondition(require_digest=True)},
        {"registries": RegistryCondition(("docker.io", "*.example.com"))},
        {"registries": RegistryCondition(("nowhere.example",))},
        {"capabilities": CapabilityCondition(("NET_*", "SYS_ADMIN"))},
        {"capabilities": CapabilityCondition(require_drop=("ALL",))},
        {"privileged": PrivilegedCondition()},
        {"host_namespaces": HostNamespaceCondition()},
        {"host_ports": HostPortCondition(("1-1023",))},
        {"volumes": VolumeCondition(("ephemeral",), 2**30)},
        {"resources": ResourceCondition(require_limits=("cpu",))},
        {"resources": ResourceCondition(max_replicas=3)},
        {"node_selector": NodeSelectorCondition({"pool": "*"})},
        {"security_context": SecurityContextCondition(run_as_non_root=True)},
        {"sources": SourceCondition(("process",))},
        {"cel": "spec.replicas > 3"},
        {"cel": "spec.containers.exists(c, c.name == 'x')"},
        {"cel": "spec.nothing == 1"},
    ]
)
RULES = st.builds(
    lambda effect, condition, number: PolicyRule(f"r{number}", effect, **condition),
    st.sampled_from(list(PolicyEffect)),
    CONDITIONS,
    st.integers(0, 99),
)
MATCHES = st.sampled_from(
    [
        PolicyMatch(),
        PolicyMatch(namespaces=("def*",)),
        PolicyMatch(namespaces=("x",)),
        PolicyMatch(labels={"tier": "*"}),
    ]
)
POLICIES = st.lists(
    st.builds(
        lambda number, namespace, priority, match, rules: Policy(
            Metadata(f"p{number}", namespace), PolicySpec("", priority, match, tuple(rules))
        ),
        st.integers(0, 5),
        st.sampled_from(["", "default", "other"]),
        st.integers(0, 3),
        MATCHES,
        st.lists(RULES, min_size=1, max_size=4),
    ),
    max_size=6,
    unique_by=lambda p: (p.metadata.namespace, p.metadata.name),
)
SPECS = workloads().map(lambda made: defaults.spec_of(made[1]))


def decided(policies, spec):
    return PolicySet(policies).evaluate(METADATA, spec, actor="user/alice", role="operator")


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(policies=POLICIES, spec=SPECS, data=st.data())
def test_neither_the_order_of_policies_nor_that_of_rules_decides(policies, spec, data):
    first = decided(policies, spec)
    assert decided(data.draw(st.permutations(policies)), spec) == first, "the report is the same too"
    turned = [
        dataclasses.replace(p, spec=dataclasses.replace(p.spec, rules=tuple(data.draw(st.permutations(p.spec.rules)))))
        for p in policies
    ]
    again = decided(turned, spec)
    assert again.allowed == first.allowed
    deny_only = {(f.policy, f.rule, f.field) for f in first.denials if "allow rule" not in f.message}
    assert {(f.policy, f.rule, f.field) for f in again.denials if "allow rule" not in f.message} == deny_only


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(policies=POLICIES, more=POLICIES, spec=SPECS)
def test_a_denial_wins_whatever_else_there_is(policies, more, spec):
    denying = [
        dataclasses.replace(p, metadata=Metadata(f"deny-{p.metadata.name}", p.metadata.namespace))
        for p in policies
        if all(rule.effect is PolicyEffect.DENY for rule in p.spec.rules)
    ]
    before = decided(denying, spec)
    after = decided([*denying, *more], spec)
    told = {(f.policy, f.rule, f.field) for f in after.denials}
    if len(after.denials) < 50:
        assert {(f.policy, f.rule, f.field) for f in before.denials} <= told
    assert before.allowed or not after.allowed


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(policies=POLICIES, spec=SPECS)
def test_priority_orders_denials_but_does_not_change_the_decision(policies, spec):
    flat = [dataclasses.replace(p, spec=dataclasses.replace(p.spec, priority=0)) for p in policies]
    decision = decided(policies, spec)
    assert decided(flat, spec).allowed == decision.allowed
    priority = {(p.metadata.namespace, p.metadata.name): p.spec.priority for p in policies}
    shown = [priority[f.policy_namespace, f.policy] for f in decision.denials]
    assert shown == sorted(shown, reverse=True)


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(policies=POLICIES, spec=SPECS, broken=st.sampled_from(["no effect", "no condition", "two", "cel", "egress"]))
def test_rule_that_cannot_be_evaluated_denies(policies, spec, broken):
    rule = {
        "no effect": PolicyRule("b", None, privileged=PrivilegedCondition()),  # like an effect of a later version
        "no condition": PolicyRule("b", PolicyEffect.ALLOW),  # like a condition of a later version
        "two": PolicyRule("b", PolicyEffect.DENY, cel="false", privileged=PrivilegedCondition()),
        "cel": PolicyRule("b", PolicyEffect.ALLOW, cel="metadata.labels.unknown == 'x'"),
        "egress": PolicyRule("b", PolicyEffect.ALLOW, cel="spec.egress.allow"),
    }[broken]
    decision = decided([*policies, Policy(Metadata("broken"), PolicySpec(rules=(rule,)))], spec)
    assert any(f.policy == "broken" for f in decision.denials) or len(decision.denials) == 50


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(policies=POLICIES, spec=SPECS)
def test_audit_rules_alone_deny_nothing(policies, spec):
    audits = [
        dataclasses.replace(
            p,
            spec=dataclasses.replace(
                p.spec, rules=tuple(dataclasses.replace(r, effect=PolicyEffect.AUDIT) for r in p.spec.rules)
            ),
        )
        for p in policies
    ]
    assert decided(audits, spec).allowed


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(fabric=POLICIES, own=POLICIES, spec=SPECS)
def test_a_namespace_never_widens_what_the_fabric_allows(fabric, own, spec):
    wide = [dataclasses.replace(p, metadata=Metadata(p.metadata.name)) for p in fabric]
    wide = list({p.metadata.name: p for p in wide}.values())
    local = [dataclasses.replace(p, metadata=Metadata(p.metadata.name, "default")) for p in own]
    local = list({p.metadata.name: p for p in local}.values())
    if decided([*wide, *local], spec).allowed:
        assert decided(wide, spec).allowed


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(first=POLICIES, second=POLICIES, spec=SPECS)
def test_incremental_policy_set_decides_like_a_fresh_one(first, second, spec):
    after = PolicySet(second, before=PolicySet(first))
    assert after.evaluate(METADATA, spec, actor="user/alice", role="operator") == decided(second, spec)


ASKED = st.tuples(
    st.sampled_from(
        [METADATA, Metadata("db", "default"), Metadata("web", "other", {"tier": "x"}), Metadata("web", "x")]
    ),
    st.sampled_from([("user/alice", "operator"), ("user/bob", "admin"), (None, "")]),
)
OF_WHO = st.builds(
    lambda effect, text: PolicyRule("who", effect, cel=text),
    st.sampled_from([PolicyEffect.ALLOW, PolicyEffect.DENY]),
    st.sampled_from(["actor.name == 'user/alice'", "metadata.name == 'db'", "actor.role == 'admin'"]),
)


@pytest.mark.slow
@settings(max_examples=100, deadline=None)
@given(policies=POLICIES, of_who=st.none() | OF_WHO, spec=SPECS, asked=st.lists(ASKED, min_size=2, max_size=6))
def test_cached_decisions_match_uncached_ones_for_every_caller(policies, of_who, spec, asked):
    """Decisions are cached when the spec alone decides. A policy that matches on a namespace disables the cache."""
    if of_who is not None:
        policies = [*policies, Policy(Metadata("who"), PolicySpec(rules=(of_who,)))]
    elsewhere = PolicySpec(match=PolicyMatch(namespaces=("nowhere",)), rules=(PolicyRule("r", PolicyEffect.DENY),))
    keeping, forgetting = PolicySet(policies), PolicySet([*policies, Policy(Metadata("elsewhere"), elsewhere)])
    for metadata, (actor, role) in asked:
        anew = forgetting.evaluate(metadata, spec, actor=actor, role=role)
        assert keeping.evaluate(metadata, spec, actor=actor, role=role) == anew


@settings(max_examples=150, deadline=None)
@given(pattern=st.text("ab*/", max_size=8), text=st.text("ab/", max_size=10))
def test_a_pattern_matches_as_its_regular_expression_does(pattern, text):
    wanted = re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), text, re.DOTALL) is not None
    assert Patterns((pattern,)).match(text) is wanted


@settings(max_examples=100, deadline=None)
@given(st.text(max_size=200))
def test_compiling_any_text_as_cel_raises_only_unfit(text):
    with contextlib.suppress(cel.Unfit):
        cel.compiled(text)
