"""`workflow build`, judged by the reader with which agents import archives. uv gets its wheel from a directory."""

from __future__ import annotations

import gzip
import io
import json
import os
import random
import shutil
import tarfile
import zipfile
from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd.image_store.archive import read_archive
from cloudless.agent.runtime.containerd.image_store.images import this_platform
from cloudless.ctl.commands.workflow.building.archive import write_archive
from cloudless.ctl.commands.workflow.building.base import python_of, read_base
from cloudless.dev.image import build_image
from cloudless.errors import InvalidArgument
from cloudless.testing.images.layered_image import Member, write_image
from cloudless.testing.soak import repetitions

PYTHON = "usr/lib/python3.12/os.py"


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("etl.py", "lib/ü.py", ".env", "__pycache__/etl.pyc", "venv/pyvenv.cfg"):
        (path := Path("code", name)).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(name)
    build_image(Path("base.tar"), "python:3", binaries=(), files={f"/{PYTHON}": ""}, user="7", env={"PYTHONPATH": "/x"})


def build(ctl, *more, directory="code", base="base.tar", tag="etl:1"):
    return ctl("workflow", "build", directory, "--base", base, "--tag", tag, *more)


def saved(path):
    """The image, its config, and the files of its last layer."""
    (image,) = read_archive(Path(path), platform=this_platform())
    with tarfile.open(path) as archive:
        layer = archive.extractfile(f"blobs/{image.layers[-1].digest.replace(':', '/')}")
        with tarfile.open(fileobj=layer) as files:
            content = {each.name: files.extractfile(each).read() for each in files if each.isreg()}
    return image, json.loads(image.config.data)["config"], content


def test_the_same_files_give_the_same_image_with_one_more_layer(ctl):
    first = build(ctl, "--save", "code/first.tar", "-o", "json")
    shutil.move("code/first.tar", ".")
    shutil.copytree("code", "elsewhere")
    os.utime("elsewhere/etl.py", (1, 1))
    os.chmod("elsewhere/etl.py", 0o600)
    Path("base.gz").write_bytes(gzip.compress(Path("base.tar").read_bytes()))
    assert build(ctl, "--save", "second.tar", directory="elsewhere", base="base.gz").code == 0
    assert Path("first.tar").read_bytes() == Path("second.tar").read_bytes()
    image, config, files = saved("first.tar")
    assert (image.names, len(image.layers), image.manifest.digest) == (("etl:1",), 2, json.loads(first.out)["digest"])
    assert list(files) == ["app/etl.py", "app/lib/ü.py"]
    assert (config["User"], config["WorkingDir"]) == ("7", "/app")
    assert "PYTHONPATH=/app:/app-packages:/x" in config["Env"]


def test_requirements_are_installed_for_the_python_of_the_base(ctl):
    write_image(Path("docker.tar"), "python:3", [Member(PYTHON)], config={})
    for python in ("cp311", "cp312"):
        with zipfile.ZipFile(f"tool-1-{python}-none-any.whl", "w") as wheel:
            wheel.writestr("tool.py", python)
            wheel.writestr("tool-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tool\nVersion: 1\n")
            wheel.writestr("tool-1.dist-info/WHEEL", f"Wheel-Version: 1.0\nTag: {python}-none-any\n")
            wheel.writestr("tool-1.dist-info/entry_points.txt", "[console_scripts]\ntool = tool:main\n")
            wheel.writestr("tool-1.dist-info/RECORD", "")
    Path("code/requirements.txt").write_text("--no-index\n--find-links ..\ntool==1\n")
    assert build(ctl, "--save", "out.tar", base="docker.tar").code == 0
    files = saved("out.tar")[2]
    assert files["app-packages/tool.py"] == b"cp312"
    assert files["app-packages/bin/tool"].startswith(b"#!/usr/bin/env python3\n")
    assert b"bin/tool" not in files["app-packages/tool-1.dist-info/RECORD"]


def test_image_is_imported_on_the_named_nodes(ctl, control):
    control.add_node("n1")
    control.add_node("n2")
    assert build(ctl, "--node", "n2").out.endswith("imported on n2\n")
    assert list(control.script.uploads) == ["n2"]


def test_refusals_name_their_cause_and_write_nothing(ctl):
    def refusal(*more, **options):
        done = build(ctl, "--save", "out.tar", *more, **options)
        assert done.code != 0
        assert not Path("out.tar").exists()
        return done.err

    assert "other than latest" in refusal(tag="etl")
    assert "is not an image archive" in refusal(base="code/etl.py")
    assert "no Linux image for riscv64" in refusal("--arch", "riscv64")
    build_image(Path("plain.tar"), "plain:1", binaries=())
    assert "has no Python" in refusal("-r", "code/etl.py", base="plain.tar")
    Path("code/link").symlink_to("../base.tar")
    assert "a link that leaves" in refusal()


def test_a_damaged_base_is_read_or_refused():
    whole, rng, refused = Path("base.tar").read_bytes(), random.Random(1), 0
    offsets = [at for at, byte in enumerate(whole) if byte]
    for _ in range(repetitions(1000)):
        damaged = bytearray(whole[: rng.choice((len(whole), len(whole), rng.choice(offsets) + 1))])
        damaged[rng.choice(offsets) % len(damaged)] = rng.choice(b'"[{0 \xff')
        try:
            image = read_base(io.BytesIO(damaged), "base", "")
            python_of(image)
            write_archive(Path("out.tar"), image, [Path("code/etl.py")], "etl:1")
        except InvalidArgument:
            refused += 1
    assert 0 < refused < repetitions(1000)
