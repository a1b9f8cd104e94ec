"""A set of assignments that is sent as a patch is the same signed set on the node."""

import random

import pytest

from cloudless.agent.state.assignment_patches import ReceivedSets
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.sessions import assignment_encoder
from cloudless.coordinator.sessions.assignment_signer import AssignmentSigner
from cloudless.core.model import AssignedVolume, Assignment
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.errors import Unauthenticated, Unavailable
from cloudless.testing.fakes.leased import NAME, Coordinator, grants
from cloudless.testing.identity import Fabric

SPEC = WorkloadSpec(containers=(Container("main", "image"),))


def replica(number, *, stopping=False):
    return Assignment(f"r{number:03}", "web", "default", 1, SPEC, stopping=stopping)


@pytest.fixture
def fabric(tmp_path):
    return Fabric(tmp_path)


def coordinator_of(fabric, *, patches):
    coordinator = Coordinator(fabric, fabric.clock)
    coordinator.granting = AssignmentSigner(coordinator.signer, NAME, fabric.clock, patches=patches)
    return coordinator


def test_every_patched_set_has_the_bytes_of_a_whole_one_and_verifies(fabric):
    rng, coordinator, received = random.Random(1), coordinator_of(fabric, patches=True), ReceivedSets()
    patched = 0
    for revision in range(1, 200):
        wanted = [replica(n, stopping=rng.random() < 0.1) for n in range(6) if rng.random() < 0.7]
        if revision % 10 == 0:
            rng.shuffle(wanted)
        volumes = [AssignedVolume(uid="v")] * rng.randrange(2)
        message = coordinator.grant(revision, *wanted, volumes=volumes)
        patched += bool(message.patch)
        received.complete(message)
        whole = pb.AssignmentList(
            assignments=[to_proto(each, pb.Assignment) for each in wanted],
            volumes=[to_proto(each, pb.AssignedVolume) for each in volumes],
        )
        assert (message.assignments, len(message.patch)) == (whole.SerializeToString(deterministic=True), 0)
        assert list(grants(fabric).granted(message).assignments) == wanted
    assert patched > 100


def test_one_change_encodes_and_sends_one_assignment(fabric, monkeypatch):
    coordinator, others = coordinator_of(fabric, patches=True), [replica(n) for n in range(0, 200, 2)]
    coordinator.grant(1, *others)
    encoded = []
    monkeypatch.setattr(assignment_encoder, "without_contents", lambda each: encoded.append(each) or each)
    message = coordinator.grant(2, *others[:50], replica(99), *others[50:])
    assert encoded == [replica(99)]
    assert not message.assignments
    assert sum(piece.ByteSize() for piece in message.patch) < 2 * to_proto(replica(99), pb.Assignment).ByteSize()


def test_an_older_agent_gets_whole_sets(fabric):
    coordinator = coordinator_of(fabric, patches=False)
    coordinator.grant(1, replica(1))
    message = coordinator.grant(2, replica(1), replica(2))
    assert not message.patch
    assert grants(fabric).granted(message).assignments == (replica(1), replica(2))


def test_a_patch_to_another_set_is_refused(fabric):
    coordinator, received = coordinator_of(fabric, patches=True), ReceivedSets()
    coordinator.grant(1, replica(1))
    message = coordinator.grant(2, replica(1), replica(2))
    with pytest.raises(Unavailable, match="previous assignments, which have 0"):
        received.complete(message)
    received.complete(coordinator_of(fabric, patches=True).grant(1, replica(3)))
    received.complete(message)
    with pytest.raises(Unauthenticated, match="do not match their signature"):
        grants(fabric).granted(message)
