"""The versions of secrets and of the image in a batch's key."""

import asyncio
import contextlib

from cloudless.batch import revisions
from cloudless.batch.model import MapOptions
from cloudless.coordinator.fsm.apply.imports import RecordImport
from cloudless.coordinator.workloads import image_resolution
from cloudless.ctl.app import App
from cloudless.testing.coordinator import running_coordinator


async def test_a_key_changes_with_a_secret_an_import_or_a_digest_and_not_without_an_answer(tmp_path, monkeypatch):
    digests = {}

    async def resolve(*_, only, **__):
        return {tag: digests[tag] for tag in only if tag in digests}, {}

    monkeypatch.setattr(image_resolution, "resolve_images", resolve)
    async with running_coordinator(tmp_path) as coordinator:
        with contextlib.closing(App(environment={"CLOUDLESS_CONFIG": str(coordinator.admin_context)})) as app:

            async def parts(**options):
                arguments = app.client.send, "default", MapOptions(**options), tmp_path / "journal"
                return await asyncio.to_thread(revisions.changed, *arguments)

            found = [await parts(secrets=["region"])]
            for value in (b"eu", b"eu", b"us"):
                await coordinator.call("PutSecret", metadata={"name": "region"}, type="Opaque", data={"REGION": value})
                found.append(await parts(secrets=["region"]))
            assert list(map(len, found)) == [0, 0, 0, 1]

            found = []
            for digit in "112":
                digest = f"sha256:{digit * 64}"
                record = RecordImport("example.org/tool:1", "amd64", digest, "", {digest: "amd64"})
                await coordinator.store.propose(record, actor="test")
                found.append(await parts(image="example.org/tool:1"))
            assert list(map(len, found)) == [0, 0, 1]

            found = []
            for answer in ({}, {"tool": "a"}, {}, {"tool": "b"}, {}, {"tool": "a"}):
                digests = answer
                found.append(await parts(image="tool"))
            assert found == [[], [], [], ["image tool b"], ["image tool b"], []]


async def test_a_key_changes_with_a_private_image_although_no_replica_has_its_pull_secret(tmp_path, monkeypatch):
    pushed = []

    async def resolve(backend, *_, only, **__):
        may_log_in = any(record.spec.image_pull_secrets for record in backend.state.workloads.values())
        return dict.fromkeys(only if may_log_in else (), pushed[-1]), {}

    monkeypatch.setattr(image_resolution, "resolve_images", resolve)
    async with running_coordinator(tmp_path) as coordinator:
        with contextlib.closing(App(environment={"CLOUDLESS_CONFIG": str(coordinator.admin_context)})) as app:
            arguments = app.client.send, "default", MapOptions(image="tool", pull_secrets=["login"]), tmp_path / "j"
            found = []
            for digest in "aab":
                pushed.append(digest)
                found.append(await asyncio.to_thread(revisions.changed, *arguments))
            assert found == [[], [], ["image tool b"]]
            assert not (await coordinator.call("ListWorkloads")).workloads
