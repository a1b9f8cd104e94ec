"""Defines the manifest of the Workflow kind."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from cloudless.core.violations import Violation
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.workflow.docs import DOCS
from cloudless.resources.workflow.model import WorkflowSpec


@dataclass(frozen=True, slots=True)
class WorkflowManifest(Document):
    spec: WorkflowSpec

    kind = registered("Workflow")
    field_docs = {
        "metadata": "Name, namespace and labels of the workflow.",
        "spec": "The steps or the BPMN process, and what starts its runs. Each change makes a new version.",
    }
    spec_docs = DOCS

    def violations(self) -> Iterable[Violation]:
        """Returns the violations from compiling the workflow, or none if libraries for that are missing."""
        from cloudless.resources.workflow.compiler import compile_workflow  # other manifests need not wait for it
        from cloudless.workflow.expressions.context import INSTALL_LIBRARIES

        violations = compile_workflow(self.metadata, self.spec).violations
        # A client without those libraries leaves the check to the coordinator, which compiles every workflow.
        return () if any(INSTALL_LIBRARIES in str(violation) for violation in violations) else violations
