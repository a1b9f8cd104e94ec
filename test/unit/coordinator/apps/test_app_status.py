"""What an app's status says about its nodes and volumes."""

import pytest

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.core.members import resources_in
from cloudless.coordinator.apps.core.status import app_status, apps_touched
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.outcome import Change
from cloudless.core.model import NodeState
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App, AppMember, AppRevision, AppSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB, using

KEY = (NAMESPACE, "shop")


@pytest.fixture
def fabric():
    fabric = SnapshotFabric("n1", "n2")
    fabric.do(PutApp(Metadata("shop", NAMESPACE), AppSpec()))
    fabric.declare("rows", VolumeSpec(GIB, "n1"))
    fabric.do(c.PutWorkload(Metadata("db", NAMESPACE, {APP: "shop"}), using("rows")))
    fabric.do(AddAppRevision(*KEY, AppRevision(1, members=(AppMember("Workload", "db"),))))
    assert status(fabric) == ("Running", "")
    return fabric


def status(fabric):
    found = app_status(fabric.state, fabric.state.table(App)[KEY], resources_in(fabric.state, NAMESPACE))
    return found.phase, found.message


@pytest.mark.parametrize("absence", [NodeState.UNREACHABLE, NodeState.LOST])
def test_an_app_is_degraded_while_its_node_is_away(fabric, absence):
    before = fabric.state
    fabric.set_state("n1", absence)
    phase, message = status(fabric)
    assert (phase, "n1" in message) == ("Degraded", True), message
    assert list(apps_touched(before, fabric.state, [Change("node", "n1")])) == [KEY]
    assert not list(apps_touched(before, before, [Change("node", "n1")]))
    fabric.set_state("n1", NodeState.READY)
    assert status(fabric) == ("Running", "")


def test_a_full_volume_is_named(fabric):
    fabric.fill("rows", GIB // 2)
    fabric.settle()
    assert status(fabric) == ("Running", "")
    fabric.fill("rows", GIB)
    fabric.settle()
    assert status(fabric) == ("Running", "volume rows is 100% full")
