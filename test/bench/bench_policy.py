"""Measures the evaluation of 1,000 policies on a workload, and their compilation, which happens once per revision.

Each policy has two rules, cycling through all types. One in ten has an expression, and one in five selects another
namespace or other labels. The workload has two containers and is admitted. Target: P95 below 5 ms.
"""

from __future__ import annotations

import time

from cloudless.coordinator.access.core.policy.evaluation import PolicySet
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
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import (
    Capabilities,
    Container,
    ContainerPort,
    EnvVar,
    Metadata,
    ResourceAmounts,
    SecurityContext,
    WorkloadSpec,
)
from cloudless.testing.bench import Report, sample

POLICIES = 1_000
RUNS = 300
BAR_MS = 5.0

DENY, ALLOW, AUDIT = PolicyEffect.DENY, PolicyEffect.ALLOW, PolicyEffect.AUDIT
METADATA = Metadata("web", "shop", {"tier": "front", "app": "web"})
CONTEXT = SecurityContext(
    run_as_non_root=True,
    run_as_user=10001,
    read_only_root_filesystem=True,
    capabilities=Capabilities(("ALL",), ("NET_BIND_SERVICE",)),
)
SPEC = defaults.spec_of(
    WorkloadSpec(
        replicas=3,
        security_context=CONTEXT,
        containers=tuple(
            Container(
                name,
                f"docker.io/library/{name}:1.{n}",
                env=tuple(EnvVar(f"A{i}", "value") for i in range(10)),
                ports=(ContainerPort("http", 8080 + n, host_port=8080 + n),),
            )
            for n, name in enumerate(("web", "sidecar"))
        ),
    )
)


def rule(number: int) -> PolicyRule:
    conditions: list[tuple[PolicyEffect, dict[str, object]]] = [
        (DENY, {"images": ImageCondition(references=(f"*evil-{number}*", f"bad.example/{number}/*"))}),
        (AUDIT, {"images": ImageCondition(tags=(f"beta-{number}", "*-snapshot"))}),
        (ALLOW, {"registries": RegistryCondition(("docker.io", f"r{number}.example", "*.corp.example"))}),
        (DENY, {"capabilities": CapabilityCondition(("SYS_*", "NET_ADMIN", "BPF"))}),
        (DENY, {"capabilities": CapabilityCondition(require_drop=("ALL",))}),
        (DENY, {"privileged": PrivilegedCondition()}),
        (DENY, {"host_namespaces": HostNamespaceCondition()}),
        (DENY, {"host_ports": HostPortCondition(("1-1023", f"{10000 + number}"))}),
        (DENY, {"volumes": VolumeCondition(("secret",))}),
        (DENY, {"resources": ResourceCondition(require_limits=("memory",), max_limits=ResourceAmounts(0, 2**40))}),
        (DENY, {"resources": ResourceCondition(max_replicas=100)}),
        (DENY, {"node_selector": NodeSelectorCondition(forbidden=(f"pool-{number}",))}),
        (DENY, {"security_context": SecurityContextCondition(run_as_non_root=True, run_as_user=("1000-65535",))}),
        (DENY, {"security_context": SecurityContextCondition(read_only_root_filesystem=True)}),
        (DENY, {"sources": SourceCondition(("process",))}),
    ]
    effect, condition = conditions[number % len(conditions)]
    return PolicyRule(f"r{number}", effect, **condition)  # type: ignore[arg-type]


def policies() -> list[Policy]:
    made = []
    for number in range(POLICIES):
        match = PolicyMatch()
        if number % 10 == 3:
            match = PolicyMatch(namespaces=(f"team-{number}", "other-*"))
        elif number % 10 == 7:
            match = PolicyMatch(labels={"tier": f"back-{number}"})
        rules = [rule(2 * number), rule(2 * number + 1)]
        if number % 10 == 5:
            text = f"spec.containers.exists(c, c.image.endsWith(':bad-{number}')) && spec.replicas > {number}"
            rules[1] = PolicyRule("cel", DENY, cel=text)
        made.append(Policy(Metadata(f"p{number}"), PolicySpec("", number % 7, match, tuple(rules)), number + 1))
    return made


def main() -> None:
    report = Report("policy", "1,000 policies asked about one workload; compiling is once for each revision")
    stored = policies()
    began = time.perf_counter()
    asked = PolicySet(stored)
    compiled_ms = (time.perf_counter() - began) * 1000
    times, cpu = [], []
    for number in range(RUNS + 5):
        # A different spec each time, so that no cached result applies.
        spec = replace(SPEC, replicas=number % 50 + 1)
        began, began_cpu = time.perf_counter(), time.thread_time()
        decision = asked.evaluate(METADATA, spec, actor="user/alice", role="operator")
        times.append((time.perf_counter() - began) * 1000)
        cpu.append((time.thread_time() - began_cpu) * 1000)
        assert decision.allowed, decision.denials[:3]
    p95 = sorted(times[5:])[round(0.95 * (RUNS - 1))]
    report.row("1,000 policies, 2,000 rules, 100 expressions", sample(times[5:]))
    report.row("  P95 of it", sample([p95]), bar=f"< {BAR_MS:.0f} ms", met=p95 < BAR_MS)
    report.row("  CPU time of it", sample(cpu[5:]))
    report.row("  compile all of them", sample([compiled_ms]))
    changed = [replace(stored[0], spec=replace(stored[0].spec, priority=9)), *stored[1:]]
    began = time.perf_counter()
    PolicySet(changed, before=asked)
    report.row("  compile after one of them changed", sample([(time.perf_counter() - began) * 1000]))
    report.write()


if __name__ == "__main__":
    main()
