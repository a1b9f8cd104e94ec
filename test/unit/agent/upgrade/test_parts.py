"""A node that has only some parts of its release fetches others when it needs them, and keeps them in an upgrade."""

from __future__ import annotations

import asyncio
import os
import shutil
from pathlib import Path

import pytest

from cloudless.agent.cli import add_parts
from cloudless.agent.parts import Parts
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import Unavailable
from cloudless.release import metadata, parts
from cloudless.release.installation import AGENT, parts_in
from cloudless.testing import devices
from cloudless.testing.devices import Device
from cloudless.testing.releases import divide, new_key

ARCH = metadata.this_architecture()


class Node:
    """It has installed only the node's part of version 1.0.0, and its coordinator has that release."""

    def __init__(self, tmp_path: Path) -> None:
        self._tmp_path, self._key = tmp_path, new_key(tmp_path)
        self.source = self.release("1.0.0")
        devices.install(tmp_path / "root", self.source, [AGENT])
        self.device = Device(tmp_path / "root")
        self.directory = self.device.installation.current.resolve()
        for name in parts.ALL[1:]:
            for folder in ("parts", "lib"):
                (self.directory / folder / name).unlink()
        self.parts = Parts(self.directory, self._read)
        self.requests = 0

    def release(self, version: str) -> Path:
        divide(directory := devices.release(self._tmp_path / version, self._key, version), self._key)
        return directory

    async def _read(self, request: pb.ReadReleaseRequest) -> pb.ReadReleaseResponse:
        assert request.release == metadata.load(self.source).id
        self.requests, wanted = self.requests + 1, request.range
        return pb.ReadReleaseResponse(data=(self.source / wanted.name).read_bytes()[wanted.offset :][: wanted.length])

    def has(self) -> set[str]:
        current = self.device.installation.current
        assert set(os.listdir(current / "lib")) == parts_in(current)
        return set(os.listdir(current / "lib"))


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


async def test_a_part_is_fetched_once_and_survives_an_upgrade(node: Node) -> None:
    told: list[str] = []
    await asyncio.gather(*(node.parts.ensure(parts.AWS, tell=lambda reason, _: told.append(reason)) for _ in range(3)))
    assert (node.has(), node.requests, told) == ({"node", "aws"}, 1, ["FetchingPart"])

    second = node.release("2.0.0")
    node.device.daemons[AGENT].stage_directory(second)
    staged_bytes = (node.device.installation.staging(AGENT) / "bundle").stat().st_size
    assert staged_bytes == sum(part.size_bytes for part in metadata.load(second).parts(ARCH, ["node", "aws"]))
    assert node.device.upgrade(second).outcome == "Installed"
    assert (node.has(), node.device.versions()) == ({"node", "aws"}, {"2.0.0"})


async def test_an_altered_part_is_refused_and_the_next_attempt_starts_again(node: Node) -> None:
    release = metadata.load(node.source)
    bundle, (part,) = node.source / release.bundle(ARCH).name, release.parts(ARCH, [parts.WASM])
    intact = bundle.read_bytes()
    bundle.write_bytes(intact[: part.offset + 4] + b"\xff\xff\xff\xff" + intact[part.offset + 8 :])  # gzip's time
    with pytest.raises(Unavailable, match=r"cannot fetch the part wasm .* signed size and SHA-256") as refused:
        await node.parts.ensure(parts.WASM)
    assert (refused.value.reason, node.has()) == ("PartMissing", {"node"})
    bundle.write_bytes(intact)
    await node.parts.ensure(parts.WASM)
    assert node.has() == {"node", "wasm"}


async def test_without_a_coordinator_only_a_missing_part_fails(node: Node, tmp_path: Path) -> None:
    await Parts(node.directory).ensure(parts.NODE)
    await Parts(tmp_path).ensure(parts.WASM)  # as an installation from source
    with pytest.raises(Unavailable, match="no coordinator is connected"):
        await Parts(node.directory).ensure(parts.WASM)


def test_a_release_without_parts_replaces_one_with_parts_and_the_next_one_is_complete(node: Node, tmp_path) -> None:
    assert node.device.upgrade(devices.release(tmp_path / "whole", new_key(tmp_path), "2.0.0")).outcome == "Installed"
    assert node.device.upgrade(node.release("3.0.0"), "r2").outcome == "Installed"
    assert node.has() == set(parts.ALL)


def test_the_updater_refuses_to_leave_a_role_without_its_parts(node: Node) -> None:
    node.device.daemons[AGENT].stage_directory(node.release("2.0.0"))
    node.device.daemons[AGENT].request("r1")
    (node.device.installation.units / "cloudless-coordinator.service").write_text("# 1.0.0\n")
    result = node.device.update()
    assert (result.outcome, result.retryable, node.device.versions()) == ("Refused", True, {"1.0.0"})
    assert "is not staged" in result.message


async def test_the_installer_adds_a_role_from_part_files_or_says_what_is_missing(node: Node, tmp_path: Path) -> None:
    release, source = metadata.load(node.source), tmp_path / "downloaded"
    source.mkdir()
    places = {"source": source, "installed": node.directory, "settings": tmp_path / "agent.yaml"}
    with pytest.raises(Unavailable, match="does not have it, and this machine is no node"):
        await add_parts.add(node.directory, roles=["coordinator"], **places)
    bundle = node.source / release.bundle(ARCH).name
    for part in release.parts(ARCH):
        (source / release.file_of(part).name).write_bytes(bundle.read_bytes()[part.offset :][: part.size_bytes])
    await add_parts.add(node.directory, roles=["coordinator"], **places)
    assert node.has() == set(parts.OF_ROLE["coordinator"])
    shutil.copy(bundle, source)
    await add_parts.add(node.directory, roles=["agent"], **places)
    assert node.has() == set(parts.ALL)
