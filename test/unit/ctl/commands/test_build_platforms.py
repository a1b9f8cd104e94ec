"""`build:` makes an image for the nodes that will run it, with a docker that records its builds."""

import platform
from pathlib import Path

import pytest
import yaml

from cloudless.api.v1.convert import to_proto
from cloudless.core.replacing import replace
from cloudless.ctl.commands.image import compose_builds
from cloudless.manifest.built_images import PinnedImage
from cloudless.testing.fakes.volume_fabric import lender

# It builds for $OWN unless it is given a platform, and for others only with $EMULATOR.
DOCKER = """#!/bin/sh
cd "${0%/*}"
case $1 in
  build)
    arch=$OWN
    for each; do
      case $each in --platform=*) arch=${each#*linux/} ;; --iidfile=*) id=${each#*=} ;; esac
    done
    echo "$arch" >>builds
    [ "$arch" = "$OWN" ] || [ -n "$EMULATOR" ] || exit 1
    echo 0123 >"$id" ;;
  image) tail -n 1 builds | cut -d/ -f1 ;;
esac
"""


class Laptop:
    def __init__(self, ctl, control, directory: Path, monkeypatch):
        self.ctl, self.control, self.directory, self.monkeypatch = ctl, control, directory, monkeypatch
        self.environment = {"CLOUDLESS_BUILDER": str(directory / "docker"), "PATH": "/usr/bin:/bin", "EMULATOR": "1"}
        (directory / "docker").write_text(DOCKER)
        (directory / "docker").chmod(0o755)
        (directory / "builds").touch()
        (directory / "Dockerfile").touch()

        def distribute(app, builder, build, image, archive):
            return PinnedImage(f"built.cloudless.invalid/web@sha256:{'1' * 64}", image.architecture)

        monkeypatch.setattr(compose_builds, "_distribute", distribute)

    def on(self, machine, builder, **nodes):
        self.monkeypatch.setattr(platform, "machine", lambda: machine)
        self.environment["OWN"] = builder
        for name, stated in nodes.items():
            self.control.add_node(name)
            with self.control.node(name) as agent:
                agent.device.arch = stated.partition("/")[0]
                agent.device.features.add(name="images.platform", available=True, detail=f"linux/{stated}")

    def apply(self, **service):
        project = {"name": "shop", "services": {"web": {"build": ".", **service}}}
        if "volumes" in service:
            project["volumes"] = {"data": {"external": True}}
        (file := self.directory / "compose.yaml").write_text(yaml.safe_dump(project))
        self.ctl.environment |= self.environment
        return self.ctl("apply", "-f", str(file))

    @property
    def builds(self):
        return (self.directory / "builds").read_text().split()


@pytest.fixture
def laptop(ctl, control, tmp_path, monkeypatch):
    return Laptop(ctl, control, tmp_path, monkeypatch)


ON_PI = {"deploy": {"placement": {"constraints": ["node.hostname == pi"]}}}
MIXED = {"pi": "arm64/v8", "vps": "amd64"}


@pytest.mark.parametrize(
    ("machine", "builder", "nodes", "service", "builds"),
    [
        ("arm64", "arm64", {"vps": "amd64"}, {}, ["amd64"]),
        ("AMD64", "amd64", {"zero": "arm/v6", "two": "arm/v7"}, {}, ["arm/v6"]),
        ("x86_64", "amd64", MIXED, {}, ["amd64"]),
        ("x86_64", "amd64", MIXED, ON_PI, ["arm64"]),
        ("x86_64", "arm64", {"vps": "amd64"}, {}, ["arm64", "amd64"]),  # a remote builder
    ],
)
def test_an_image_is_built_for_its_nodes(laptop, machine, builder, nodes, service, builds):
    laptop.on(machine, builder, **nodes)
    done = laptop.apply(**service)
    assert (done.code, laptop.builds) == (0, builds), done.err
    assert [bool(each.node_id) for each in laptop.control.replicas.values()] == [True]


def test_a_service_stays_on_its_architecture_when_another_machine_builds(laptop):
    laptop.on("aarch64", "arm64", **MIXED)
    laptop.apply()
    laptop.on("x86_64", "amd64")
    laptop.apply()
    assert laptop.builds == ["arm64", "arm64"]


def test_an_image_is_built_for_the_node_of_its_volume(laptop):
    laptop.on("x86_64", "amd64", **MIXED)
    with laptop.control.node("pi") as agent:
        agent.device.CopyFrom(to_proto(replace(lender(), arch="arm64"), type(agent.device)))
    assert laptop.ctl("volume", "create", "data", "--node", "pi").code == 0
    laptop.apply(volumes=["data:/data"])
    assert laptop.builds == ["arm64"]


def test_a_global_service_names_the_nodes_that_it_leaves_out(laptop):
    laptop.on("x86_64", "amd64", **MIXED)
    assert "will not run on pi" in laptop.apply(deploy={"mode": "global"}).err


@pytest.mark.parametrize(
    ("service", "builds", "words"),
    [({}, ["arm64"], "needs an emulator"), ({"platform": "linux/amd64"}, [], "the ready nodes are linux/arm64")],
)
def test_an_impossible_build_is_explained_and_nothing_is_applied(laptop, service, builds, words):
    laptop.on("x86_64", "amd64", pi="arm64/v8")
    laptop.environment["EMULATOR"] = ""
    done = laptop.apply(**service)
    assert (done.code != 0, laptop.builds, laptop.control.workloads) == (True, builds, {})
    assert words in done.err
