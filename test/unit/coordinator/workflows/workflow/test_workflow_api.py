"""Versions, deletion, admission and BPMN files, through the CLI and a real coordinator."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace

from structlog.testing import capture_logs

from cloudless.api.v1 import workflow_pb2, workflow_pb2_grpc
from cloudless.testing.coordinator import failure_of, running_coordinator
from cloudless.testing.ctl import here
from cloudless.testing.workflow import bpmn

HEADER = "apiVersion: cloudless.dev/v1\nkind: Workflow\n"
POLICY = """apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: images}
spec: {rules: [{name: digest, effect: deny, images: {references: ["*"], requireDigest: true}}]}
"""


def workflow(step: str, labels: str = "{}") -> str:
    return f"{HEADER}metadata: {{name: w, labels: {labels}}}\nspec: {{steps: [{{name: a, {step}}}]}}\n"


async def test_workflow_lifecycle(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as coordinator, coordinator.channel() as channel:
        stub = workflow_pb2_grpc.WorkflowServiceStub(channel)

        async def ctl(*arguments: str, file: str = "", fails: bool = False) -> str:
            (tmp_path / "file").write_text(file)
            arguments += ("-f", str(tmp_path / "file")) if file else ()
            with capture_logs():
                fabric = SimpleNamespace(context_file=coordinator.admin_context)
                done = await asyncio.to_thread(here, fabric, *arguments, check=False)
            assert bool(done.returncode) is fails, done
            return done.stdout + done.stderr

        async def versions(**paging) -> tuple[list[tuple[int, bool, int]], str]:
            page = await stub.ListWorkflowVersions(workflow_pb2.ListWorkflowVersionsRequest(name="w", **paging))
            return [(each.generation, each.current, each.live_runs) for each in page.versions], page.next_page_token

        await ctl("apply", file=workflow("worker: {type: first}"))
        assert "configured" in await ctl("apply", file=workflow("worker: {type: first}", "{team: a}"))
        await ctl("run", "workflow/w")
        assert "+" in await ctl("diff", file=workflow("ai: {provider: llm, prompt: hi}"), fails=True)
        assert "no service of that name" in await ctl("apply", file=workflow("ai: {provider: llm, prompt: hi}"))
        assert "unchanged" in await ctl("apply", file=await ctl("get", "workflow", "w", "-o", "yaml"))
        newest, token = await versions(page_size=1)
        assert (newest, await versions(page_token=token)) == ([(2, True, 0)], ([(1, False, 1)], ""))
        first = await stub.GetWorkflowVersion(workflow_pb2.GetWorkflowVersionRequest(name="w", generation=1))
        assert (first.version.spec.steps[0].worker.type, first.version.author) == ("first", "user/admin")

        assert "paused" not in await ctl("get", "workflows")
        await ctl("workflow", "pause", "workflow/w")
        assert "- (paused)" in await ctl("get", "workflows")
        assert json.loads(await ctl("get", "workflows", "-o", "json"))["items"][0]["status"]["paused"]
        await ctl("workflow", "resume", "workflow/w")
        assert "paused" not in await ctl("get", "workflows")

        assert "has live runs: 1" in await ctl("delete", "workflow", "w", fails=True)
        await ctl("workflow", "cancel", "1")
        await ctl("delete", "workflow", "w")

        await ctl("apply", file=POLICY)
        job = workflow("job: {containers: [{name: c, image: busybox}]}")
        assert "spec.steps[0].job" in await ctl("apply", "--dry-run=server", file=job, fails=True)
        large = workflow_pb2.PutWorkflowRequest(metadata={"name": "w"}, spec={"description": "x" * 2**20})
        assert (await failure_of(stub.PutWorkflow(large))).reason == "DefinitionTooLarge"
        unchecked = workflow_pb2.PutWorkflowRequest(
            metadata={"name": "w"}, spec={"steps": [{"name": "a", "set_json": "{"}]}
        )
        assert (await failure_of(stub.PutWorkflow(unchecked))).reason == "InvalidSpec"

        process = bpmn.definitions(bpmn.service("ship"), process_id="Ship_Order")
        report = json.loads(await ctl("workflow", "validate", "-o", "json", file=process))
        assert report["items"][0]["requirements"] == ["run workers for the task types: ship"]
        assert await ctl("apply", file=process) == "workflow/ship-order created\n"
        assert "unchanged" in await ctl("apply", file=await ctl("get", "workflow", "ship-order", "-o", "yaml"))
        assert "Ship_Order" in await ctl("apply", file=process.replace("Ship_Order", "ship.order"), fails=True)
        assert "forEach" in await ctl("explain", "workflow", "--recursive")
