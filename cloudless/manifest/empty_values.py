"""Reports empty values in a manifest (0, 0s, "" and []) that do not mean what they appear to.

Stored specs cannot distinguish such a value from an omitted field. If omitting the field selects a default, only the
parser can warn the user. A field's declaration says what then applies.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final

from cloudless.core.rules import defaults
from cloudless.core.spec import NO_RETRIES, ResourceAmounts, WorkloadSpec, WorkloadType
from cloudless.core.syntax import quantity
from cloudless.manifest.decode import Attributes, Decoder, EmptyValue
from cloudless.resources.document import Document
from cloudless.yamlfile.problem import FileProblem

# In these fields 0 is an amount. In the other fields of the same class it removes a bound.
_REQUESTS: Final = frozenset({"requests", "min_requests", "min_limits"})
_UNITS: Final[tuple[tuple[str, Callable[[Any], str]], ...]] = (  # attribute suffixes and their formatters
    ("offline_grace_ms", quantity.format_grace),
    ("_ms", quantity.format_duration),
    ("_millis", quantity.format_cpu),
    ("_bytes", quantity.format_bytes),
    ("_bps", quantity.format_bitrate),
)


def refuse_zeros(decoder: Decoder, filled: WorkloadSpec) -> None:
    """Refuses each zero of a workload for which `filled`, the spec with its defaults, has another value."""
    for empty in decoder.empty_values:
        if empty.is_number and (default := _at(filled, empty.attributes)):
            if empty.path == "spec.rollout.maxSurge":
                decoder.report(empty.path, "maxSurge and maxUnavailable cannot both be 0", "raise one of the two")
                continue
            remedy = f"leave it out for the default of {_written(empty, default)}, or raise it"
            if empty.path == "spec.restartPolicy.maxRetries":
                remedy = f"write {NO_RETRIES} for none; the default is {default}"
            decoder.report(empty.path, "0 is not allowed here", remedy)


def warnings(decoder: Decoder, document: Document, *, only_numbers: bool = False) -> Iterator[FileProblem]:
    """Yields a warning for each empty value that counts as not set, unless its field has an error. They are no errors,
    because earlier releases accepted such files."""
    refused = {problem.path for problem in decoder.problems}
    filled: dict[Attributes, WorkloadSpec] = {}
    for empty in decoder.empty_values:
        if empty.path in refused or (only_numbers and not empty.is_number):
            continue
        if outcome := _outcome(empty, document, filled):
            what = f"{'0' if empty.is_number else 'an empty value'} counts as not set, so {outcome}"
            yield FileProblem(decoder.file, *decoder.locate(empty.path), empty.path, what, "leave it out, or change it")


def _outcome(empty: EmptyValue, document: Document, filled: dict[Attributes, WorkloadSpec]) -> str:
    """Returns what applies in place of an empty value, or "" if that needs no warning."""
    from cloudless.core.declarations import WORKLOAD_FIELDS

    spec = getattr(document, "spec", None)
    if empty.path.startswith("spec.") and (default := _default(spec, empty.attributes, filled)):
        return f"the default of {_written(empty, default)} applies"
    if empty.owner is ResourceAmounts and empty.attributes[-2] not in _REQUESTS:
        return "there is no limit"
    declarations = document.spec_docs.get(empty.owner) or WORKLOAD_FIELDS.get(empty.owner, {})
    declared = declarations.get(str(empty.attributes[-1]), "")
    return "" if isinstance(declared, str) else declared.if_empty


def _default(spec: object, attributes: Attributes, filled: dict[Attributes, WorkloadSpec]) -> object:
    """Returns the default that `core.rules.defaults` gives a field of a workload or a step's job. `filled` is a
    cache."""
    for depth in range(len(attributes)):
        if isinstance(workload := _at(spec, above := attributes[:depth]), WorkloadSpec):
            if above not in filled:
                filled[above] = defaults.spec_of(replace(workload, type=WorkloadType.JOB) if above else workload)
            return _at(filled[above], attributes[depth:])
    return None


def _at(value: Any, attributes: Attributes) -> object:
    """Returns the value at a path of attributes and indexes, or None."""
    for attribute in attributes:
        if isinstance(attribute, int):
            value = value[attribute] if value is not None and attribute < len(value) else None
        else:
            value = getattr(value, attribute, None)
    return value


def _written(empty: EmptyValue, value: object) -> str:
    """Formats a value in the unit of the empty value's field."""
    return next((write for unit, write in _UNITS if str(empty.attributes[-1]).endswith(unit)), str)(value)
