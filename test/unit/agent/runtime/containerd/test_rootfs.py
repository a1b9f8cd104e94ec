"""Reading an image's layers, and choosing and filling its volumes. No containerd here."""

import os
import stat

import pytest

from cloudless.agent.runtime.containerd.api import types_pb2
from cloudless.agent.runtime.containerd.volumes import image_volumes
from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.core.spec import Container, VolumeMount
from cloudless.errors import InvalidArgument


@pytest.fixture
def image(tmp_path):
    top, bottom = tmp_path / "top", tmp_path / "bottom"
    for directory in (top / "data", bottom / "data", bottom / "replaced", bottom / "deep/er"):
        directory.mkdir(parents=True)
    for file in (bottom / "data/low", bottom / "replaced/hidden", bottom / "deep/file", top / "replaced"):
        file.write_text(file.name)
    (tmp_path / "host").write_text("host")
    links = {"loop": "loop", "up": "../../../data", "absolute": "/deep/er", "host": str(tmp_path / "host")}
    for name, target in links.items():
        (top / name).symlink_to(target)
    return RootFilesystem([types_pb2.Mount(type="overlay", options=[f"lowerdir={top}:{bottom}"])])


@pytest.mark.parametrize(
    ("path", "found"),
    [
        ("/data/low", "bottom/data/low"),
        ("/up/low", "bottom/data/low"),
        ("/absolute/../file", "bottom/deep/file"),
        ("/replaced", "top/replaced"),
        ("/replaced/hidden", None),
        ("/loop", None),
        ("/host", None),
        ("/../host", None),
    ],
)
def test_paths_resolve_as_inside_the_container(image, tmp_path, path, found):
    entry = image.resolve(path)
    assert (entry and entry.paths[0]) == (found and tmp_path / found)


def test_an_interrupted_copy_is_repeated_without_set_id_bits(image, tmp_path):
    (tmp_path / "bottom/data/low").chmod(0o6755)
    seed = image_volumes.Seed("/data", tmp_path / "volume", tmp_path / "seeded/volume")
    (seed.volume / "left/over").mkdir(parents=True)
    image_volumes.fill(seed, image, first_id=0)
    assert os.listdir(seed.volume) == ["low"]
    assert stat.S_IMODE((seed.volume / "low").stat().st_mode) == 0o755


@pytest.mark.parametrize(
    ("volumes", "paths"),
    [
        (["/b/c", "/b/", "relative", "//b", "/../up"], ["/b", "/b/c", "/relative", "/up"]),
        (["/", "", "/sys/fs/cgroup", "/dev/shm", "/nul\0"], []),
        (["/srv/own", "/srv/own/below", "/srv/owner", "/srv"], ["/srv", "/srv/owner"]),
    ],
)
def test_which_volumes_of_an_image_get_a_directory(volumes, paths):
    container = Container(name="main", volume_mounts=(VolumeMount("own", "/srv/own"),))
    assert image_volumes.declared({"Volumes": dict.fromkeys(volumes)}, container) == paths


def test_too_many_volumes_are_refused():
    volumes = {f"/{number}": {} for number in range(image_volumes.IMAGE_VOLUMES_MAX + 1)}
    with pytest.raises(InvalidArgument, match="65 volumes, and the limit is 64"):
        image_volumes.declared({"Volumes": volumes}, Container(name="main"))
