"""The source distribution, the wheel built from it, and the programs of an installation without extras."""

import asyncio
import os
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from importlib import metadata
from pathlib import Path

import pytest

from cloudless.release import metadata as release_metadata
from cloudless.testing import installed
from cloudless.testing.console_client import console_client
from cloudless.testing.coordinator import running_coordinator

ROOT = Path(__file__).parents[2]
SHIPPED = ("config", "constraints", "deployments", "proto")
# Without a network, the bundle has no interpreter and no libraries. test/hosts/check_release.py builds a whole one.
BUILD = """
import sys
from cloudless.release import building
from cloudless.release.builder import bundle, packages
packages.pins = lambda _: []
bundle.Bundler._python = lambda _: [sys.executable]
print(building.ensure_release(["arm64"], for_servers=False))
"""

pytestmark = [pytest.mark.xdist_group("packaging"), pytest.mark.timeout(300)]


def build(kind: str, source: Path, into: Path) -> Path:
    code = f"from setuptools import build_meta; build_meta.build_{kind}({str(into)!r})"
    environment = {**os.environ, "CC": "/bin/false"}  # as on a device without a compiler
    done = subprocess.run([sys.executable, "-c", code], cwd=source, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    (made,) = into.iterdir()
    return made


@pytest.fixture(scope="module")
def sdist(tmp_path_factory) -> Path:
    """Unpacked. Built from a copy, because a build leaves files behind and reuses those of an earlier one."""
    scratch = tmp_path_factory.mktemp("sdist")
    ignored = shutil.ignore_patterns(
        ".*venv", ".git", ".demo", ".*_cache", "build", "*.egg-info", "__pycache__", "*.so", "node_modules"
    )
    shutil.copytree(ROOT, scratch / "source", symlinks=True, ignore=ignored)
    with tarfile.open(build("sdist", scratch / "source", scratch / "dist")) as archive:
        assert all(member.isfile() or member.isdir() for member in archive), "links may point out of the archive"
        subprocess.run(["tar", "-xf", str(archive.name), "-C", scratch], check=True)
    (unpacked,) = scratch.glob("cloudless-*")
    return unpacked


@pytest.fixture(scope="module")
def python(sdist, tmp_path_factory) -> Path:
    """Of a new virtual environment with the wheel and, linked from this one, only the packages that it requires."""
    scratch = tmp_path_factory.mktemp("installed")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", scratch / "venv"], check=True)
    (site,) = scratch.glob("venv/lib/*/site-packages")
    with zipfile.ZipFile(build("wheel", sdist, scratch / "dist")) as wheel:
        wheel.extractall(site)
    (ours,) = metadata.distributions(path=[str(site)])
    for needed in installed.distributions(ours.requires).values():
        files = {file for file in needed.files if file.parts[0] != ".."}
        # A directory without __init__.py, such as google/, may also hold the packages of extras.
        whole = {file.parent for file in files if file.name == "__init__.py"}
        for path in {next((each for each in reversed(file.parents) if each in whole), file) for file in files}:
            if not (site / path).exists():
                (site / path).parent.mkdir(parents=True, exist_ok=True)
                (site / path).symlink_to(needed.locate_file(path))
    installed.write_bytecode(ROOT / "cloudless", site / "cloudless")
    return scratch / "venv/bin/python"


def run(python: Path, code: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([python, "-I", "-c", code, *arguments], capture_output=True, text=True, timeout=120)


def test_the_sdist_holds_what_operators_need(sdist):
    wanted = [path.relative_to(ROOT) for name in SHIPPED for path in (ROOT / name).rglob("*") if path.is_file()]
    assert Path("constraints/constraints.txt") in wanted
    assert [path for path in wanted if not (sdist / path).is_file()] == []
    assert os.access(sdist / "deployments/install", os.X_OK)


def test_the_sdist_holds_the_sources_of_the_c_extensions(sdist):
    wanted = {path.name for name in ("agent", "coordinator", "cloudless") for path in (ROOT / name).rglob("*.[ch]")}
    assert {path.name for path in sdist.rglob("*.[ch]")} == wanted


def test_the_wheel_holds_the_data_files(python):
    (package,) = python.parents[1].glob("lib/*/site-packages/cloudless")
    for name in ("profiles/apparmor/cloudless-default", "dev/web.yaml", "coordinator/rpc/gateway/openapi.json"):
        assert (package / name).read_bytes() == (ROOT / "cloudless" / name).read_bytes()


def test_the_wheel_has_no_simulator_or_fake(python):
    (package,) = python.parents[1].glob("lib/*/site-packages/cloudless")
    assert not (package / "testing").exists()
    assert not (package.parent / "test").exists()


async def test_the_console_works_from_the_wheel(python, tmp_path):
    """Without extras, outside the checkout, and against a coordinator without an HTTP listener."""
    pages = ROOT / "cloudless/console/pages"
    async with running_coordinator(tmp_path, admin_context=tmp_path / "admin.yaml"):
        arguments = ("console", "--no-browser", "--config", str(tmp_path / "admin.yaml"))
        process = await asyncio.create_subprocess_exec(
            *(python, "-I", "-c", "from cloudless.ctl.main import main; main()", *arguments),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            cwd="/",
            env={},
        )
        try:
            line = (await process.stdout.readline()).decode()
            origin, key = re.fullmatch(r"(http://127\.0\.0\.1:\d+)/#key=(\S+)\n", line).groups()
            async with console_client(origin) as client:
                files = {f"/{path.relative_to(pages)}": path for path in pages.rglob("*") if path.is_file()}
                assert {"/index.html", "/third-party-licenses.txt"} <= set(files)
                for name, path in files.items():
                    async with client.request("GET", name) as answer:
                        assert await answer.read() == path.read_bytes(), name
                await client.log_in(key=key)
                assert "/v1/nodes" in (await client.json("GET", "/v1/openapi.json"))["paths"]
                await client.json("POST", "/console/manifests:apply", {"text": "services: {web: {image: 'web:1'}}"})
                assert len((await client.json("GET", "/v1/workloads"))["workloads"]) == 1
                invitation = await client.json("POST", "/console/join", {"archive": "file:///a.tar.gz"})
                assert invitation["qrCode"].startswith("data:image/svg+xml")
                assert (await client.json("GET", "/console/objects?bucket=none", status=404))["code"] == "not_found"
        finally:
            process.kill()
            await process.wait()


def test_the_wheel_builds_a_release_whose_first_part_has_only_the_agent(python, tmp_path, monkeypatch):
    monkeypatch.setenv("CLOUDLESS_RELEASE_KEY", str(tmp_path / "key.json"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    done = run(python, BUILD)
    assert done.returncode == 0, done.stderr
    release = release_metadata.load(directory := Path(done.stdout.strip()))
    assert (directory / "install").read_bytes() == (ROOT / "deployments/install").read_bytes()
    with (directory / release.bundle("arm64").name).open("rb") as bundle:
        node = bundle.read(release.parts("arm64")[0].size_bytes)
    listed = subprocess.run(["tar", "-tz"], input=node, capture_output=True, check=True).stdout.decode()
    names = {name.rpartition("site-packages/")[2] for name in listed.splitlines()}
    assert {"bin/cloudless-agent", "units/cloudless-agent.service", "cloudless/agent/overlay/fastpath.c"} <= names
    assert not {"bin/cloudlessctl", "cloudless/ctl/main.py", "cloudless/coordinator/main.py"} & names


def test_the_cli_works_without_extras(python):
    done = run(python, "from cloudless.ctl.main import main; main()", "--help")
    assert (done.returncode, done.stderr) == (0, "")
    assert "apply" in done.stdout
    # Commands import their modules when they run.
    every = (
        "import importlib, pkgutil, cloudless.ctl as ctl\n"
        "for module in pkgutil.walk_packages(ctl.__path__, 'cloudless.ctl.'): importlib.import_module(module.name)"
    )
    done = run(python, every)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("extra", ["agent", "coordinator"])
def test_a_daemon_names_its_extra_in_one_line(python, extra):
    done = run(python, f"import sys; from cloudless.{extra}.main import main; sys.exit(main())", "--help")
    assert (done.returncode, done.stdout) == (1, "")
    (line,) = done.stderr.splitlines()
    assert line.startswith(f"cloudless-{extra}: ")
    assert line.endswith(f"pip install 'cloudless[{extra}] @ URL-OF-THE-WHEEL'")
