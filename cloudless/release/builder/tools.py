"""Runs a build's tools: pip, uv and rattler, and for servers also Zig as the C compiler, setuptools and CycloneDX."""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec

from cloudless.errors import FailedPrecondition
from cloudless.host import package_tools
from cloudless.release import checkout
from cloudless.release.builder import packages
from cloudless.release.builder.packages import CHANNEL, GLIBC, MACHINES, PACKAGES, PYTHON, Member, Pin
from cloudless.release.extensions import EXTENSIONS

_TOOLS: Final = ("ziglang", "setuptools", "cyclonedx-python-lib", "packageurl-python")  # of the extra `release`
_BUILD: Final = "import sys, setuptools.build_meta as backend; getattr(backend, sys.argv[1])(sys.argv[2])"
_TOOLS_KEPT: Final = 2


def run(command: Sequence[str | Path], *, cwd: Path, environment: Mapping[str, str] = {}, stdin: bytes = b"") -> bytes:
    """Returns the command's output. Raises FailedPrecondition (BuildFailed) with the end of its messages."""
    done = subprocess.run(command, cwd=cwd, env={**os.environ, **environment}, input=stdin, capture_output=True)
    if done.returncode:
        raise FailedPrecondition(
            "cannot build the release:\n" + "\n".join(done.stderr.decode(errors="replace").splitlines()[-15:]),
            reason="BuildFailed",
            remedy="the first build needs access to PyPI and conda-forge, and 2 GB of disk",
        )
    return done.stdout


class Tools:
    """Runs the tools of a build, and fetches those that cloudlessctl lacks. Every method can raise FailedPrecondition
    (BuildFailed, ToolMissing) or OSError."""

    def __init__(self, *, cache: Path, scratch: Path, progress: Callable[[str], None]) -> None:
        self._cache, self._scratch, self._progress = cache, scratch, progress

    def download_wheels(self, pins: Sequence[Pin], directory: Path) -> None:
        """Fetches the wheels from the user's package index. pip checks their digests."""
        listed = self._scratch / "requirements.txt"
        listed.write_text("".join(f"{_pinned_requirement(pin)} --hash=sha256:{pin.sha256}\n" for pin in pins))
        systems = {tag for pin in pins for tag in pin.file.removesuffix(".whl").rpartition("-")[2].split(".")}
        command = [sys.executable, "-I", "-m", "pip", "download", "--quiet", "--no-deps", "--no-cache-dir"]
        command += ["--only-binary=:all:", "--implementation=cp", f"--python-version={PYTHON}", f"--dest={directory}"]
        run([*command, *(f"--platform={tag}" for tag in sorted(systems)), "-r", listed], cwd=self._scratch)

    def locate(self, pins: Sequence[Pin]) -> dict[str, str]:
        """Returns the URLs of wheels by their digest, which uv finds ten times faster than pip. Empty if uv fails, or
        if pip has an index of its own, which uv would not use."""
        if re.search(
            b"index-url|no-index", run([sys.executable, "-I", "-m", "pip", "config", "list"], cwd=self._scratch)
        ):
            return {}
        machine = next((name for name in MACHINES.values() if any(name in pin.file for pin in pins)), "x86_64")
        command = ["--system-certs", "--no-cache", "--no-python-downloads", "pip", "compile", "-"]
        command += ["--no-deps", "--only-binary=:all:", "--format=pylock.toml", f"--python={sys.executable}"]
        command += [f"--python-version={PYTHON}", f"--python-platform={machine}-manylinux_{GLIBC.replace('.', '_')}"]
        try:
            requirements = "\n".join(map(_pinned_requirement, pins)).encode()
            lock = tomllib.loads(run([package_tools.uv(), *command], cwd=self._scratch, stdin=requirements).decode())
            return {
                wheel["hashes"]["sha256"]: wheel["url"] for package in lock["packages"] for wheel in package["wheels"]
            }
        except FailedPrecondition, KeyError:
            return {}

    @cached_property
    def channel_url(self) -> str:
        """Returns the URL of the conda channel, with a final slash."""
        return str(package_tools.load("rattler").Channel(CHANNEL).base_url)

    def extensions(self, architecture: str, headers: Path) -> list[Member]:
        """Compiles the parts in C. Unlike setuptools, this fails if one does not compile."""
        self._progress(f"Compiling the C extensions for {architecture}")
        machine, output, compiled = MACHINES[architecture], self._scratch / "extension.so", []
        for extension in EXTENSIONS:
            arguments = ["-m", "ziglang", "cc", f"--target={machine}-linux-gnu.{GLIBC}", f"-I{headers}"]
            # Zig defines NDEBUG when it optimises, as setuptools does. The other two flags are CPython's.
            arguments += ["-shared", "-fPIC", "-s", "-fno-strict-overflow", "-fstack-protector-strong"]
            arguments += [*extension["extra_compile_args"], *extension["sources"], "-o", str(output)]
            self._run(
                *arguments, *(f"-l{name}" for name in extension.get("libraries", ())), cwd=checkout.PACKAGE.parent
            )
            name = f"{extension['name'].replace('.', '/')}.cpython-{PYTHON.replace('.', '')}-{machine}-linux-gnu.so"
            compiled.append(Member(f"{PACKAGES}/{name}", output.read_bytes(), executable=True))
        return compiled

    def wheel(self, directory: Path) -> None:
        """Builds the wheel in a directory. Without setup.py it has no C extensions, and installs on every system."""
        self._progress("Building the wheel")
        source = self._scratch / "source"
        beside = {name: checkout.beside(name) for name in ("pyproject.toml", "README.md", "LICENSE")}
        for name, path in (checkout.package_files() | beside).items():
            packages.write(Member(name, path.read_bytes()), source)
        self._run("-c", _BUILD, "build_wheel", str(directory), cwd=source)

    def sdist(self, root: Path, directory: Path) -> None:
        self._progress("Building the source distribution")
        self._run("-c", _BUILD, "build_sdist", str(directory), cwd=root)

    def client_wheel(self, root: Path, directory: Path) -> None:
        self._progress("Building the client's wheel")
        self._run("-c", _BUILD, "build_wheel", str(directory), cwd=root / "sdk/python")

    def sbom(self, version: str, architectures: Iterable[str]) -> bytes:
        """Returns the SBOM of the architectures' pinned packages, which a subprocess generates."""
        pins = msgspec.json.encode({arch: packages.pins(arch) for arch in architectures})
        return self._run(str(Path(__file__).with_name("sbom.py")), version, cwd=self._scratch, stdin=pins)

    def python(self) -> list[str]:
        """Returns the command of some CPython of the bundles' version, which uv finds or fetches."""
        return [package_tools.uv(), "--system-certs", "run", "--no-project", f"--python={PYTHON}", "python"]

    def _run(self, *arguments: str, cwd: Path, stdin: bytes = b"") -> bytes:
        """Runs Python with the build tools, installed if needed, on its path, and returns its output."""
        environment = {f"ZIG_{scope}_CACHE_DIR": str(self._cache / "zig") for scope in ("GLOBAL", "LOCAL")}
        environment["PYTHONPATH"] = str(self._installed())
        return run([sys.executable, "-P", "-S", *arguments], cwd=cwd, environment=environment, stdin=stdin)

    def _installed(self) -> Path:
        """Installs the build tools at their pinned versions if necessary, and returns their directory. A virtual
        environment would need ensurepip."""
        extra = tomllib.loads(checkout.beside("pyproject.toml").read_text())["project"]["optional-dependencies"]
        tools = [tool for tool in extra["release"] if re.split("[<>=]", tool)[0] in _TOOLS]
        constraints = checkout.beside("constraints/constraints.txt")
        pinned = [pin for pin in constraints.read_text().splitlines() if pin.partition("=")[0] in _TOOLS]
        digest = hashlib.sha256(repr((tools, pinned, sys.version)).encode()).hexdigest()
        directory = self._cache / f"tools-{digest[:16]}"
        if not directory.exists():
            self._progress(f"Fetching build tools: {', '.join(_TOOLS)}")
            install = [sys.executable, "-I", "-m", "pip", "install", "--no-compile", "--no-cache-dir"]
            run([*install, f"--target={self._scratch / 'tools'}", "-c", constraints, *tools], cwd=self._scratch)
            for old in sorted(self._cache.glob("tools-*"), key=os.path.getmtime, reverse=True)[_TOOLS_KEPT - 1 :]:
                shutil.rmtree(old, ignore_errors=True)
            (self._scratch / "tools").rename(directory)
        directory.touch()
        return directory


def _pinned_requirement(wheel: Pin) -> str:
    return f"{wheel.name}=={wheel.file.split('-')[1]}"
