"""Artifacts on the coordinators' disks: copies, damage, a full disk and their end."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import artifacts
from cloudless.coordinator.workflows.artifacts import sweeper
from cloudless.coordinator.workflows.artifacts.copies import Copies
from cloudless.coordinator.workflows.artifacts.files import ArtifactFiles, scope_of
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.errors import InvalidArgument, NotFound, ResourceExhausted, Unavailable
from cloudless.testing.workflow.manifests import spec_of
from cloudless.testing.workflow.random_workflows import compiled
from cloudless.workflow.engine.model import graph

GOLDEN = Path(__file__).parents[3] / "golden" / "artifact-part-1.bin"
SCOPE = "7-" + "0" * 16
PUT, GET = pb.PutArtifactRequest(name="g/a", data=b"0123"), pb.GetArtifactRequest(name="g/a", offset=1, length=2)


class Cluster:
    def __init__(self, root):
        self.root, self.down = root, set()
        self.members = {name: self._member(name) for name in ("c1", "c2", "c3")}

    def _member(self, name):
        (self.root / name).mkdir()
        peers = SimpleNamespace(ids=lambda: sorted(self.members.keys() - {name}), use_artifact=self._use)
        return Copies(ArtifactFiles(self.root / name / "artifacts"), peers, SystemClock(), name=name)

    async def _use(self, name, request, *, timeout_s):
        if name in self.down:
            raise Unavailable("down")
        return await self.members[name].locally(request)

    def parts(self):
        return sorted(self.root.glob("*/artifacts/*/g/*"))


@pytest.mark.parametrize("down", ["c1", "c2", "c3"])
async def test_an_artifact_survives_the_loss_of_any_coordinator(tmp_path, down):
    cluster = Cluster(tmp_path)
    await cluster.members["c1"].put(SCOPE, PUT, is_input=True)
    assert len(cluster.parts()) == 2
    cluster.down.add(down)
    assert [await each.get(SCOPE, GET) for name, each in cluster.members.items() if name != down] == [b"12", b"12"]


async def test_a_damaged_copy_is_passed_over_and_a_deletion_reaches_all(tmp_path):
    cluster = Cluster(tmp_path)
    first = cluster.members["c1"]
    await first.put(SCOPE, PUT, is_input=True)
    cluster.parts()[0].write_bytes(cluster.parts()[0].read_bytes().replace(b"12", b"13"))
    assert await first.get(SCOPE, GET) == b"12"
    cluster.down = {"c2", "c3"}
    with pytest.raises(Unavailable):  # it is not known to be lost
        await first.get(SCOPE, GET)
    cluster.down = set()
    await cluster.members["c2"].delete(SCOPE, pb.DeleteArtifactsRequest(names=["g/a"]))
    assert cluster.parts() == []
    with pytest.raises(NotFound):
        await first.get(SCOPE, GET)


async def test_a_full_coordinator_stores_on_two_others_and_each_full_one_is_named(tmp_path, monkeypatch):
    cluster, full = Cluster(tmp_path), {"c1"}
    usage = lambda path: SimpleNamespace(total=100e9, free=1e9 if path.name in full else 50e9)  # noqa: E731
    monkeypatch.setattr(shutil, "disk_usage", usage)
    await cluster.members["c1"].put(SCOPE, PUT, is_input=True)
    assert [part.relative_to(tmp_path).parts[0] for part in cluster.parts()] == ["c2", "c3"]
    assert await cluster.members["c1"].get(SCOPE, GET) == b"12"
    full.add("c2")
    cluster.down.add("c3")
    with pytest.raises(ResourceExhausted, match=r"c1: .* 1.0 GB free.*; c2: "):
        await cluster.members["c1"].put(SCOPE, PUT, is_input=True)


def test_inputs_stop_before_results_and_both_leave_the_log_its_reserve(tmp_path, monkeypatch):
    files = ArtifactFiles(tmp_path / "artifacts")

    def fits(free_gb, is_input):
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=100e9, free=free_gb * 1e9))
        try:
            files.put(SCOPE, "g/a", 0, b"x", is_input=is_input)
        except ResourceExhausted:
            return False
        return True

    assert [fits(7, True), fits(5, True), fits(5, False), fits(3, False)] == [True, False, True, False]


@pytest.mark.parametrize(
    ("scope", "name"), [("..", "g/a"), (SCOPE, "../a"), (SCOPE, "g/a/b"), (SCOPE, ""), (SCOPE, "..")]
)
def test_a_name_cannot_leave_the_directory(tmp_path, scope, name):
    files = ArtifactFiles(tmp_path / "artifacts")
    for use in (lambda: files.put(scope, name, 0, b"x", is_input=False), lambda: files.delete(scope, [name])):
        with pytest.raises(InvalidArgument):
            use()


def test_a_part_of_format_1_opens(tmp_path):
    (tmp_path / SCOPE / "g").mkdir(parents=True)
    shutil.copy(GOLDEN, tmp_path / SCOPE / "g" / "a.3")
    assert ArtifactFiles(tmp_path).get(SCOPE, "g/a", 3, 0, 0) == b"a part"


def test_artifacts_go_with_their_workflow_or_when_nobody_collects_them():
    encoded = graph.encode(compiled(spec_of("a, set: {x: 1}")))
    idle, busy = (WorkflowVersion("n", name, 1, graph=encoded, live_runs=runs) for name, runs in (("a", 0), ("b", 1)))
    state = SimpleNamespace(table=lambda _: {1: idle, 2: busy})
    written = dict.fromkeys((scope_of(idle), scope_of(busy), SCOPE), 0.0)
    assert sweeper.unneeded(state, written, now_ms=29 * 86_400_000) == [SCOPE]
    assert sweeper.unneeded(state, written, now_ms=31 * 86_400_000) == sorted((SCOPE, scope_of(idle)))


@given(st.lists(st.lists(st.binary(max_size=9), max_size=3), max_size=4))
def test_each_content_is_read_back_from_the_parts(contents):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(artifacts, "PART_BYTES", 4)
        packer, parts, spans = artifacts.Packer("g/a"), {}, []
        for content in contents:
            parts |= dict(part for piece in content for part in packer.add(piece))
            spans.append(artifacts.Span.parse(str(packer.end_content())))
        parts |= dict(packer.rest())
        read = [b"".join(parts[part][at : at + length] for part, at, length in each.ranges()) for each in spans]
    assert read == [b"".join(each) for each in contents]


async def test_during_a_handover_a_part_needs_both_disks_and_is_not_taken_for_lost(tmp_path):
    cluster = Cluster(tmp_path)
    peers = SimpleNamespace(ids=lambda: ["c2"], use_artifact=cluster._use)
    leaving = Copies(ArtifactFiles(tmp_path / "c1/artifacts"), peers, SystemClock(), heir=lambda: "c2")
    inheriting = Copies(ArtifactFiles(tmp_path / "c3/artifacts"), peers, SystemClock(), is_inheriting=lambda: True)
    cluster.down = {"c2"}
    for call in (leaving.get(SCOPE, GET), inheriting.get(SCOPE, GET), leaving.put(SCOPE, PUT, is_input=False)):
        with pytest.raises(Unavailable):
            await call
    cluster.down = set()
    await leaving.put(SCOPE, PUT, is_input=False)  # although that peer has just failed
    assert len(cluster.parts()) == 2


async def test_a_client_learns_on_any_coordinator_what_a_node_wants_on_another(tmp_path):
    cluster, client = Cluster(tmp_path), pb.DirectOffer(certificate="0" * 64, token="t")
    await cluster.members["c1"].offer(SCOPE, client)
    assert cluster.members["c2"].board.offers(SCOPE, node="n") == [client]
    assert cluster.members["c2"].board.offers("8-" + "0" * 16, node="n") == []
    for name, is_wanted in (("g/a", False), ("g/b", True)):
        with pytest.raises(NotFound):
            await cluster.members["c2"].get(SCOPE, pb.GetArtifactRequest(name=name, part=3, is_wanted=is_wanted))
    assert await cluster.members["c1"].board.take_wanted(SCOPE, wait_ms=0) == [pb.WantedPart(name="g/b", part=3)]
    assert await cluster.members["c1"].board.take_wanted(SCOPE, wait_ms=0) == []
    with pytest.raises(InvalidArgument):
        await cluster.members["c1"].offer(SCOPE, pb.DirectOffer(certificate="0" * 64, token="t" * 20_000))
