"""A commit's images are built on the architecture that will run them."""

import pytest

from cloudless.coordinator.apps.git.plan import build_architecture
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata, Placement
from cloudless.resources.app.git import AppGitSource, AppGitState
from cloudless.resources.app.model import App, AppMember, AppRevision, AppSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, service

BUILT = f"built.cloudless.invalid/web@sha256:{'1' * 64}"


@pytest.mark.parametrize(
    ("running", "selector", "expected"),
    [
        ({}, {}, ""),
        ({}, {"hostname": "pi"}, "arm64"),
        ({}, {"arch": "riscv64"}, "riscv64"),
        ({"pi": "db:1"}, {}, "arm64"),
        ({"pi": "db:1", "vps": BUILT}, {}, "amd64"),
        ({"vps": BUILT}, {"arch": "arm64"}, "arm64"),
    ],
)
def test_the_build_follows_the_built_services(running, selector, expected):
    fabric = Fabric()
    fabric.join("pi", info=replace(device(), arch="arm64"))
    fabric.join("vps")
    for node, image in running.items():
        fabric.put(node, service(image=image, placement=Placement(node_selector={"node": node})))
    fabric.settle()
    app = App(
        Metadata("shop", NAMESPACE),
        AppSpec(git=AppGitSource("https://git.example/shop")),
        history=(AppRevision(members=tuple(AppMember("Workload", name) for name in running)),),
        git=AppGitState(build_for=selector),
    )
    assert build_architecture(fabric.state, app) == expected
