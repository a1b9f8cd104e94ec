"""Evaluates and validates the set-based label selectors of manifests."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from cloudless.core.spec import LabelRequirement, LabelSelector, Metadata, WorkloadSpec
from cloudless.core.syntax.labels import is_label_key, is_label_value
from cloudless.core.violations import Violation

REQUIREMENTS_MAX: Final = 64  # per selector
VALUES_MAX: Final = 256  # per requirement
_OPERATORS: Final = ("In", "NotIn", "Exists", "DoesNotExist")
_COMPARISONS: Final = ("Gt", "Lt")
_INTEGER: Final = re.compile(r"-?[0-9]{1,18}")


def replica_labels(metadata: Metadata, spec: WorkloadSpec) -> Mapping[str, str]:
    """Returns the labels by which the replicas that run `spec` are selected."""
    return spec.replica_labels or metadata.labels


def selects(selector: LabelSelector, labels: Mapping[str, str]) -> bool:
    equal = all(labels.get(key) == value for key, value in selector.match_labels.items())
    return equal and meets_all(selector.match_expressions, labels)


def meets_all(requirements: Iterable[LabelRequirement], labels: Mapping[str, str]) -> bool:
    return all(_meets(requirement, labels.get(requirement.key)) for requirement in requirements)


def describe_requirements(requirements: Iterable[LabelRequirement]) -> str:
    """Formats requirements in the syntax of kubectl's --selector: `tier in (a,b),gpu,!spot,cores>4`."""
    forms = {"In": "{} in ({})", "NotIn": "{} notin ({})", "DoesNotExist": "!{}", "Gt": "{}>{}", "Lt": "{}<{}"}
    return ",".join(forms.get(term.operator, "{}").format(term.key, ",".join(term.values)) for term in requirements)


def _meets(requirement: LabelRequirement, value: str | None) -> bool:
    """Returns whether the label's value, None if absent, meets the requirement; Gt and Lt need integers."""
    operator, values = requirement.operator, requirement.values
    if operator in ("In", "NotIn"):
        return (value in values) is (operator == "In")
    if operator in ("Exists", "DoesNotExist"):
        return (value is not None) is (operator == "Exists")
    if value is None or len(values) != 1 or not (_INTEGER.fullmatch(value) and _INTEGER.fullmatch(values[0])):
        return False
    return int(value) > int(values[0]) if operator == "Gt" else operator == "Lt" and int(value) < int(values[0])


def validate_selector(selector: LabelSelector, path: str) -> Iterator[Violation]:
    if len(selector.match_labels) > REQUIREMENTS_MAX:
        yield Violation(f"{path}.matchLabels", f"there are more than {REQUIREMENTS_MAX} labels", "use fewer")
        return
    for key, value in selector.match_labels.items():
        if not is_label_key(key) or not is_label_value(value):
            yield Violation(f"{path}.matchLabels", f"{key[:80]}={value[:80]} is not a label", "write it like app: web")
    yield from validate_requirements(selector.match_expressions, f"{path}.matchExpressions")


def validate_requirements(
    requirements: Sequence[LabelRequirement], path: str, *, of_nodes: bool = False
) -> Iterator[Violation]:
    """Checks the keys, operators and values of expressions. Only the labels of nodes can be compared as numbers."""
    if len(requirements) > REQUIREMENTS_MAX:
        yield Violation(path, f"there are more than {REQUIREMENTS_MAX} expressions", "use fewer")
        return
    operators = _OPERATORS + _COMPARISONS if of_nodes else _OPERATORS
    for index, requirement in enumerate(requirements):
        here, operator, values = f"{path}[{index}]", requirement.operator, requirement.values
        if not is_label_key(requirement.key):
            yield Violation(f"{here}.key", f"{requirement.key[:80]!r} is not a label key", "write a key such as app")
        if operator not in operators:
            yield Violation(f"{here}.operator", f"unknown operator {operator[:40]!r}", f"use {', '.join(operators)}")
        elif operator in _COMPARISONS:
            if len(values) != 1 or not _INTEGER.fullmatch(values[0]):
                yield Violation(f"{here}.values", f"{operator} takes one integer", 'write it like ["4"]')
        elif operator in ("Exists", "DoesNotExist"):
            if values:
                yield Violation(f"{here}.values", f"{operator} takes no values", "leave them out")
        elif not 0 < len(values) <= VALUES_MAX or not all(map(is_label_value, values)):
            yield Violation(f"{here}.values", f"{operator} takes 1 to {VALUES_MAX} label values", "correct the list")
