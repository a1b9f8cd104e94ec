"""A volume that was restored without its app belongs to the app that uses its name next."""

import pytest

from cloudless.changes import owners
from cloudless.changes.change import Change, Intent, Resource
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import VolumeSource

RESTORED = VolumeSpec(source=VolumeSource("import-1"))


def refusals(spec, labels, *, theirs=(), deleting=False):
    old = Resource("Volume", Metadata("shop-data", "default", dict(theirs)), spec)
    new = Resource("Volume", Metadata("shop-data", "default", labels), VolumeSpec())
    change = Change({old.key: old}, {new.key: new}, Intent(app=Metadata("shop", "default", labels)))
    return [each.remedy for each in owners.conflicts(change, deleting=deleting)]


@pytest.mark.parametrize("labels", [{COMPOSE_PROJECT: "shop"}, {}], ids=["Compose", "manifests"])
def test_it_is_adopted_but_neither_deleted_nor_taken_from_another_project(labels):
    assert not refusals(RESTORED, labels)
    assert refusals(RESTORED, labels, deleting=True)
    assert refusals(RESTORED, labels, theirs={COMPOSE_PROJECT: "blog"})


def test_the_hint_for_another_volume_does_not_lead_to_an_empty_one():
    (remedy,) = refusals(VolumeSpec(), {COMPOSE_PROJECT: "shop"})
    assert remedy.startswith("to use its data, add --take-over")
