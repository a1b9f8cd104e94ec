"""Assembles a bundle: the interpreter, the dependencies, Cloudless with its C extensions, launchers and units."""

from __future__ import annotations

import gzip
import hashlib
import importlib.metadata
import json
import os
import platform
import runpy
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.release import metadata
from cloudless.release.builder import interpreter, sbom
from cloudless.release.builder.interpreter import EXECUTABLE, GLIBC, HEADERS, PACKAGES, PYTHON

_MACHINES: Final = {"amd64": "x86_64", "arm64": "aarch64"}
_EXTRAS: Final = ("agent", "coordinator", "ctl", "tracing")
_AWS_SERVICES: Final = ("route53", "s3", "signin", "sso", "sso-oidc", "sts")  # DNS-01, S3, and sources of credentials
_MODIFIED_S: Final = 946_684_800  # in the past, also for a device without a clock

# Links are resolved, so that a process stays in its release when `current` moves, and its command line names it.
_PYTHON: Final = f"""#!/bin/sh
self=$(readlink -f -- "$0") || exit
exec "${{self%/*}}/python{PYTHON}" "$@"
"""
_PROGRAM: Final = """#!/bin/sh
''':'
self=$(readlink -f -- "$0") || exit
exec "${{self%/*}}/python{python}" -I "$self" "$@"
'''
import contextlib
import sys

with contextlib.suppress(OSError), open("/proc/self/comm", "w") as name:  # for ps and top
    name.write("{name}")
from {module} import {function}

sys.exit({function}())
"""
_SITE: Final = '''"""Points the bundled OpenSSL at the system's CA certificates, or else at certifi's."""
import os

for path in (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
    os.path.join(os.path.dirname(__file__), "certifi/cacert.pem"),
):
    if os.path.isfile(path):
        os.environ.setdefault("SSL_CERT_FILE", path)
        break
'''


@dataclass(frozen=True, slots=True)
class Bundler:
    root: Path  # the checkout
    cache: Path  # shared by checkouts; the caller holds its lock
    progress: Callable[[str], None]

    def write(self, architecture: str, wheel: Path, archive: Path) -> None:
        runtime = self.runtime(architecture)
        with tempfile.TemporaryDirectory(dir=self.cache) as scratch:
            tree = Path(scratch)
            self._install(architecture, tree, "--no-deps", wheel)
            for installed in (tree / PACKAGES).glob("cloudless-*.dist-info"):
                _forget_origin(installed)
            shutil.copytree(self._extensions(architecture), tree / PACKAGES, dirs_exist_ok=True)
            (tree / PACKAGES / "sitecustomize.py").write_text(_SITE)
            shutil.copytree(self.root / "deployments/systemd", tree / "units")
            shutil.copy(self.root / "deployments/install", tree / metadata.INSTALLER)
            self._write_launchers(tree / "bin")
            self.progress(f"Packing the bundle for {architecture}")
            self._compile_bytecode(tree)
            _pack(archive, runtime / "tree", tree)

    def runtime(self, architecture: str) -> Path:
        """A directory with `tree`, the part of a bundle that is not Cloudless, and `components.json`."""

        def make(directory: Path) -> None:
            tree = directory / "tree"
            used = interpreter.extract(self._prefix(architecture), tree)
            self.progress(f"Fetching the Python packages for {architecture}")
            extras = [f"--extra={name}" for name in _EXTRAS]
            pins = self.root / "constraints/constraints.txt"
            self._install(architecture, tree, "-r", self.root / "pyproject.toml", *extras, "-c", pins)
            for unused in (
                *(each for each in (tree / PACKAGES).glob("botocore/data/*/") if each.name not in _AWS_SERVICES),
                *(tree / PACKAGES).glob("numpy/**/tests/"),
                tree / PACKAGES / "bazel-project",  # a copy of cel-expr-python's build directory
            ):
                if unused.is_dir():
                    shutil.rmtree(unused)
            self._compile_bytecode(tree)
            (directory / "components.json").write_text(json.dumps(sbom.components(used, tree / PACKAGES)))

        project = tomllib.loads((self.root / "pyproject.toml").read_text())["project"]
        wanted = [project["dependencies"], project["optional-dependencies"] | {"dev": []}]
        inputs = [*(self.root / "constraints").iterdir(), *Path(__file__).parent.glob("*.py")]
        return self._cached(f"runtime-{architecture}", inputs, make, also=repr(wanted))

    def _prefix(self, architecture: str) -> Path:
        lock = self.root / "constraints/conda.json"

        def make(directory: Path) -> None:
            self.progress(f"Fetching Python {PYTHON} for {architecture}")
            pins = json.loads(lock.read_text())[architecture]
            interpreter.install(pins, architecture, directory, cache=self.cache / "conda")

        return self._cached(f"python-{architecture}", [lock, Path(interpreter.__file__)], make)

    def _extensions(self, architecture: str) -> Path:
        """Unlike setuptools, this fails if one does not compile."""
        extensions = runpy.run_path(str(self.root / "setup.py"))["EXTENSIONS"]
        machine = _MACHINES[architecture]

        def make(directory: Path) -> None:
            self.progress(f"Compiling the C extensions for {architecture}")
            for extension in extensions:
                suffix = f".cpython-{PYTHON.replace('.', '')}-{machine}-linux-gnu.so"
                output = directory / (extension.name.replace(".", "/") + suffix)
                output.parent.mkdir(parents=True, exist_ok=True)
                command = [sys.executable, "-m", "ziglang", "cc", f"--target={machine}-linux-gnu.{GLIBC}"]
                # Zig defines NDEBUG when it optimises, as setuptools does. The other two flags are CPython's.
                command += ["-shared", "-fPIC", "-s", "-fno-strict-overflow", "-fstack-protector-strong"]
                command += [f"-I{self._prefix(architecture) / HEADERS}", *extension.extra_compile_args]
                command += [*extension.sources, *(f"-l{name}" for name in extension.libraries), "-o", str(output)]
                environment = os.environ | {
                    f"ZIG_{each}_CACHE_DIR": str(self.cache / "zig") for each in ("GLOBAL", "LOCAL")
                }
                subprocess.run(command, cwd=self.root, env=environment, check=True)

        sources = [self.root / name for each in extensions for name in (*each.sources, *each.depends)]
        inputs = [*sources, self.root / "setup.py", self.root / "constraints/conda.json", Path(__file__)]
        return self._cached(f"extensions-{architecture}", inputs, make, also=importlib.metadata.version("ziglang"))

    def _install(self, architecture: str, tree: Path, *arguments: str | Path) -> None:
        system = f"{_MACHINES[architecture]}-manylinux_{GLIBC.replace('.', '_')}"
        uv("pip", "install", f"--python-version={PYTHON}", f"--python-platform={system}", "--only-binary=:all:",
           "--link-mode=copy", f"--target={tree / PACKAGES}", *arguments)  # fmt: skip
        shutil.rmtree(tree / PACKAGES / "bin", ignore_errors=True)  # scripts for the interpreter of this machine
        (tree / PACKAGES / ".lock").unlink(missing_ok=True)

    def _write_launchers(self, directory: Path) -> None:
        directory.mkdir()
        texts = {"python": _PYTHON}
        for name, entry in tomllib.loads((self.root / "pyproject.toml").read_text())["project"]["scripts"].items():
            module, _, function = entry.partition(":")
            texts[name] = _PROGRAM.format(python=PYTHON, name=name, module=module, function=function)
        for name, text in texts.items():
            (directory / name).write_text(text)
            (directory / name).chmod(0o755)

    def _compile_bytecode(self, tree: Path) -> None:
        """Validated by hash, so that it stays valid in a copy with other modification times, and is never rewritten."""
        arguments = ["-I", "-W", "ignore", "-m", "compileall", "-q", "-j0", "--invalidation-mode=checked-hash"]
        arguments += ["-s", str(tree), str(tree / "lib")]
        if platform.libc_ver()[0] == "glibc" and metadata.this_architecture() in _MACHINES:
            python = [str(self._prefix(metadata.this_architecture()) / EXECUTABLE)]
        else:  # the bundles' interpreter does not run here
            python = [sys.executable, "-m", "uv", "run", "--no-project", f"--python={PYTHON}", "python"]
        subprocess.run([*python, *arguments], stdout=sys.stderr, check=True)

    def _cached(self, name: str, inputs: list[Path], make: Callable[[Path], None], also: str = "") -> Path:
        """The directory that `make` filled for these inputs. Keeps the three that were used last."""
        digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(inputs)) + also.encode()).hexdigest()
        directory, partial = self.cache / f"{name}-{digest[:16]}", self.cache / f"partial-{name}"
        if not directory.exists():
            for old in [partial, *sorted(self.cache.glob(f"{name}-*"), key=os.path.getmtime)[:-2]]:
                shutil.rmtree(old, ignore_errors=True)
            partial.mkdir()
            make(partial)
            partial.rename(directory)
        directory.touch()
        return directory


def uv(*arguments: str | Path) -> None:
    command = [sys.executable, "-m", "uv", "--system-certs", *arguments, f"--python={sys.executable}"]
    subprocess.run(command, stdout=sys.stderr, check=True)


def _forget_origin(installed: Path) -> None:
    """Removes the records of where and when the wheel was built, so that the same sources give the same bundle."""
    local = ("direct_url.json", "uv_cache.json", "../", "bin/")
    for name in local[:2]:
        (installed / name).unlink(missing_ok=True)
    lines = (installed / "RECORD").read_text().splitlines(keepends=True)
    kept = (line for line in lines if not line.removeprefix(f"{installed.name}/").startswith(local))
    (installed / "RECORD").write_text("".join(kept))


def _pack(archive: Path, *trees: Path) -> None:
    members = {str(path.relative_to(tree)): path for tree in trees for path in tree.rglob("*")}
    with (
        archive.open("wb") as file,
        gzip.GzipFile("", "wb", 6, file, mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w", format=tarfile.GNU_FORMAT) as tar,
    ):
        for name, path in sorted(members.items()):
            member, status = tarfile.TarInfo(name), path.stat()
            member.mtime, member.mode = _MODIFIED_S, 0o755 if status.st_mode & 0o100 else 0o644
            if path.is_dir():
                member.type = tarfile.DIRTYPE
                tar.addfile(member)
            else:
                member.size = status.st_size
                with path.open("rb") as content:
                    tar.addfile(member, content)
