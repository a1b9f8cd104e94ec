"""A real release of this checkout: `make test-hosts ONLY=release`. Needs PyPI, conda-forge and qemu-user-static."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.release import building, metadata, signing
from cloudless.testing.releases import variant

pytestmark = pytest.mark.timeout(1800)
ROOT = Path(__file__).parents[2]
PROBE = """
import sqlite3, ssl, sys, zoneinfo
import cloudless.agent.assembly, cloudless.coordinator.assembly, cloudless.ctl.main
import cloudless.api.v1._codec
import aioquic.quic.connection, anycrc, blake3, pip, pyeclib.ec_iface, pyfastcdc, re2, uvloop, wasmtime, xxhash
import botocore.session, ctypes, importlib.util
from cloudless import build
from cloudless.agent.overlay import fastpath
from cloudless.coordinator.rpc.http2 import session
from cloudless.workflow.expressions.cel import syntax
assert not fastpath.why_unavailable(), fastpath.why_unavailable()
assert not session.why_not(), session.why_not()
ctypes.CDLL(importlib.util.find_spec("cloudless.coordinator.wal._syncer").origin).syncer_serve
assert syntax.parse("1 + 2").kind == "call"
assert ssl.create_default_context().cert_store_stats()["x509_ca"] > 50
zoneinfo.ZoneInfo("Europe/Berlin")
botocore.session.Session().get_service_model("s3")
mapped = open("/proc/self/maps").read()
assert all(f"{sys.prefix}/lib/{name}" in mapped for name in ("libcrypto", "libnghttp2")), mapped
print(build.version())
"""
NODE_PROBE = """
import importlib.util, sqlite3, ssl
import cloudless.agent.main, cloudless.agent.assembly, cloudless.agent.overlay.mesh, cloudless.agent.overlay.upnp
import cloudless.agent.steps.batches.runner, cloudless.agent.storage.s3.gateway, cloudless.release.updater.__main__
for name in ("cloudless.coordinator", "cloudless.ctl", "botocore", "textual", "numpy"):
    assert importlib.util.find_spec(name) is None, name
print(cloudless.build.version())
"""


def output(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def built():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CLOUDLESS_RELEASE_KEY", str(ROOT / "build/hosts/release-key.json"))
        yield building.ensure_release(metadata.ARCHITECTURES, print, sdist=True)


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tools")
    pins = ROOT / "constraints/constraints.txt"
    output(sys.executable, "-m", "venv", directory)
    output(directory / "bin/pip", "install", "--no-compile", "-c", pins, "uv", "cyclonedx-python-lib[json-validation]")
    return directory / "bin"


@pytest.fixture
def unpack(tmp_path):
    def unpacked(directory, architecture):
        (tree := tmp_path / "a release").mkdir()
        output("tar", "-xzf", directory / metadata.load(directory).bundle(architecture).name, "-C", tree)
        return tree

    yield unpacked
    shutil.rmtree(tmp_path)


def test_the_release_is_complete_and_is_reused(built):
    release = metadata.load(built)
    assert sorted(name.removeprefix(f"cloudless-{release.version}") for name in release.files) == [
        *("-linux-amd64.tar.gz", "-linux-arm64.tar.gz", "-py3-none-any.whl", ".cdx.json", ".tar.gz"),
        *(f"cloudless_client-{release.version}-py3-none-any.whl", "install"),
    ]
    output("sha256sum", "-c", "SHA256SUMS", cwd=built)
    assert building.ensure_release(["arm64"]) == built


@pytest.mark.parametrize("architecture", metadata.ARCHITECTURES)
def test_a_bundle_loads_its_native_code_and_does_not_change(built, unpack, architecture):
    tree = unpack(built, architecture)
    python = [tree / "bin/python"]
    if architecture == "arm64":
        python = [shutil.which("qemu-aarch64-static"), "-L", "/usr/aarch64-linux-gnu", tree / "bin/python3.14"]
    assert output(*python, "-c", PROBE, env={}, cwd="/").strip() == metadata.load(built).build
    assert output("find", tree, "-type", "f", "-newermt", "2001-01-01") == ""


def test_a_node_downloads_and_installs_little(built, tmp_path):
    release = metadata.load(built)
    with (built / release.bundle("amd64").name).open("rb") as bundle:
        node = bundle.read(release.parts("amd64")[0].size_bytes)
    subprocess.run(["tar", "-xz", "-C", tmp_path], input=node, check=True)
    assert len(node) <= 0.4 * 152e6
    assert int(output("du", "-sB1", tmp_path).split()[0]) <= 0.4 * 489e6
    assert output(tmp_path / "bin/python", "-c", NODE_PROBE, env={}, cwd="/").strip() == release.build
    shutil.rmtree(tmp_path)


def test_a_variant_reports_its_build_through_a_link(built, unpack, tmp_path):
    key = signing.ensure_key(tmp_path / "key.json")
    derived = variant(built, tmp_path / "variant", key, version="9.9.9", files={"cloudless/added.py": b""})
    (tmp_path / "current").symlink_to(tree := unpack(tmp_path / "variant", "amd64"))
    assert output(tmp_path / "current/bin/cloudless-agent", "--version").split()[1] == derived.build
    assert output(tmp_path / "current/bin/python", "-c", "import sys; print(sys.prefix)").strip() == str(tree)


def test_the_sbom_is_valid_and_lists_both_bundles(built, tools):
    [path] = built.glob("*.cdx.json")
    validate = """
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
sys.exit(JsonStrictValidator(SchemaVersion.V1_6).validate_str(open(sys.argv[1]).read()))
"""
    output(tools / "python", "-c", validate, path)
    listed = {(c["name"], p["value"]) for c in json.loads(path.read_text())["components"] for p in c["properties"]}
    assert listed >= {(name, each) for name in ("python", "openssl", "grpcio") for each in metadata.ARCHITECTURES}


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_the_core_extras_have_wheels_for_musl(tools, machine):
    resolve = [tools / "uv", "--system-certs", "pip", "compile", "pyproject.toml", "-c", "constraints/constraints.txt"]
    resolve += ["--extra=agent-core", "--extra=coordinator-core", "--extra=tracing", "--only-binary=:all:"]
    assert "grpcio==" in output(*resolve, f"--python-platform={machine}-unknown-linux-musl", cwd=ROOT)


def test_the_clients_pins_have_wheels_for_the_x64_python_of_windows(tools):
    """Windows on ARM uses that Python too, because gRPC has no wheel for it."""
    resolve = [tools / "uv", "--system-certs", "pip", "compile", "pyproject.toml", "-c", "constraints/constraints.txt"]
    resolve += ["--extra=host", "--only-binary=:all:", "--python-version=3.14"]
    assert "grpcio==" in output(*resolve, "--python-platform=x86_64-pc-windows-msvc", cwd=ROOT)


@pytest.mark.parametrize("python", ["3.11", "3.14"])
@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_the_pins_have_wheels_for_macs(tools, machine, python, monkeypatch):
    monkeypatch.setenv("MACOSX_DEPLOYMENT_TARGET", "13.0")
    resolve = [tools / "uv", "--system-certs", "pip", "compile", "pyproject.toml", "-c", "constraints/constraints.txt"]
    resolve += ["--extra=dev", "--only-binary=:all:", f"--python-version={python}"]
    assert "grpcio==" in output(*resolve, f"--python-platform={machine}-apple-darwin", cwd=ROOT)
