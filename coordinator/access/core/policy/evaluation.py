"""Combines the rules of all policies into one decision.

- A denial always wins: no rule overrides another rule's denial.
- If an `allow` rule of some type applies to a workload, every item of that type that no such rule accepts is denied.
  Fabric-wide rules and the rules of the workload's namespace are evaluated separately, and both must accept. A
  namespace can therefore narrow what the fabric allows, but never widen it.
- An `audit` rule is reported and does not deny.
- A rule that cannot be evaluated (no condition, several conditions, a failing expression) denies. If its effect is
  readable and is `audit`, it is reported instead.
- The order of policies and rules does not affect the decision. Findings are sorted by policy priority, highest first,
  then by namespace, name and rule position.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final

from cloudless.coordinator.access.core.policy import cel
from cloudless.coordinator.access.core.policy.conditions import Check, NotEvaluable, check_of
from cloudless.coordinator.access.core.policy.defaults import accepts_unlimited, is_lifted_by_grants
from cloudless.coordinator.access.core.policy.facts import Facts, Item
from cloudless.coordinator.access.core.policy.patterns import Patterns
from cloudless.core.policy import Policy, PolicyEffect, PolicyFinding, PolicyMatch, PolicyRule
from cloudless.core.remembered import remembered
from cloudless.core.spec import Metadata, SecurityContext, WorkloadSpec

FINDINGS_MAX: Final = 50  # applies to denials and audits separately
_MESSAGE_MAX: Final = 400

PolicyKey = tuple[str, str]  # namespace (empty for a fabric-wide policy), name


@dataclass(frozen=True, slots=True)
class Decision:
    """Holds the result of evaluating policies for a workload. Findings are in reporting order."""

    denials: tuple[PolicyFinding, ...] = ()
    audits: tuple[PolicyFinding, ...] = ()
    # The denials that no host grant lifts. `denials` is cut at FINDINGS_MAX, and may lack them.
    firm: tuple[PolicyFinding, ...] = field(default=(), compare=False)

    @property
    def allowed(self) -> bool:
        return not self.denials


ALLOWED: Final = Decision()


@dataclass(frozen=True, slots=True)
class _Rule:
    rule: PolicyRule
    effect: PolicyEffect
    check: Check | None  # None: the rule cannot be evaluated
    why_not: str = ""
    is_liftable: bool = False  # by a host grant


class _Compiled:
    """Holds a compiled policy. `order` is the sort key of its findings."""

    __slots__ = (
        "_exclude",
        "_labels",
        "_match",
        "_namespaces",
        "_roles",
        "_types",
        "actors",
        "applies_always",
        "order",
        "policy",
        "rules",
        "signs",
    )

    def __init__(self, policy: Policy) -> None:
        match: PolicyMatch = policy.spec.match
        self.policy = policy
        self.order = (-policy.spec.priority, policy.metadata.namespace, policy.metadata.name)
        self._namespaces, self._exclude = Patterns(match.namespaces), match.exclude_namespaces
        self._match = Patterns(match.exclude_namespaces)
        self._labels = {key: Patterns((value,) if value else ("*",)) for key, value in match.labels.items()}
        self._types = frozenset(match.types)
        self.actors = Patterns(match.actors) if match.actors else None
        self._roles = Patterns(match.roles) if match.roles else None
        self.applies_always = match == PolicyMatch()
        self.rules = tuple(_compiled_rule(policy, rule) for rule in policy.spec.rules)
        self.signs = any(rule.signatures is not None for rule in policy.spec.rules)

    def applies(self, facts: Facts) -> bool:
        """Returns whether the policy matches the workload's namespace, type and labels, and the actor."""
        namespace = facts.metadata.namespace
        if not self._namespaces.match(namespace) or (self._exclude and self._match.match(namespace)):
            return False
        if self._types and facts.spec.type not in self._types:
            return False
        labels = facts.metadata.labels
        if self._labels and not all(key in labels and want.match(labels[key]) for key, want in self._labels.items()):
            return False
        if self.actors is None and self._roles is None:
            return True
        if facts.actor is None:
            return False
        return (self.actors is None or self.actors.match(facts.actor)) and (
            self._roles is None or self._roles.match(facts.role)
        )


type _AllowRule = tuple[_Compiled, int, _Rule, Check]
type _PlacedRule = tuple[_Compiled, int, _Rule]


class _Plan:
    """Indexes the policies of one scope by the kind of item that their rules check. A rule thus costs nothing for a
    workload without such items. `matching` holds the policies that apply only to some workloads."""

    def __init__(self, compiled: Iterable[_Compiled]) -> None:
        """Indexes the rules of policies that always apply, and lists the others for matching later."""
        self.matching: list[_Compiled] = []
        self.broken: list[_PlacedRule] = []
        self.allows: dict[str, list[_AllowRule]] = {}  # by rule type
        self.hits: dict[
            str, dict[Check, list[_PlacedRule]]
        ] = {}  # by item kind; rules with equal conditions are grouped
        for policy in compiled:
            if policy.applies_always:
                self.add(policy)
            else:
                self.matching.append(policy)

    def add(self, compiled: _Compiled, *, for_ingress: bool = False) -> None:
        """Files each of the policy's rules as broken, as an allow rule, or as a deny or audit rule."""
        for place, rule in enumerate(compiled.rules):
            if for_ingress and rule.rule.ingress_hosts is None:
                continue
            if rule.check is None:
                self.broken.append((compiled, place, rule))
            elif rule.effect is PolicyEffect.ALLOW:
                self.allows.setdefault(rule.check.kind, []).append((compiled, place, rule, rule.check))
            else:
                self.hits.setdefault(rule.check.items, {}).setdefault(rule.check, []).append((compiled, place, rule))

    @property
    def depends_on_spec_only(self) -> bool:
        """Returns whether the decision depends only on the spec. Only expressions and conditionally applying policies
        read anything else, such as the actor."""
        return not self.matching and "cel" not in self.hits and "cel" not in self.allows


class PolicySet:
    """Holds all policies of one revision, compiled. Unchanged policies are reused from `before`."""

    def __init__(self, policies: Iterable[Policy], *, before: PolicySet | None = None) -> None:
        """Compiles and indexes the policies by namespace, and reuses those unchanged since `before`."""
        known: Mapping[PolicyKey, _Compiled] = {} if before is None else before._by_key
        self._by_key: dict[PolicyKey, _Compiled] = {}
        for policy in policies:
            key = (policy.metadata.namespace, policy.metadata.name)
            kept = known.get(key)
            self._by_key[key] = kept if kept is not None and kept.policy is policy else _Compiled(policy)
        by_namespace: dict[str, list[_Compiled]] = {}
        for compiled in sorted(self._by_key.values(), key=lambda entry: entry.order):
            by_namespace.setdefault(compiled.policy.metadata.namespace, []).append(compiled)
        self._plans = {namespace: _Plan(compiled) for namespace, compiled in by_namespace.items()}
        self._of_spec: dict[str, Callable[[WorkloadSpec], Decision | None]] = {}  # by namespace; "": any other
        for namespace in ("", *self._plans):
            plans = self._plans_for(namespace)
            alone = all(plan.depends_on_spec_only for plan in plans)
            self._of_spec[namespace] = remembered(partial(_decided_by_spec, plans)) if alone else _undecided
        signing = {n: tuple(entry for entry in compiled if entry.signs) for n, compiled in by_namespace.items()}
        self._signing = {namespace: compiled for namespace, compiled in signing.items() if compiled}
        self._unsandboxing = [entry for entry in self._by_key.values() if entry.policy.spec.allow_unsandboxed]
        self._about_hosts = [c for c in by_namespace.get("", ()) if any(r.rule.ingress_hosts for r in c.rules)]
        self._about_capabilities = any(
            rule.rule.capabilities and not rule.is_liftable for entry in self._by_key.values() for rule in entry.rules
        )

    def __len__(self) -> int:
        return len(self._by_key)

    def signature_rules(self, metadata: Metadata, spec: WorkloadSpec) -> list[list[tuple[Policy, PolicyRule, Check]]]:
        """Returns the signature rules that apply to a placement of the workload: one list of fabric-wide rules and one
        for its namespace, each in reporting order."""
        if not self._signing:
            return []
        facts = Facts(metadata, spec, actor=None, role="")
        return [
            [
                (compiled.policy, rule.rule, rule.check)
                for compiled in self._signing.get(scope, ())
                if compiled.applies(facts)
                for rule in compiled.rules
                if rule.check is not None and rule.rule.signatures is not None
            ]
            for scope in dict.fromkeys(("", metadata.namespace))
        ]

    def evaluate(self, metadata: Metadata, spec: WorkloadSpec, *, actor: str | None, role: str = "") -> Decision:
        """Evaluates the policies for a workload whose defaults are filled in.

        `actor` (`user/alice`) is the writer, and `role` is their highest role in the workload's namespace. For a
        placement, `actor` is None, and policies and expressions that depend on the actor are skipped.
        """
        decision = self.of_spec(metadata.namespace, spec)
        if decision is not None:
            return decision
        return _decided(self._plans_for(metadata.namespace), Facts(metadata, spec, actor=actor, role=role))

    def evaluate_hosts(self, metadata: Metadata, hosts: Mapping[str, str], *, actor: str | None, role: str) -> Decision:
        """Evaluates the policies for an ingress. `hosts` maps each host to its manifest field."""
        if not self._about_hosts:
            return ALLOWED
        facts, plan = Facts(metadata, WorkloadSpec(), actor=actor, role=role), _Plan(())
        facts.ingress_hosts = tuple(Item(field, host) for host, field in hosts.items())
        for compiled in self._about_hosts:
            if compiled.applies(facts):
                plan.add(compiled, for_ingress=True)
        return _decided([plan], facts)

    def allows_unsandboxed(self, metadata: Metadata, spec: WorkloadSpec) -> bool:
        """Returns whether a policy lets the workload run under proot, and no rule would deny it for asking that
        itself."""
        scopes = [entry for entry in self._unsandboxing if entry.policy.metadata.namespace in ("", metadata.namespace)]
        if not scopes or not any(entry.applies(Facts(metadata, spec, actor=None, role="")) for entry in scopes):
            return False
        context = spec.security_context or SecurityContext()
        if context.allow_unsandboxed is None:
            spec = replace(spec, security_context=replace(context, allow_unsandboxed=True))
        return self.evaluate(metadata, spec, actor=None).allowed

    def addable(self, metadata: Metadata, spec: WorkloadSpec, capabilities: tuple[str, ...]) -> tuple[str, ...]:
        """Returns those of these harmless capabilities that no `capabilities` rule would deny the workload."""
        if not self._about_capabilities:
            return capabilities
        facts = Facts(metadata, spec, actor=None, role="")
        facts.capabilities = tuple(Item(name, (name, frozenset())) for name in capabilities)
        denials = _decided(self._plans_for(metadata.namespace), facts).denials
        denied = {finding.field for finding in denials}
        return () if len(denials) == FINDINGS_MAX else tuple(name for name in capabilities if name not in denied)

    def of_spec(self, namespace: str, spec: WorkloadSpec) -> Decision | None:
        """Returns the decision for every workload with this spec, or None if it depends on more than the spec."""
        return self._of_spec.get(namespace, self._of_spec[""])(spec)

    def _plans_for(self, namespace: str) -> list[_Plan]:
        """Returns the fabric-wide plan and the namespace's plan, where they exist."""
        return [plan for scope in dict.fromkeys(("", namespace)) if (plan := self._plans.get(scope)) is not None]


def _decided(plans: Iterable[_Plan], facts: Facts) -> Decision:
    evaluation = _Evaluation(facts)
    for plan in plans:
        evaluation.add_plan(plan)
    return evaluation.decision()


def _undecided(spec: WorkloadSpec) -> None:
    """Returns None, for a scope whose decisions depend on more than the spec."""
    return


def _decided_by_spec(plans: Iterable[_Plan], spec: WorkloadSpec) -> Decision:
    return _decided(plans, Facts(Metadata(""), spec, actor=None, role=""))


class _Evaluation:
    def __init__(self, facts: Facts) -> None:
        self.facts = facts
        self._denials: list[tuple[Any, PolicyFinding]] = []
        self._firm: list[tuple[Any, PolicyFinding]] = []
        self._audits: list[tuple[Any, PolicyFinding]] = []
        self._scope: Any = None

    def add_plan(self, plan: _Plan) -> None:
        """Evaluates the plan's rules against the workload, and records their denials and audit findings."""
        facts, allows = self.facts, plan.allows
        applying = [compiled for compiled in plan.matching if compiled.applies(facts)]
        self._hit_all(plan)
        if applying:
            more = _Plan(())
            for compiled in applying:
                more.add(compiled)
            self._hit_all(more)
            kinds = [*allows, *(kind for kind in more.allows if kind not in allows)]
            allows = {kind: [*allows.get(kind, ()), *more.allows.get(kind, ())] for kind in kinds}
        for rules in allows.values():
            if facts.actor is None:
                rules = [entry for entry in rules if not entry[3].writes_only]
            if rules:
                self._accept(rules)

    def _hit_all(self, plan: _Plan) -> None:
        """Adds a finding for each broken rule of the plan, and for each item that a deny or audit rule selects."""
        for compiled, place, rule in plan.broken:
            self._add(compiled, place, rule, "", f"this rule cannot be evaluated: {rule.why_not}")
        for name, checks in plan.hits.items():
            for item in self._items(name):
                for check, rules in checks.items():
                    try:
                        faults = check.judge(item)
                    except ValueError as error:
                        if not (check.writes_only and self.facts.actor is None):
                            for compiled, place, rule in rules:
                                self._add(compiled, place, rule, item.path, f"this rule cannot be evaluated: {error}")
                        continue
                    if faults is not None and (faults or not check.demands):
                        for compiled, place, rule in rules:
                            self._hit(compiled, place, rule, check, item, faults)

    def decision(self) -> Decision:
        if not self._denials and not self._audits:
            return ALLOWED
        return Decision(_sorted(self._denials), _sorted(self._audits), _sorted(self._firm))

    def _items(self, name: str) -> tuple[Item, ...]:
        """Returns the workload's items of this kind; for "cel", one item with the expression's scope."""
        if name != "cel":
            items: tuple[Item, ...] = getattr(self.facts, name)
            return items
        if self._scope is None:
            self._scope = (Item("", cel.scope_of(self.facts.variables)),)
        scope: tuple[Item, ...] = self._scope
        return scope

    def _hit(
        self, compiled: _Compiled, place: int, rule: _Rule, check: Check, item: Item, faults: Sequence[tuple[str, str]]
    ) -> None:
        """Adds the findings of a deny or audit rule that has selected an item."""
        if check.writes_only and self.facts.actor is None:
            return
        if check.demands:
            for path, what in faults:
                self._add(compiled, place, rule, path, what)
        else:
            self._add(compiled, place, rule, item.path, check.describe(item.value))

    def _accept(self, rules: list[_AllowRule]) -> None:
        """Denies each item that none of these allow rules of one type accepts."""
        for item in self._items(rules[0][3].items):  # all rules of one type check the same items
            accepted = False
            faults: list[tuple[str, str]] = []
            for compiled, at, allow, check in rules:
                try:
                    found = check.judge(item)
                except ValueError as error:
                    self._add(compiled, at, allow, item.path, f"this rule cannot be evaluated: {error}")
                    continue
                if found is not None and not found:
                    accepted = True
                    if check.kind != "cel":  # only expressions can fail, and a failure denies
                        break
                faults += found or ()
            if accepted:
                continue
            first, place, rule, of = min(rules, key=lambda entry: (entry[0].order, entry[1]))
            path, why = faults[0] if faults else (item.path, "")
            what = of.describe(item.value) if not of.demands and of.kind != "cel" else "this"
            message = f"{what} is not accepted by any allow rule of {of.kind}" + (f": {why}" if why else "")
            self._add(first, place, rule, path, message)

    def _add(self, compiled: _Compiled, place: int, rule: _Rule, path: str, what: str) -> None:
        """Records a finding of the rule as an audit or a denial, noting if no grant can lift it."""
        custom = rule.rule.message
        message = (f"{custom} ({what})" if custom else what)[:_MESSAGE_MAX]
        name = compiled.policy.metadata
        finding = PolicyFinding(name.namespace, name.name, rule.rule.name, path, message)
        kept = self._audits if rule.effect is PolicyEffect.AUDIT else self._denials
        kept.append(((compiled.order, place, len(kept)), finding))
        if kept is self._denials and not rule.is_liftable:
            self._firm.append(kept[-1])


def _compiled_rule(policy: Policy, rule: PolicyRule) -> _Rule:
    """Compiles the rule's check; one that cannot be evaluated has no check, but a reason."""
    if rule.effect is None:
        return _Rule(rule, PolicyEffect.DENY, None, "this version does not know its effect")
    try:
        check = check_of(rule, accepts=rule.effect is PolicyEffect.ALLOW)
        if accepts_unlimited(policy, rule):
            check = replace(check, items="limited_resources")
        return _Rule(rule, rule.effect, check, is_liftable=is_lifted_by_grants(policy, rule))
    except NotEvaluable as error:
        return _Rule(rule, rule.effect, None, str(error))


def _sorted(findings: list[tuple[Any, PolicyFinding]]) -> tuple[PolicyFinding, ...]:
    return tuple(finding for _, finding in sorted(findings, key=lambda pair: pair[0])[:FINDINGS_MAX])
