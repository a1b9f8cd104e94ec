"""Compiles a workflow to the engine's graph. It is also the validation: a spec is valid if it compiles."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.storage.bucket_access import validate_bucket_name
from cloudless.core.syntax import quantity
from cloudless.core.violations import Violation
from cloudless.resources.workflow import builtin_steps
from cloudless.resources.workflow.checker import Checker, TooLarge
from cloudless.resources.workflow.model import (
    WorkflowBpmn,
    WorkflowOnError,
    WorkflowOutcome,
    WorkflowSpec,
)
from cloudless.resources.workflow.steps import StepCompiler, assignments
from cloudless.resources.workflow.triggers import with_triggers
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import ROOT, Definition, Hook, Node, OnError
from cloudless.workflow.engine.payloads import redaction
from cloudless.workflow.engine.values.budget import OverBudget

DATASETS_MAX: Final = 1000
_LIST_MAX: Final = 100  # entries of `startOn` and of `mask`
_DESCRIPTION_CHARS_MAX: Final = 4096
_RETENTION_MS_MAX: Final = 3660 * 86_400_000
_VIOLATIONS_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class Compiled:
    """Holds a compilation's result. `definition` is None if there are violations; warnings do not prevent one."""

    definition: Definition | None
    violations: tuple[Violation, ...] = ()
    warnings: tuple[str, ...] = ()


def compile_workflow(metadata: Metadata, spec: WorkflowSpec) -> Compiled:
    """Returns the workflow's definition and warnings, or its violations without a definition."""
    c, definition = Checker(), None
    c.violations += validate_metadata(metadata)
    try:
        definition = _compile_definition(c, spec, defaults.metadata_of(metadata).namespace)
    except TooLarge as error:
        c.report(error.path, error.message, "split it into workflows that call each other")
    except OverBudget as error:
        if not c.violations:  # otherwise the violations may have caused the work
            c.report("spec", str(error), "split it into workflows that call each other")
    violations = tuple(dict.fromkeys(c.violations))[:_VIOLATIONS_MAX]
    return Compiled(None if violations else definition, violations, tuple(c.warnings))


def _compile_definition(c: Checker, spec: WorkflowSpec, namespace: str) -> Definition | None:
    """Compiles the steps or BPMN process with hooks and triggers; None if neither can be compiled."""
    source = c.one_of("spec", steps=spec.steps, bpmn=spec.bpmn)
    if not source:
        return None
    if spec.on_error is WorkflowOnError.CONTINUE:
        c.report("spec.onError", "only a step can continue after an error", "use Fail or Incident")
    builtin_steps.mail_server(c, spec)
    hidden = builtin_steps.inference_nodes(c, spec)
    lineage = builtin_steps.lineage_node(c, spec, namespace)
    hooks: tuple[Hook, ...] = (Hook(("started", "succeeded", "failed", "cancelled"), lineage.id),) if lineage else ()
    c.references.clear()  # a prompt is checked with each step that uses it
    steps = StepCompiler(c, spec, namespace, hooks)
    inputs = assignments(c, "spec.vars", spec.vars_json)
    steps.check_references("spec", (), None)
    if spec.bpmn is None:
        root = Node(ROOT, element="workflow", **steps.scope("spec", ROOT, spec, ()))
        flow = Definition((root, *steps.nodes))
    elif (process := _process(c, spec, spec.bpmn)) is not None:
        flow = process
        steps.check_references("spec", (), None)
    else:
        return None
    compiled = len(steps.nodes)
    steps.exit_steps({node.id for node in flow.nodes[1:]})
    hooks += steps.failure_hooks()
    flow = replace(flow, nodes=(*flow.nodes, *steps.nodes[compiled:]))
    if spec.outcome not in (None, WorkflowOutcome.ALL_STEPS) and not flow.nodes[0].dag:
        c.report("spec.outcome", f"{spec.outcome} requires steps that are ordered by needs", "remove it")
    root = replace(
        flow.nodes[0],
        inputs=inputs,
        schema=c.schema("spec.inputSchema", spec.input_schema_json),
        timeout_ms=c.duration("spec.timeout", spec.timeout_ms),
        hooks=hooks,
        last_steps_decide=spec.outcome is WorkflowOutcome.LAST_STEPS,
        fails_fast=spec.outcome is WorkflowOutcome.FIRST_FAILURE,
    )
    _check_settings(c, spec)
    definition = Definition(
        (root, *flow.nodes[1:], *hidden, *([lineage] if lineage else [])),
        start_events=flow.start_events,
        webhooks=flow.webhooks,
        retention_ms=spec.retention_ms or limits.RETENTION_MS,
        redact=tuple(dict.fromkeys(spec.redact)),
        max_active_runs=c.within("spec.maxActiveRuns", spec.max_active_runs, 0, limits.LIVE_RUNS_MAX),
        due_ms=c.duration("spec.due", spec.due_ms),
        freshness=_freshness(c, spec, flow.nodes),
        mask=tuple(c.literal(f"spec.mask[{index}]", name, "the name") for index, name in enumerate(spec.mask)),
    )
    return with_triggers(c, spec, definition)


def _process(c: Checker, spec: WorkflowSpec, bpmn: WorkflowBpmn) -> Definition | None:
    """Compiles a workflow's BPMN process and checks its forms, or returns None if the process is refused."""
    from cloudless.resources.workflow.bpmn import document, files, process  # only BPMN needs an XML parser

    on_error = OnError.FAIL if spec.on_error is WorkflowOnError.FAIL else OnError.INCIDENT
    compiled = process.compile_process(bpmn.xml, bpmn.process_id, bpmn.forms, on_error, bpmn.decisions)
    c.warnings += map(str, compiled.warnings)
    for refusal in compiled.refusals:
        c.report("spec.bpmn.xml", refusal.located, refusal.remedy)
    for form_id, text in sorted(bpmn.forms.items()):
        try:
            files.read_form(text)
        except document.Unreadable as error:
            c.report(f"spec.bpmn.forms.{form_id}", error.finding.located, error.finding.remedy)
    if spec.start_on:
        c.report("spec.startOn", "a process names its own start messages", "use a message start event")
    if (flow := compiled.definition) is None:
        return None
    if spec.schedule and not flow.nodes[0].starts:
        c.report(
            "spec.schedule", "only a message or a timer starts this process", "add a start event without a trigger"
        )
    root = replace(flow.nodes[0], result=c.json("spec.output", spec.output_json) if spec.output_json else None)
    return replace(flow, nodes=(root, *flow.nodes[1:]))


def _check_settings(c: Checker, spec: WorkflowSpec) -> None:
    """Reports violations of the description, retention, list sizes, redaction patterns and bucket."""
    if len(spec.description) > _DESCRIPTION_CHARS_MAX:
        c.report("spec.description", "the text is too long", f"use at most {_DESCRIPTION_CHARS_MAX} characters")
    if not 0 <= spec.retention_ms <= _RETENTION_MS_MAX:
        c.report("spec.retention", "the duration is out of range", "use at most 3660d")
    for key, entries in (("startOn", spec.start_on), ("mask", spec.mask)):
        if len(entries) > _LIST_MAX:
            c.report(f"spec.{key}", f"{len(entries)} entries are too many", f"use at most {_LIST_MAX}")
    for index, name in enumerate(spec.redact):
        if name not in redaction.PATTERNS:
            remedy = f"use {', '.join(redaction.PATTERNS)}; names of fields belong in spec.mask"
            c.report(f"spec.redact[{index}]", f"{name[:40]!r} is not a known pattern", remedy)
    c.violations += validate_bucket_name(spec.bucket, "spec.bucket") if spec.bucket else ()


def _freshness(c: Checker, spec: WorkflowSpec, nodes: Sequence[Node]) -> dict[str, int]:
    """Checks `spec.freshness`, and returns the maximum age of each dataset in milliseconds."""
    datasets = {name for node in nodes for name in (*node.reads, *node.writes)}
    if len(datasets) > DATASETS_MAX:
        c.report("spec.steps", f"the steps name {len(datasets)} datasets", f"name at most {DATASETS_MAX}")
    found = {}
    for name, text in sorted(spec.freshness.items()):
        path = f"spec.freshness.{name}"
        if name not in datasets:
            c.report(path, "no step reads or writes this dataset", "name it in reads or writes")
        try:
            found[name] = quantity.parse_age(text)
        except quantity.QuantityError:
            found[name] = 0
        if not 0 < found[name] <= _RETENTION_MS_MAX:
            c.report(path, f"{text[:40]!r} is not an age", "write a duration such as 26h or 7d")
    return found
