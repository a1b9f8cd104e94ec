"""What the coordinator records of an import, and what a node that missed it then does."""

import asyncio
import io
import json
import tarfile

import pytest

from cloudless.agent.images.documents import digest_of
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.runtime.containerd.image_store.images import this_platform
from cloudless.agent.runtime.proot.images import Images
from cloudless.api.v1.session_pb2 import ImageInfo
from cloudless.config import RegistriesConfig
from cloudless.coordinator.fsm.apply.imports import RecordImport
from cloudless.coordinator.rpc.services.image.imported_images import ArchiveSummary, imported_as
from cloudless.core.spec import Container, ImagePullPolicy
from cloudless.errors import CloudlessError
from cloudless.testing.fakes.fabric_model import Fabric

NAME = "docker.io/library/app:1"
ARCH = this_platform().architecture


def config(version, arch=ARCH):
    return json.dumps({"architecture": arch, "rootfs": {"type": "layers", "diff_ids": []}, "author": version}).encode()


def manifest(version):
    described = {"digest": digest_of(config(version)), "size": len(config(version))}
    return json.dumps({"schemaVersion": 2, "config": described, "layers": []}).encode()


class World(Neighbours):
    """A node, with a coordinator's records and the documents that other nodes serve."""

    def __init__(self, directory):
        super().__init__()
        self.fabric, self.served, self.imported = Fabric(), [], self.ask
        self.images = Images(directory, RegistriesConfig(), spool=directory, now_ms=lambda: 1, neighbours=self)
        self.images.store.load()

    async def ask(self, reference):
        return imported_as(self.fabric.state, reference, ARCH)

    async def document(self, reference, digest, progress):
        return next((each for each in self.served if digest_of(each) == digest), None)

    def record(self, version, *, claimed=None, arch=ARCH, served=True):
        claimed = claimed or version
        configs = {digest_of(config(version, arch)): arch}
        self.fabric.apply(RecordImport(NAME, arch, digest_of(manifest(claimed)), "", configs))
        self.served += [manifest(claimed), config(claimed)] * served

    def start(self):
        """Returns the note and the manifest that would run. `Never` keeps the test away from any registry."""
        container = Container(image="app:1", image_pull_policy=ImagePullPolicy.NEVER)
        note = asyncio.run(self.images.pins.prepare(container, "", tell=lambda *_: None))
        return note, self.images.store.get(NAME).manifest


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def test_an_earlier_import_starts_with_a_note_until_a_node_can_supply_the_latest(world):
    world.record("1")
    assert world.start()[1] == digest_of(manifest("1"))
    world.record("2", served=False)
    note, digest = world.start()
    assert digest == digest_of(manifest("1"))
    assert note.startswith("started from an earlier import: this node missed the import of app:1")
    world.record("2")
    assert world.start()[1] == digest_of(manifest("2"))


def test_a_record_that_lags_does_not_replace_a_newer_import(world):
    world.record("2")
    world.start()
    world.fabric = Fabric()
    world.record("1")
    assert world.start() == ("", digest_of(manifest("2")))


def test_a_node_cannot_claim_other_content_for_an_import(world):
    world.record("1", claimed="forged")
    with pytest.raises(CloudlessError, match="does not describe the archive"):
        world.start()
    world.record("1")
    assert world.start()[1] == digest_of(manifest("1"))


@pytest.mark.parametrize(
    ("options", "reason", "said"),
    [
        ({"served": False}, "ImageMissing", "no other node can supply it"),
        ({"arch": "s390x"}, "PlatformMissing", "reached only s390x nodes"),
    ],
)
def test_the_status_says_why_no_node_can_supply_it(world, options, reason, said):
    world.record("1", **options)
    with pytest.raises(CloudlessError, match=said) as raised:
        world.start()
    assert raised.value.reason == reason


def test_only_names_of_the_archive_are_recorded():
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, data in (("c.json", config("1")), ("manifest.json", b'[{"RepoTags": ["app:1"]}]')):
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    summary, digest = ArchiveSummary(""), digest_of(manifest("1"))
    for at in range(0, buffer.tell(), 100):
        summary.feed(buffer.getvalue()[at : at + 100])
    claimed = [ImageInfo(reference=name, digest=digest) for name in ("app:1", "postgres:17")]
    expected = RecordImport(NAME, ARCH, digest, "", {digest_of(config("1")): ARCH})
    assert list(summary.records(ARCH, before=[], imported=claimed)) == [expected]
