"""Compose files at the fabric: projects do not replace or delete each other's, and no port stays open unsaid."""

from __future__ import annotations

import pytest

from cloudless.testing.ctl import Ctl
from cloudless.testing.fake_control import FakeControl

SHOP = b"name: shop\nservices:\n  db: {image: 'postgres:16'}\n"
WIKI = b"name: wiki\nservices:\n  db: {image: 'mariadb:11'}\n"


@pytest.fixture
def control(control: FakeControl) -> FakeControl:
    control.add_node("n1")
    return control


def images(control: FakeControl) -> dict[str, str]:
    return {"/".join(key): each.spec.containers[0].image for key, each in control.workloads.items()}


@pytest.mark.parametrize("words", [["apply"], ["apply", "--dry-run=server"], ["delete"]])
def test_the_workload_of_another_project_is_left_alone(control: FakeControl, ctl: Ctl, words: list[str]) -> None:
    assert ctl("apply", "-f", "-", stdin=SHOP).code == 0
    outcome = ctl(*words, "-f", "-", stdin=WIKI)
    assert (outcome.code, outcome.out) == (1, "")
    done = "deleted" if words == ["delete"] else "applied"
    assert outcome.err == (
        "error: stdin:3: workload/db in namespace default belongs to the Compose project 'shop', not 'wiki'; "
        f"nothing was {done}\nhint: give each project a namespace of its own, such as -n wiki\n"
    )
    assert images(control) == {"default/db": "postgres:16"}


def test_a_project_is_updated_and_has_room_elsewhere(control: FakeControl, ctl: Ctl) -> None:
    assert ctl("apply", "-f", "-", stdin=SHOP).code == 0
    assert ctl("apply", "-f", "-", stdin=SHOP.replace(b":16", b":17")).out == "workload/db configured\n"
    assert ctl("-n", "wiki", "apply", "-f", "-", stdin=WIKI).code == 0
    assert images(control) == {"default/db": "postgres:17", "wiki/db": "mariadb:11"}
    assert ctl("delete", "-f", "-", stdin=SHOP).code == 0
    assert images(control) == {"wiki/db": "mariadb:11"}


def test_a_service_that_has_lost_its_ports_is_named(control: FakeControl, ctl: Ctl) -> None:
    web = b"services:\n  web: {image: 'web:1', ports: ['8080:80']}\n  api: {image: 'api:1', expose: [80]}\n"
    outcome = ctl("apply", "-f", "-", stdin=web)
    assert (outcome.code, outcome.err) == (0, "")
    without = web.replace(b", ports: ['8080:80']", b"")
    outcome = ctl("apply", "-f", "-", stdin=without)
    assert outcome.code == 0
    assert outcome.err == (
        "warning: service/web stays, although its Compose file gives it no ports any more, and every node still "
        "listens on 8080\nhint: cloudlessctl -n default delete service web\n"
    )
    assert ctl("delete", "-f", "-", stdin=without).err == outcome.err, "else nobody would know of it any more"
    assert ctl("delete", "service", "web").code == 0
    assert ctl("apply", "-f", "-", stdin=without).err == ""
