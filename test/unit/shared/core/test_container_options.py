"""`init`, `shmSize`, `fromImage` and `requireLimits`: how Compose asks for them, and which nodes qualify."""

import pytest
import yaml

from cloudless.core.model import Feature
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import Disruption, EphemeralVolume, Placement, Volume
from cloudless.manifest import Source, parse
from cloudless.testing.fakes.fabric_model import Fabric, device, service


def compose(**fields):
    return parse([Source("compose.yaml", yaml.safe_dump({"services": {"web": {"image": "web:1", **fields}}}))])


@pytest.mark.parametrize("size", ["256mb", "256M", 2**28])
def test_compose_init_and_shm_size(size):
    spec = compose(init=True, shm_size=size).manifests[0].spec
    assert (spec.containers[0].init, spec.shm_size_bytes) == (True, 2**28)


def test_an_anonymous_volume_is_filled_from_the_image_and_a_tmpfs_is_not():
    volumes = [
        "/short",
        {"type": "volume", "target": "/long"},
        {"type": "volume", "target": "/nocopy", "volume": {"nocopy": True}},
        {"type": "tmpfs", "target": "/memory"},
    ]
    spec = compose(volumes=volumes, tmpfs="/run").manifests[0].spec
    assert [volume.persistent.start_empty for volume in spec.volumes[:3]] == [False, False, True]
    assert [volume.ephemeral.from_image for volume in spec.volumes[3:]] == [False, False]


@pytest.mark.parametrize(
    ("fields", "words"),
    [({"shm_size": "big"}, "'big' is not a size"), ({"shm_size": "1g", "ipc": "host"}, "/dev/shm is the node's")],
)
def test_a_size_that_cannot_be_honoured_is_refused(fields, words):
    (problem,) = compose(**fields).problems
    assert words in str(problem)


PLAIN = defaults.spec_of(service(disruption=Disruption(offline_grace_ms=30_000)))


@pytest.mark.parametrize(
    ("changes", "feature"),
    [
        ({"containers": (replace(PLAIN.containers[0], init=True),)}, "containerd.init"),
        ({"shm_size_bytes": 2**28}, "containerd.shm-size"),
        ({"volumes": (Volume("data", EphemeralVolume(from_image=True)),)}, "containerd.volume-from-image"),
        ({"placement": Placement(require_limits=True)}, "containerd.memory-limit"),
    ],
)
def test_an_option_needs_a_node_that_has_its_feature(changes, feature):
    def node(available):
        others = (Feature("containerd.volumes", True), Feature("containerd.pids-limit", True))
        return replace(device(), features=(*others, Feature(feature, available, "not here")))

    spec = replace(PLAIN, **changes)
    fabric = Fabric()
    fabric.join("without", info=node(False))
    fabric.put("plain", PLAIN)
    fabric.put("web", spec)
    fabric.settle()
    assert (fabric.places("plain"), fabric.places("web")) == (["without"], [])
    assert f"{feature} is not available: not here" in str(fabric.replicas("web")[0].placement)
    fabric.join("with", info=node(True))
    fabric.settle()
    assert fabric.places("web") == ["with"]
