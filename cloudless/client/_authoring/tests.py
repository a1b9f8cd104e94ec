"""Tests workflows with stubs, in virtual time."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from cloudless.client._authoring import results
from cloudless.client._authoring.builder import WorkflowBuilder
from cloudless.client._authoring.results import WorkflowTestResult
from cloudless.client._authoring.runner import ScenarioRunner, step_ids
from cloudless.client._authoring.scenario import Scenario, scenario_of
from cloudless.client._authoring.stubs import Stubs
from cloudless.core.rules import defaults
from cloudless.errors import InvalidArgument
from cloudless.host import expression_libraries
from cloudless.manifest import Source, parse
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.workflow.engine.model.graph import Executor, Graph, Language
from cloudless.workflow.engine.values import json_values


class WorkflowTest:
    """Runs workflows through the engine of the coordinators, without a fabric.

    Each source is a builder, or the path of a manifest or BPMN file. The first workflow is tested, and may call the
    others. Raises InvalidArgument for one that is not valid.
    """

    @expression_libraries.borrowed()
    def __init__(self, *sources: WorkflowBuilder | str | Path) -> None:
        """Parses and compiles the workflows of the builders and files, or raises InvalidArgument."""
        parsed = parse(
            [
                Source(source.name, source.to_yaml().encode())
                if isinstance(source, WorkflowBuilder)
                else Source(str(source), Path(source).read_bytes())
                for source in sources
            ]
        )
        if parsed.problems:
            raise InvalidArgument("\n".join(map(str, parsed.problems)), reason="InvalidManifest")
        self._suite = Suite(parsed.of(WorkflowManifest))

    @expression_libraries.borrowed()
    def run(self, input: Any = None, *, stubs: Mapping[str, Any] | None = None, **fields: Any) -> WorkflowTestResult:
        """Runs the workflow with the fields of a test file, and returns the result. A stub may also be a function from
        the task's input to its output, which may raise TaskError or BusinessError."""
        functions = {name: stub for name, stub in (stubs or {}).items() if callable(stub)}
        answers = {name: stub for name, stub in (stubs or {}).items() if name not in functions}
        scenario = scenario_of({"input": input, "stubs": answers, **fields})
        self._suite.check_stubs(scenario, stubs or ())
        return self._suite.run(scenario, functions)


class Suite:
    """Holds valid workflows, which can call each other."""

    def __init__(self, manifests: Iterable[WorkflowManifest]) -> None:
        """Compiles each workflow to a graph, and raises InvalidArgument if one fails or there is none."""
        self._graphs: dict[str, Graph] = {}
        self._namespaces: dict[str, str] = {}
        for manifest in manifests:
            compiled = compile_workflow(manifest.metadata, manifest.spec)
            if compiled.definition is None:  # this installation cannot check its expressions
                raise InvalidArgument(f"cannot test workflow/{manifest.metadata.name}: {compiled.violations[0]}")
            self._graphs[manifest.metadata.name] = Graph(compiled.definition)
            self._namespaces[manifest.metadata.name] = defaults.metadata_of(manifest.metadata).namespace
        if not self._graphs:
            raise InvalidArgument("there is no workflow to test", remedy="give a Workflow manifest or a BPMN file")

    def run(self, scenario: Scenario, functions: Mapping[str, Callable[[Any], Any]]) -> WorkflowTestResult:
        """Runs a scenario and checks its expectations. Raises InvalidArgument if it does not fit the workflow."""
        main, stubs = scenario.workflow or next(iter(self._graphs)), Stubs(scenario, functions)
        _require_known("workflow", [main], list(self._graphs))
        steps = step_ids(self._graphs, main)
        _require_known("previous", scenario.previous, steps)
        result = ScenarioRunner(self._graphs, main, self._namespaces[main], scenario, stubs).run()
        if not result.problems:
            result.problems.extend(results.unmet(scenario.expect, result))
        return result

    def check_stubs(self, scenario: Scenario, names: Iterable[str]) -> None:
        """Raises InvalidArgument for a stub that no task can take."""
        main, known = scenario.workflow or next(iter(self._graphs)), []
        for workflow, graph in self._graphs.items():
            for node in graph.definition.nodes:
                if (work := node.work) is None:
                    continue
                known.append(node.id if workflow == main else f"{workflow}/{node.id}")
                if work.executor in (Executor.WORKER, Executor.CALL) and work.type is not None:
                    if work.type.language is not Language.JSON:
                        return  # any name may be computed
                    known.append(json_values.decode(work.type.text))
        _require_known("stubs", names, known)


def _require_known(field: str, names: Iterable[str], known: list[str]) -> None:
    """Raises InvalidArgument, with a suggestion, for the first name that is not known."""
    for name in sorted(set(names) - set(known)):
        close = difflib.get_close_matches(name, known, 1)
        remedy = f"did you mean {close[0]}?" if close else f"use one of {', '.join(dict.fromkeys(known[:20]))}"
        raise InvalidArgument(f"{field}: {name[:70]!r} is not known", reason="InvalidTest", remedy=remedy)
