"""Compiles workflows that a test writes in YAML's flow style."""

from __future__ import annotations

import textwrap
from typing import Any, Final

from cloudless.manifest import Source, parse
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.testing.workflow.random_workflows import compiled
from cloudless.workflow.engine.model.graph import Definition

_HEAD: Final = "apiVersion: cloudless.dev/v1\nkind: Workflow\nmetadata: {name: main}\nspec:\n"
WORKER: Final = "worker: {type: t}"
JOB: Final = "job: {containers: [{name: main, image: etl}]}"
EARLY_JOB: Final = "job: {containers: [{name: main, image: etl, env: [{name: CLOUDLESS_EARLY_START, value: 'true'}]}]}"


def listed(*steps: str) -> str:
    return "[" + ", ".join(f"{{name: {step}}}" for step in steps) + "]"


def manifest_text(*steps: str, **fields: str) -> str:
    """Each step begins with its name. `fields` are others of the spec."""
    spec = "".join(f"  {key}: {text}\n" for key, text in {"steps": listed(*steps), **fields}.items())
    return _HEAD + spec


def parsed(*steps: str, **fields: str) -> Any:
    return parse([Source("main.yaml", manifest_text(*steps, **fields))])


def spec_of(*steps: str, **fields: str) -> WorkflowSpec:
    found = parsed(*steps, **fields)
    assert found.problems == (), found.problems
    spec: WorkflowSpec = found.of(WorkflowManifest)[0].spec
    return spec


def workflow(*steps: str, **fields: str) -> Definition:
    return compiled(spec_of(*steps, **fields))


def _parsed_yaml(spec: str) -> Any:
    return parse([Source("main.yaml", _HEAD + textwrap.indent(textwrap.dedent(spec), "  "))])


def problems(spec: str) -> list[str]:
    return [f"{each.path}: {each.message}" for each in _parsed_yaml(spec).problems]


def from_yaml(spec: str) -> Definition:
    """Takes the text of a whole spec."""
    found = _parsed_yaml(spec)
    assert found.problems == (), found.problems
    return compiled(found.of(WorkflowManifest)[0].spec)
