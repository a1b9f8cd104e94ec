"""A name prefix suffices for reading. A command that acts needs the full name, or prints its target."""

from __future__ import annotations

import pytest

from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

WEB = b"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {replicas: 1, containers: [{name: main, image: nginx}]}
"""


@pytest.fixture
def control(control: Control) -> Control:
    control.add_node("pi-1")
    control.add_node("pi-10")
    return control


def test_removing_a_node_a_second_time_removes_no_other(ctl: Ctl, control: Control) -> None:
    assert ctl("node", "remove", "pi-1", "--force").out == "node/pi-1 removed\n"
    again = ctl("node", "remove", "pi-1", "--force")
    assert (again.code, again.out) == (3, "")
    assert again.err == "error: node 'pi-1' was not found\nhint: did you mean 'pi-10'? Give its whole name\n"
    assert ctl("node", "remove", "pi-1", "--force", "--ignore-not-found").code == 0
    for words in ("cordon pi-1", "drain pi-1", "label node pi-1 a=b", "node taint pi-1 a:NoSchedule"):
        assert ctl(*words.split()).code == 3
    assert list(control.nodes) == ["pi-10"]
    assert not control.nodes["pi-10"].node.cordoned


def test_exec_with_an_id_prefix_prints_the_full_id(ctl: Ctl, control: Control) -> None:
    assert ctl("apply", "-f", "-", stdin=WEB).code == 0
    (replica,) = control.replicas
    whole = ctl("exec", replica, "--", "true").err
    assert ctl("exec", replica[:-2], "--", "true").err == f"in replica {replica}\n{whole}"
    assert ctl("exec", f"replica/{replica[:-2]}", "--", "true").err == f"in replica {replica}\n{whole}"
    assert ctl("exec", "web", "--", "true").err == whole, "a workload name is not an id prefix, so no id is printed"
    assert control.script.executed[-1].replica_id == replica
