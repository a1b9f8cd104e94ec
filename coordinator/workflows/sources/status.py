"""Reports whether a workflow's import is stale, and where its images are."""

from cloudless.airflow_runtime import layout
from cloudless.api.v1 import workflow_source_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core import image_copies
from cloudless.coordinator.workflows.core.records import StoredWorkflow
from cloudless.core.secret import SecretRecord
from cloudless.resources.configmap.model import ConfigMap
from cloudless.resources.workflow.airflow import imports
from cloudless.workflow.step_jobs import EARLY_VARIABLE


class Sources:
    """Describes the sources of workflows in one state. It reads each namespace's settings once."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._settings: dict[str, imports.Settings] = {}

    def stale_settings(self, namespace: str, name: str) -> list[str]:
        """Returns the settings that have changed since the workflow's import, or none without an import."""
        workflow = self._state.table(StoredWorkflow).get((namespace, name))
        text = workflow.metadata.annotations.get(imports.ANNOTATION) if workflow else None
        record = imports.decoded(text) if text else None
        return imports.changed(record, self._settings_of(namespace)) if record else []

    def of(self, namespace: str, name: str) -> pb.WorkflowSource | None:
        """Returns a workflow's stale settings and image copies, or None if there is nothing to report."""
        found = pb.WorkflowSource(stale_settings=self.stale_settings(namespace, name))
        record, workflow = (
            image_copies.record_of(self._state, namespace, name),
            self._state.table(StoredWorkflow).get((namespace, name)),
        )
        # Decoding each spec would be slow. Newer tasks that mount the workspace all start early.
        spec = workflow.spec if workflow else b""
        found.copies_files = layout.ROOT.encode() in spec and EARLY_VARIABLE.encode() not in spec
        for image, copies in record.images.items() if workflow and workflow.version == record.uid else ():
            nodes = image_copies.living(self._state, copies.nodes)
            lost = [node for node in copies.nodes if node not in nodes and node in self._state.nodes]
            at_risk = len(nodes) < (1 if copies.is_alone else 2)
            found.images.add(reference=image, nodes=nodes, lost_nodes=lost, at_risk=at_risk)
        return found if found.stale_settings or found.copies_files or found.images else None

    def needing_attention(self, namespace: str, name: str) -> pb.WorkflowSource | None:
        """Returns the workflow's source if it is stale, copies files or has an image at risk, else `None`."""
        found = self.of(namespace, name)
        if found and (found.stale_settings or found.copies_files or any(image.at_risk for image in found.images)):
            return found
        return None

    def _settings_of(self, namespace: str) -> imports.Settings:
        """Returns the namespace's config maps and secrets that imports depend on, cached per namespace."""
        if namespace not in self._settings:
            maps, secrets = self._state.table(ConfigMap), self._state.table(SecretRecord)
            self._settings[namespace] = imports.Settings(
                {name: maps[namespace, name].spec.data for name in imports.CONFIG_MAPS if (namespace, name) in maps},
                {name: secrets[namespace, name].secret for name in imports.PREFIXES if (namespace, name) in secrets},
            )
        return self._settings[namespace]
