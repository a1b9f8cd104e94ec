"""Validates a policy and reports all violations, each with its manifest path and a remedy.

Only the coordinator compiles expressions (`cloudless.coordinator.access.core.policy.cel`). This module checks that they
occur only in fabric-wide policies, because evaluating them costs time that all namespaces share. A value that no
workload could have is rejected, so that a typo cannot disable a rule.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from cloudless.core.model import Role
from cloudless.core.policy import (
    CONDITIONS,
    CapabilityCondition,
    EgressCondition,
    HostPortCondition,
    IngressHostCondition,
    NodeSelectorCondition,
    PolicyMatch,
    PolicyRule,
    PolicySpec,
    ResourceCondition,
    SecurityContextCondition,
    SourceCondition,
    VolumeCondition,
    conditions_of,
)
from cloudless.core.rules.container import CAPABILITIES
from cloudless.core.rules.egress import how_to_write, is_host
from cloudless.core.rules.validation import validate_labels, validate_name
from cloudless.core.spec import Metadata, Protocol, WorkloadType
from cloudless.core.syntax.labels import is_dns_label, is_label_key
from cloudless.core.violations import Violation, at_most, bounded

RULES_MAX: Final = 32  # per policy
WORDS_MAX: Final = 256  # per list
WORD_LENGTH_MAX: Final = 512
PRIORITY_MAX: Final = 1000
TEXT_MAX: Final = 1024
KEY_LENGTH_MAX: Final = 4096  # the length limit of a signer's key
RESOURCES: Final = ("cpu", "memory", "storage", "egress", "pids")
VOLUME_KINDS: Final = ("ephemeral", "secret", "config", "configMap", "projected", "persistent", "hostPath")
RUNTIME_CLASSES: Final = ("runc", "crun", "gvisor", "kata", "firecracker", "wasm", "process", "proot")
SOURCES: Final = ("image", "module", "process")
SECCOMP_TYPES: Final = ("RuntimeDefault", "Strict", "Localhost", "Unconfined")
ANNOTATIONS_LENGTH_MAX: Final = 64 * 2**10
_RANGE_DIGITS_MAX: Final = 10


def parse_range(text: str) -> tuple[int, int]:
    """Parses `80` or `1-1023` into its lowest and highest number. Raises ValueError."""
    low, dash, high = text.partition("-")
    for part in (low, high) if dash else (low,):
        if not (part.isascii() and part.isdigit()) or len(part) > _RANGE_DIGITS_MAX:
            raise ValueError(f"{text[:40]!r} is not a numeric range")
    lowest, highest = int(low), int(high or low)
    if lowest > highest:
        raise ValueError(f"the start of {text[:40]!r} is greater than its end")
    return lowest, highest


def validate_policy(metadata: Metadata, spec: PolicySpec) -> tuple[Violation, ...]:
    return (*_metadata(metadata), *_spec(spec, metadata.namespace))


def _metadata(metadata: Metadata) -> Iterator[Violation]:
    """Checks a policy's name, namespace, labels and annotations."""
    yield from validate_name(metadata.name, "metadata.name")
    if metadata.namespace:
        yield from validate_name(metadata.namespace, "metadata.namespace")
    yield from validate_labels(metadata.labels, "metadata.labels")
    for key in metadata.annotations:
        if not is_label_key(key):
            yield Violation(f"metadata.annotations.{key[:80]}", "this is not a valid annotation key", "use prefix/name")
    if sum(len(key) + len(value) for key, value in metadata.annotations.items()) > ANNOTATIONS_LENGTH_MAX:
        yield Violation("metadata.annotations", "the annotations are too long", f"at most {ANNOTATIONS_LENGTH_MAX}")


def _spec(spec: PolicySpec, namespace: str) -> Iterator[Violation]:
    """Checks a policy's description, priority, match and rules, and that the rules suit its namespace."""
    yield from _text(spec.description, "spec.description")
    yield from bounded(spec.priority, "spec.priority", lowest=0, highest=PRIORITY_MAX)
    yield from _match(spec.match, "spec.match")
    if spec.allow_unsandboxed and (spec.match.actors or spec.match.roles):
        what = "it applies to placement, which has no actor"
        yield Violation("spec.allowUnsandboxed", what, "remove match.actors and match.roles")
    if not spec.rules and not spec.allow_unsandboxed:
        yield Violation(
            "spec.rules", "a policy needs at least one rule", "add one with a name, an effect and a condition"
        )
    yield from at_most(RULES_MAX, "rules", spec.rules, "spec.rules")
    names: dict[str, int] = {}
    for index, rule in enumerate(spec.rules[:RULES_MAX]):
        path = f"spec.rules[{index}]"
        if rule.name in names:
            first = f"spec.rules[{names[rule.name]}]"
            yield Violation(f"{path}.name", f"the name {rule.name!r} is already used by {first}", "rename one")
        names.setdefault(rule.name, index)
        yield from _rule_violations(rule, path)
        if rule.cel and namespace:
            remedy = "leave metadata.namespace out, and name the namespace in spec.match.namespaces"
            yield Violation(f"{path}.cel", "a namespaced policy cannot use expressions", remedy)
        if rule.ingress_hosts is not None and namespace:
            remedy = "leave metadata.namespace out, and name the namespace in spec.match.namespaces"
            what = "the namespace's own administrators could remove this limit"
            yield Violation(f"{path}.ingressHosts", what, remedy)
        if rule.ingress_hosts is not None and spec.match.types:
            remedy = "put the rule into a policy without spec.match.types"
            yield Violation(f"{path}.ingressHosts", "an ingress has no type, so the rule would never apply", remedy)


def _match(match: PolicyMatch, path: str) -> Iterator[Violation]:
    """Checks the labels, types, roles and actors by which a policy selects workloads."""
    yield from _lists(match, path)
    for key in sorted(match.labels):
        if not is_label_key(key):
            yield Violation(f"{path}.labels.{key[:80]}", "this is not a label key", "use prefix/name")
    yield from _words(match.types, tuple(WorkloadType), f"{path}.types", starred=False)
    yield from _words(match.roles, (Role.VIEWER, Role.OPERATOR, Role.ADMIN), f"{path}.roles")
    for index, actor in enumerate(match.actors):
        if "/" not in actor and "*" not in actor:
            remedy = "write user/NAME; * matches any text"
            yield Violation(f"{path}.actors[{index}]", f"{actor[:80]!r} is not a valid actor", remedy)


def _rule_violations(rule: PolicyRule, path: str) -> Iterator[Violation]:
    if not is_dns_label(rule.name):
        what = f"{rule.name[:80]!r} is not a valid name" if rule.name else "a name is required"
        yield Violation(f"{path}.name", what, "use at most 63 of a-z, 0-9 and -; the name appears in denial messages")
    if rule.effect is None:
        yield Violation(f"{path}.effect", "an effect is required", "write allow, deny or audit")
    yield from _text(rule.message, f"{path}.message")
    names = conditions_of(rule)
    if len(names) != 1:
        found = f"has {' and '.join(map(_camel, names))}" if names else "has none"
        remedy = f"give exactly one of {', '.join(map(_camel, CONDITIONS))}"
        yield Violation(path, f"a rule needs exactly one condition, but this one {found}", remedy)
    for name in names:
        condition = getattr(rule, name)
        if not isinstance(condition, str):
            here = f"{path}.{_camel(name)}"
            yield from _lists(condition, here)
            yield from _condition_violations(condition, here)


def _condition_violations(condition: object, path: str) -> Iterator[Violation]:
    match condition:
        case CapabilityCondition():
            yield from _words(condition.add, sorted(CAPABILITIES), f"{path}.add")
            yield from _words(
                condition.require_drop, ["ALL", *sorted(CAPABILITIES)], f"{path}.requireDrop", starred=False
            )
        case HostPortCondition():
            yield from _range_violations(condition.ports, f"{path}.ports")
            yield from _words(condition.protocols, tuple(Protocol), f"{path}.protocols", starred=False)
        case IngressHostCondition():
            if not condition.domains:
                yield Violation(f"{path}.domains", "a domain is required", 'list the domains, or write ["*"] for all')
            for index, word in enumerate(condition.domains):
                if word != "*" and not all(map(is_dns_label, word.removeprefix("*.").split("."))):
                    remedy = "write example.org or *.example.org, in lower case and without a final dot, or * for all"
                    yield Violation(f"{path}.domains[{index}]", f"{word[:80]!r} is not a domain", remedy)
        case VolumeCondition():
            yield from _words(condition.kinds, VOLUME_KINDS, f"{path}.kinds")
            if condition.max_size_bytes < 0:
                yield Violation(f"{path}.maxSize", "a size cannot be negative", "leave it out or raise it")
        case ResourceCondition():
            yield from _resources(condition, path)
        case EgressCondition():
            yield from _range_violations(condition.ports, f"{path}.ports")
            for index, word in enumerate(condition.destinations):
                if word != "*" and not is_host(word) and how_to_write(word):
                    remedy = "write a value such as 192.0.2.0/24, api.example.com, *.example.com, or * for all"
                    yield Violation(
                        f"{path}.destinations[{index}]", f"{word[:80]!r} is not a network or host name", remedy
                    )
        case SecurityContextCondition():
            yield from _context(condition, path)
        case SourceCondition():
            yield from _words(condition.kinds, SOURCES, f"{path}.kinds", starred=False)
    if _requires_nothing(condition):
        yield Violation(path, "the condition has no requirements", "set at least one requirement")


def _requires_nothing(condition: object) -> bool:
    """Returns whether the condition lacks the requirements that it needs to have any effect."""
    if isinstance(condition, ResourceCondition | SecurityContextCondition):
        return condition == type(condition)(containers=condition.containers)
    return condition == NodeSelectorCondition()


def _resources(condition: ResourceCondition, path: str) -> Iterator[Violation]:
    """Checks the resource names and bounds of a resource condition."""
    yield from _words(condition.require_requests, RESOURCES, f"{path}.requireRequests", starred=False)
    yield from _words(condition.require_limits, RESOURCES, f"{path}.requireLimits", starred=False)
    for key in ("min_requests", "max_requests", "min_limits", "max_limits"):
        bound = getattr(condition, key)
        if any(getattr(bound, field.name) < 0 for field in dataclasses.fields(bound)):
            yield Violation(f"{path}.{_camel(key)}", "an amount cannot be negative", "leave it out or raise it")
    percent = condition.max_limit_percent_of_request
    if percent:
        yield from bounded(percent, f"{path}.maxLimitPercentOfRequest", lowest=100, highest=1_000_000)
    yield from bounded(condition.max_replicas, f"{path}.maxReplicas", lowest=0, highest=10_000)


def _context(condition: SecurityContextCondition, path: str) -> Iterator[Violation]:
    """Checks the ranges and names in a security context condition."""
    yield from _range_violations(condition.run_as_user, f"{path}.runAsUser")
    yield from _range_violations(condition.run_as_group, f"{path}.runAsGroup")
    yield from _words(condition.seccomp_types, SECCOMP_TYPES, f"{path}.seccompTypes")
    yield from _words(condition.app_armor_types, SECCOMP_TYPES, f"{path}.appArmorTypes")
    yield from _words(condition.runtime_classes, RUNTIME_CLASSES, f"{path}.runtimeClasses")
    if condition.se_linux is not None:
        yield from _lists(condition.se_linux, f"{path}.seLinux")
        if not any(getattr(condition.se_linux, field.name) for field in dataclasses.fields(condition.se_linux)):
            yield Violation(f"{path}.seLinux", "the condition has no requirements", "set users, roles, types or levels")


def _words(words: Sequence[str], known: Iterable[str], path: str, *, starred: bool = True) -> Iterator[Violation]:
    """Yields a violation for each value that is neither known nor (with `starred`) a pattern that matches a known
    one."""
    have = [str(word) for word in known]
    for index, word in enumerate(words):
        fits = word in have or (starred and "*" in word and (word == "*" or _could_match(word, have)))
        if not fits:
            yield Violation(
                f"{path}[{index}]", f"{word[:80]!r} is not a known value", f"use {_join_first_twelve(have)}"
            )


def _could_match(pattern: str, words: Iterable[str]) -> bool:
    """Returns whether any word has the prefix and the suffix of a wildcard pattern."""
    first, *_, last = pattern.split("*")
    return any(word.startswith(first) and word.endswith(last) for word in words)


def _join_first_twelve(words: Sequence[str]) -> str:
    return ", ".join(words) if len(words) <= 12 else f"{', '.join(words[:12])}, ..."


def _range_violations(ranges: Iterable[str], path: str) -> Iterator[Violation]:
    for index, text in enumerate(ranges):
        try:
            parse_range(text)
        except ValueError as error:
            yield Violation(f"{path}[{index}]", str(error), "write a number, or a range such as 1000-65535")


def _lists(value: Any, path: str) -> Iterator[Violation]:
    """Limits the size of every list and map of strings, and of each string. An empty string would match anything."""
    for field in dataclasses.fields(value):
        items = getattr(value, field.name)
        here = f"{path}.{_camel(field.name)}"
        if isinstance(items, Mapping):
            items = (
                tuple(items.values()) if all(items.values()) else tuple(pattern or "*" for pattern in items.values())
            )
        if not isinstance(items, tuple):
            continue
        if len(items) > WORDS_MAX:
            yield Violation(here, f"{len(items)} are too many", f"use at most {WORDS_MAX}")
        longest = KEY_LENGTH_MAX if field.name == "keys" else WORD_LENGTH_MAX
        for index, word in enumerate(items[:WORDS_MAX]):
            if not word or len(word) > longest:
                what = "the text is too long" if word else "the text is empty"
                yield Violation(f"{here}[{index}]", what, f"use 1 to {longest} characters; * matches any text")


def _text(text: str, path: str) -> Iterator[Violation]:
    """Yields a violation if the text is too long or contains NUL."""
    if len(text) > TEXT_MAX or "\0" in text:
        yield Violation(path, "the text is too long or contains a NUL character", f"use at most {TEXT_MAX} characters")


def _camel(name: str) -> str:
    head, *rest = name.split("_")
    return head + "".join(part.capitalize() for part in rest)
