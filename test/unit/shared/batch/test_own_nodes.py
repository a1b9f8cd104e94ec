"""An admin says once whose each node is, and no node can say it."""

import json
import ssl
from unittest.mock import Mock

import pytest

from cloudless.batch import own_nodes
from cloudless.batch.remote import Remote
from cloudless.core.model import DeviceInfo, Feature, Node, Role
from cloudless.core.nodes import own_machines
from cloudless.ctl.commands.machine import roles


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))


def settle(ctl, *answers):
    observer = Mock(confirm=Mock(side_effect=answers))
    own = own_nodes.settle(Remote(ctl.app().client.send, "default", "map-1"), observer)
    assert observer.confirm.call_count == len(answers)
    return own


def shown(ctl):
    return [line.split()[-1] for line in ctl("get", "nodes", "--no-headers").out.splitlines()]


def test_a_node_cannot_claim_it():
    device = DeviceInfo(labels=own_machines.label_for(own=True), features=(Feature("dedicated", True),))
    assert not own_machines.is_own(Node("n1", device=device))


def test_each_node_is_asked_about_until_there_is_an_answer_and_one_command_changes_that(ctl):
    for name in ("n1", "n2", "n3"):
        ctl.control.add_node(name)
    assert settle(ctl, True, False, None) == ["n1"]
    assert shown(ctl) == ["yes", "no", "-"]
    assert "cloudlessctl node own n3" in ctl("describe", "node", "n3").out
    assert settle(ctl, False) == settle(ctl) == ["n1"]
    assert ctl("node", "own", "n1", "--no").code == ctl("node", "own", "n2").code == 0
    assert shown(ctl) == ["no", "yes", "no"]


def test_only_an_admin_is_asked(ctl):
    ctl.control.add_node("n1")
    ctl.control.act_as("ann", (Role.OPERATOR, "*"))
    assert settle(ctl) == []


def test_this_computer_is_known_by_its_certificate(ctl, tmp_path):
    for name in ("n1", "n2"):
        ctl.control.add_node(name)
    serial = bytes.fromhex(ctl.control.nodes["n2"].node.certificate_serial)
    certificate = ssl.DER_cert_to_PEM_cert(b"0" + serial)
    (identity := tmp_path / ".local/state/cloudless-agent/agent/identity").mkdir(parents=True)
    (identity / "credentials.json").write_text(json.dumps({"certificate_chain": certificate * 2}))
    assert settle(ctl, None) == ["n2"]


def test_a_repeated_installation_marks_only_a_node_without_an_answer(ctl):
    ctl.control.add_node("n1")
    ctl.control.add_node("n2", labels=own_machines.label_for(own=False))
    for name in ("n1", "n2"):
        roles.mark_own(ctl.app(), name)
    assert shown(ctl) == ["yes", "no"]
