"""The images of revisions: what an older agent is asked before a rollout, and what pruning must keep."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from cloudless.agent.images.holds import irreplaceable
from cloudless.agent.runtime_api import Image
from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.rpc.services.image.held_images import held_images
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.spec import Metadata
from cloudless.errors import Unavailable
from cloudless.resources.app.model import AppRevision
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.golden.workflow_runs import GRAPH


def test_kept_revisions_and_current_workflows_hold_their_images():
    fabric = Fabric()
    for tag in "12":
        fabric.put("web", service(image=f"web:{tag}"))
        spec = WorkflowSpec(steps=(WorkflowStep("all", steps=(WorkflowStep("one", job=service(image=f"job:{tag}")),)),))
        data = to_proto(spec, workflow_pb2.WorkflowSpec).SerializeToString()
        fabric.apply(PutWorkflow(Metadata("nightly", NAMESPACE), data, None, GRAPH))
    fabric.apply(PutApp(Metadata("down", NAMESPACE)))
    fabric.apply(AddAppRevision(NAMESPACE, "down", AppRevision(1, references=("app:1",))))
    assert held_images(fabric.state) == ["app:1", "job:2", "web:1", "web:2"]


@pytest.mark.parametrize("is_offline", [False, True])
async def test_a_node_keeps_the_held_images_that_no_registry_has(is_offline):
    built = f"{BUILT_REGISTRY}/web:1"

    async def images():
        return [Image(name, "", 0) for name in ("pulled", "imported", built, "unused")]

    async def was_pulled(name):
        return name in ("pulled", built)

    async def ask(names):
        if is_offline:
            raise Unavailable("no coordinator")
        return names[:-1]

    kept = await irreplaceable(SimpleNamespace(images=images, was_pulled=was_pulled), ask)
    assert kept == {"imported", built, *["unused"] * is_offline}
