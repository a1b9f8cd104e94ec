"""The release builder's pins, downloads and packing. test_packaging.py and check_release.py run it whole."""

import gzip
import hashlib
import io
import random
import re
import subprocess
import tarfile
import tomllib
import zipfile
from types import SimpleNamespace

import filelock
import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from cloudless.errors import FailedPrecondition
from cloudless.release import building, checkout, metadata, parts
from cloudless.release.builder import bundle, packages, stripping
from cloudless.release.builder.packages import MACHINES, PACKAGES, PYTHON, Pin
from cloudless.testing.missing import require_program


@pytest.mark.parametrize("architecture", metadata.ARCHITECTURES)
def test_the_bundle_has_every_requirement_at_the_tested_version(architecture):
    """If this fails, run `python -m cloudless.release.builder.lock`, as scripts/refresh-constraints does."""
    system = {"sys_platform": "linux", "platform_machine": MACHINES[architecture], "python_version": PYTHON}

    def applying(texts):
        found = map(Requirement, texts)
        return {canonicalize_name(each.name): each for each in found if not each.marker or each.marker.evaluate(system)}

    project = tomllib.loads(checkout.beside("pyproject.toml").read_text())["project"]
    extras = [
        project["optional-dependencies"][name] for name in ("agent-core", "coordinator-core", "expressions", "tracing")
    ]
    tested = applying(checkout.beside("constraints/constraints.txt").read_text().splitlines()[1:])
    pins = {pin.name: pin for pin in packages.pins(architecture) if not pin.is_conda}
    assert set(applying(sum(extras, project["dependencies"]))) - set(pins) == set(parts.FETCHED_ON_USE)
    assert [name for name, pin in pins.items() if pin.purl.partition("@")[2] not in tested[name].specifier] == []
    assert all(pins[name].part == part for part, names in parts.OPTIONAL.items() for name in names)


def test_a_download_without_its_pinned_digest_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(packages, "_ATTEMPTS", 1)
    (source := tmp_path / "a.whl").write_bytes(b"other")
    pin = Pin("a", "", parts.NODE, "a.conda", hashlib.sha256(b"right").hexdigest(), 5)
    with pytest.raises(FailedPrecondition, match="pinned SHA-256"):
        packages.download(pin, source.as_uri(), tmp_path / "copy")
    assert not (tmp_path / "copy").exists()
    source.unlink()
    with pytest.raises(FailedPrecondition, match=re.escape(f"cannot download {source.as_uri()}")):
        packages.download(pin, source.as_uri(), tmp_path / "copy")


@pytest.mark.parametrize("libdeflate", [packages.libdeflate, None], ids=["libdeflate", "zlib"])
def test_a_segment_has_a_wheels_files_whether_or_not_their_compression_is_reused(tmp_path, monkeypatch, libdeflate):
    monkeypatch.setattr(packages, "libdeflate", libdeflate)
    files = {"a/small.py": b"x = 1\n", "a/large.so": random.Random(1).randbytes(2**18), "a/empty": b""}
    with zipfile.ZipFile(tmp_path / "a.whl", "w", zipfile.ZIP_DEFLATED) as wheel:
        for name, data in {**files, "a/types.pyi": b"", "a-1.data/scripts/a": b""}.items():
            wheel.writestr(name, data)
    members = list(packages.members(Pin("a", "", parts.NODE, "a.whl", "", 0), tmp_path / "a.whl"))
    assert [bool(member.gzipped) for member in members] == [False, True, False]
    with tarfile.open(fileobj=io.BytesIO(gzip.decompress(b"".join(bundle._packed(members))))) as archive:
        unpacked = {each.name: archive.extractfile(each).read() for each in archive}
    assert unpacked == {f"{PACKAGES}/{name}": data for name, data in files.items()}


def test_a_program_runs_without_its_debug_information(tmp_path):
    require_program("cc")
    program = tmp_path / "program"
    source = b'#include <stdio.h>\nint main(void) { puts("works"); }\n'
    subprocess.run(["cc", "-g3", "-xc", "-", "-o", program], input=source, check=True)
    whole = program.read_bytes()
    program.write_bytes(stripped := stripping.without_debug_information(whole))
    assert (b"_STDIO_H" in whole, b"_STDIO_H" in stripped, len(stripped) < len(whole)) == (True, False, True)
    assert subprocess.run([program], capture_output=True).stdout == b"works\n"
    listed = subprocess.run(["readelf", "--syms", program], capture_output=True, text=True)
    assert (" main\n" in listed.stdout, listed.stderr) == (True, "")


def test_pip_fetches_the_wheels_that_cannot_be_downloaded_directly(tmp_path, monkeypatch):
    monkeypatch.setattr(packages, "_ATTEMPTS", 1)
    pins = [Pin(name, "", parts.NODE, f"{name}.whl", hashlib.sha256(name.encode()).hexdigest(), 1) for name in "abc"]
    (tmp_path / "served").write_bytes(b"a")
    urls = {pins[0].sha256: (tmp_path / "served").as_uri(), pins[1].sha256: (tmp_path / "refused").as_uri()}
    of_pip = []
    tools = SimpleNamespace(locate=lambda _: urls, download_wheels=lambda wanted, _: of_pip.extend(wanted))
    bundle.Bundler(cache=tmp_path, own=tmp_path, scratch=tmp_path, tools=tools, light=True)._download_wheels(pins)
    assert ((tmp_path / "a.whl").read_bytes(), of_pip) == (b"a", pins[1:])


def test_of_a_light_build_only_the_signed_release_is_kept(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    cache = tmp_path / "cloudless/release"
    kept = {"dist/1-1/bundle", "packages/a.gz", "build/release/0a/bundle"}
    light = {"packages/a.light.gz", "packages/interpreter-0a/python", "build/release/0a-light/bundle"}
    for name in kept | light:
        (cache / name).parent.mkdir(parents=True, exist_ok=True)
        (cache / name).touch()

    def after_discarding():
        building.discard_light_builds()
        return {str(path.relative_to(cache)) for path in cache.glob("*/**/*") if path.is_file()}

    assert after_discarding() == kept | light, "this is a checkout"
    monkeypatch.setattr(checkout, "find", lambda: None)
    with filelock.FileLock(cache / "lock"):
        assert after_discarding() == kept | light, "another build runs"
    assert after_discarding() == kept


def test_a_bundle_has_the_extensions_of_cel_that_the_programs_import():
    sources = (path.read_text() for path in (checkout.PACKAGE / "host").rglob("*.py"))
    imported = {name for text in sources if "cel_expr_python" in text for name in re.findall(r"\bext_[a-z]+", text)}
    assert imported
    assert not any(packages._UNUSED_OF_WHEELS.fullmatch(f"cel_expr_python/ext/{name}.so") for name in imported)
