"""The image that a machine selects from a multi-platform index."""

import platform

import pytest

from cloudless.agent.images.documents import choose_platform
from cloudless.agent.runtime.containerd.image_store.images import this_platform

PUBLISHED = ("amd64", "arm/v5", "arm/v6", "arm/v7", "arm64/v8", "386", "loong64", "ppc64le", "riscv64", "s390x")


def descriptor(name):
    architecture, _, variant = name.partition("/")
    return {
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "digest": f"sha256:{PUBLISHED.index(name):064x}",
        "size": 1,
        "platform": {"os": "linux", "architecture": architecture, "variant": variant},
    }


@pytest.mark.parametrize(
    ("machine", "best"),
    [
        ("x86_64", "amd64"),
        ("aarch64", "arm64/v8"),
        ("armv8l", "arm/v7"),
        ("armv7l", "arm/v7"),
        ("armv6l", "arm/v6"),
        ("armv5tel", "arm/v5"),
        ("i686", "386"),
        ("i586", "386"),
        ("loongarch64", "loong64"),
        ("riscv64", "riscv64"),
    ],
)
def test_a_machine_selects_the_newest_variant_that_it_can_run(machine, best, monkeypatch):
    monkeypatch.setattr(platform, "machine", lambda: machine)
    assert choose_platform([descriptor(name) for name in PUBLISHED], this_platform())[:1] == [descriptor(best)]
