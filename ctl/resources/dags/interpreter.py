"""Runs Airflow to import DAG files: in a virtual environment on this machine, or in a job."""

import dataclasses
import errno
import hashlib
import io
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import filelock
import msgspec
from google.protobuf import descriptor_pb2

from cloudless import airflow_runtime
from cloudless.airflow_runtime import PROJECT
from cloudless.airflow_runtime.environment import ASTRONOMER, MANIFEST, MANIFEST_VERSION
from cloudless.api.v1 import airflow_pb2, configmap_pb2, secret_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.dags import jobs
from cloudless.errors import FailedPrecondition
from cloudless.host import caches, package_tools
from cloudless.host.python_packages.pip_settings import PipSettings
from cloudless.manifest.built_images import PinnedImage
from cloudless.manifest.local_work import DagImage
from cloudless.resources.workflow.airflow.description import Description
from cloudless.resources.workflow.airflow.imports import PREFIXES

PYTHON_VARIABLE: Final = "CLOUDLESS_AIRFLOW_PYTHON"
RUNTIME: Final = f"app/{airflow_runtime.PACKAGE}"
_RELOCATED: Final = (".py", ".yaml", ".yml", ".json", ".toml", ".cfg", ".ini")
_ENVIRONMENTS_KEPT: Final = 3
# Compiling these takes many minutes, and the image has no compiler.
NEVER_BUILT: Final = ("pandas", "numpy", "pyarrow", "scipy", "scikit-learn")
_FREE_BYTES_MIN: Final = 32 * 2**20
# Connections hold passwords, so they are neither in the job's spec nor in a command.
_LAUNCHER: Final = """\
import json, os, subprocess, sys
words, added, given = json.load(sys.stdin.buffer)
env = os.environ | added
done = subprocess.run([sys.executable, *words], input=json.dumps(given).encode(), env=env, capture_output=True)
said = done.stderr.decode(errors="replace")
for value in sorted(filter(None, (env.get(name, "").strip() for name in given["confidential"])), key=len, reverse=True):
    said = said.replace(value, "***")
sys.exit(done.returncode and (said[-2000:] or done.returncode))
"""
RESOURCES: Final = {"requests": {"cpu": "100m", "memory": "192Mi"}, "limits": {"cpu": "2", "memory": "2Gi"}}
ENV_FROM: Final = [  # as a task's
    {"configMapRef": {"name": airflow_runtime.SETTINGS, "optional": True}},
    {"secretRef": {"name": airflow_runtime.SETTINGS, "optional": True}},
    *({"secretRef": {"name": name, "optional": True}, "prefix": prefix} for name, prefix in PREFIXES.items() if prefix),
]


class _Reads(msgspec.Struct, frozen=True):
    reads: tuple[str, ...] = ()
    leaks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Imported:
    description: Description
    reads: tuple[str, ...]  # the settings that the files looked for
    leaks: tuple[str, ...]  # the secrets whose values they put into a DAG
    has_local_path: bool = False  # a DAG is made from the place of the files on this machine, such as a task's id


def stage(image: DagImage, target: Path) -> None:
    """Lays out the project and the runtime as in the image, with `target` as its root."""
    project, runtime = target / PROJECT[1:], target / RUNTIME
    for directory in (runtime, *(project / name for name in image.directories)):
        directory.mkdir(parents=True, exist_ok=True)
    package = Path(airflow_runtime.__file__).parent
    own = {runtime / path.relative_to(package): path for path in package.rglob("*.py")}
    for copy, path in (own | {project / name: path for name, path in image.code.items()}).items():
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    for name, text in image.texts.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).unlink(missing_ok=True)
        (project / name).write_text(text, encoding="utf-8", newline="")
        (project / name).chmod(0o755 if text.startswith("#!") else 0o644)
    (runtime / airflow_runtime.DESCRIPTORS).write_bytes(_descriptors())
    layout = {"directories": image.directories, "links": dict(image.links), "environment": dict(image.environment)}
    stated = {"version": MANIFEST_VERSION, "requirements": image.requirements, "dag_files": image.dag_files, **layout}
    stated |= {"shares_root": True, "is_whole": image.is_whole}
    (runtime / MANIFEST).write_bytes(msgspec.json.encode(stated, order="sorted"))
    for path in (target, *target.rglob("*")):  # the image's user is not the owner
        path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)


def _descriptors() -> bytes:
    """Returns the serialized protobuf descriptors of the APIs that the runtime calls, with their dependencies."""
    found: dict[str, Any] = {}

    def add(file: Any) -> None:
        """Adds a proto file's descriptor to `found`, after those of its dependencies."""
        if file.name not in found:
            for dependency in file.dependencies:
                add(dependency)
            found[file.name] = descriptor_pb2.FileDescriptorProto.FromString(file.serialized_pb)

    add(airflow_pb2.DESCRIPTOR)
    add(configmap_pb2.DESCRIPTOR)
    add(secret_pb2.DESCRIPTOR)
    return bytes(descriptor_pb2.FileDescriptorSet(file=found.values()).SerializeToString())


def describe(
    python: str, staged: Path, files: Sequence[str], environment: Mapping[str, str], given: Mapping[str, object]
) -> Imported:
    """Imports the DAG files with a local Python, and returns their description. Changes the files in `staged`. Raises
    FailedPrecondition (AirflowFailed)."""
    _relocate(staged)
    output = staged / "description.json"
    command = [python, "-m", airflow_runtime.PACKAGE, "importing", str(output), *files]
    remedy = f"{python} needs Airflow {airflow_runtime.AIRFLOW_VERSION}, and no file may end its process"
    # The paths among the fabric's settings are those of a task.
    kept = {**environment, "AIRFLOW_HOME": PROJECT}
    kept["PATH"] = os.pathsep.join((os.path.dirname(python), kept.get("PATH", os.defpath)))  # an import may run dbt
    kept = {
        name: re.sub(rf"^(?={PROJECT}\b|{ASTRONOMER}\b)", lambda _: str(staged), value) for name, value in kept.items()
    }
    _run(command, "import the DAG files", remedy, msgspec.json.encode(given), cwd=(staged / RUNTIME).parent, env=kept)
    data = (output.read_bytes() if output.exists() else b"").replace(bytes(staged), b"")
    unique = staged.name.rpartition("-")[2].encode()
    return dataclasses.replace(_decoded(data), has_local_path=unique in data.lower())


def is_relocated(path: str) -> bool:
    """Returns whether a path is rewritten for a local import. One of one part, such as /data, is too often the end of
    another."""
    return path.count("/") > 1


def _relocate(staged: Path) -> None:
    """Rewrites the project's absolute paths in the staged files to point into `staged`, because this machine has
    nothing at those paths, or something else."""
    manifest = staged / RUNTIME / MANIFEST
    links = msgspec.json.decode(manifest.read_bytes())["links"]
    links = {link: name for link, name in links.items() if is_relocated(link)}
    for link, name in links.items():
        (path := staged / link[1:]).parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(staged / PROJECT[1:] / name)
    paths = re.compile(
        rb"(?<![\w.}/-])(?=(?:%b)(?![\w.-]))" % b"|".join(re.escape(name.encode()) for name in (PROJECT, *links))
    )
    for path in (manifest, *(staged / PROJECT[1:]).rglob("*")):
        if path.suffix in _RELOCATED and path.is_file():
            path.write_bytes(paths.sub(lambda _: bytes(staged), path.read_bytes()))


def describe_in_job(
    app: App, image: PinnedImage, files: Sequence[str], added: Mapping[str, str], given: Mapping[str, object]
) -> Imported:
    """Imports the DAG files in a job that runs the image, and returns their description. Raises CloudlessError."""
    container = {"name": "import", "image": image.reference, "resources": RESOURCES, "envFrom": ENV_FROM}
    container |= jobs.IN_PYTHON
    path, output = f"{jobs.WORK}/description.json", io.BytesIO()
    with jobs.running(app, "import the DAG files", container, image.architecture) as job:
        words = ["-m", airflow_runtime.PACKAGE, "importing", path, *files]
        job.run(["python3", "-c", _LAUNCHER], [msgspec.json.encode([words, added, given])])
        job.run(["python3", "-c", "import sys; print(open(sys.argv[1]).read())", path], output=output)
    return _decoded(output.getvalue())


def _decoded(data: bytes) -> Imported:
    """Parses the import's JSON output, leaving the description empty if it reports leaked secrets."""
    try:
        found = msgspec.json.decode(data, type=_Reads)
        # What is left of a DAG without a secret's value may be no valid description.
        return Imported(
            Description() if found.leaks else msgspec.json.decode(data, type=Description), found.reads, found.leaks
        )
    except msgspec.DecodeError as error:
        raise FailedPrecondition(f"cannot describe the DAGs: {error}", reason="AirflowFailed") from None


def find_python(version: str) -> str | None:
    """Returns the path of an interpreter of that version on this machine, such as for 3.12."""
    if version == "{}.{}".format(*sys.version_info):
        return sys.executable
    with suppress(FailedPrecondition, OSError):
        command = [package_tools.uv(), "python", "find", "--system", "--no-project", "--no-python-downloads", version]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip() or None
    return None


def fetch_python(version: str) -> str:
    """Has uv install an interpreter of that version among its own, and returns its path. Raises FailedPrecondition."""
    install = [package_tools.uv(), "--quiet", "--system-certs", "python", "install", "--no-bin", version]
    _run(install, f"fetch Python {version}", "install it yourself, or use `cloudlessctl apply --dry-run=server`")
    return find_python(version) or sys.executable


def python_with(app: App, requirements: Sequence[str], base: str = sys.executable) -> str:
    """Returns the Python of a cached environment of `base` with the requirements, installing it if needed. Raises
    FailedPrecondition."""
    if chosen := app.environment.get(PYTHON_VARIABLE):
        return os.path.abspath(shutil.which(chosen) or chosen)
    cache = caches.cache_directory("airflow", app.environment)
    prefix = cache / hashlib.sha256("\n".join((sys.version, base, *requirements)).encode()).hexdigest()[:16]
    if not prefix.exists():
        try:
            cache.mkdir(parents=True, exist_ok=True)
            with _locked(app, cache):
                if not prefix.exists():
                    app.note(f"installing {requirements[0]} and the DAGs' requirements into {prefix}, once")
                    unused = sorted(cache.glob("[!.]*"), key=os.path.getmtime)[:-_ENVIRONMENTS_KEPT]
                    for old in (*unused, *cache.glob(".*")):  # a killed command leaves a hidden one
                        shutil.rmtree(old, ignore_errors=True)
                    _install(prefix, requirements, base, uv_cache=caches.cache_directory("uv", app.environment))
        except OSError as error:
            message = f"cannot install Airflow into {cache}: {error}"
            remedy = "set XDG_CACHE_HOME to a writable directory with free space"
            raise FailedPrecondition(message, reason="AirflowFailed", remedy=remedy) from None
    prefix.touch()
    return str(prefix / "bin/python")


def _locked(app: App, cache: Path) -> AbstractContextManager[object]:
    """Acquires the cache's lock file, with a note if it must wait, and returns a context that frees it."""
    lock = filelock.FileLock(cache.with_suffix(".lock"))
    try:
        return lock.acquire(blocking=False)
    except filelock.Timeout:
        app.note("waiting for another command, which installs Airflow")
        return lock.acquire()


def _install(prefix: Path, requirements: Sequence[str], base: str, *, uv_cache: Path) -> None:
    """Builds a virtual environment with the requirements using uv, and renames it to `prefix`."""
    remedy = f"correct requirements.txt, or set {PYTHON_VARIABLE} to a Python that has these packages"
    with tempfile.TemporaryDirectory(prefix=".", dir=prefix.parent) as work:
        partial, listed = Path(work, "venv"), Path(work, "requirements.txt")
        listed.write_text("\n".join(requirements), encoding="utf-8")
        uv = [package_tools.uv(), "--quiet", "--no-config", "--system-certs", "--no-python-downloads", "--color=never"]
        has_own_index = any(line.startswith(("-i", "--index-url")) for line in requirements)
        settings = {"UV_CACHE_DIR": str(uv_cache), "UV_INDEX_STRATEGY": "unsafe-best-match"}
        settings |= PipSettings().environment(Path.cwd(), has_own_index=has_own_index)
        install = [*uv, "pip", "install", f"--python={partial}", f"--requirements={listed}"]
        try:
            create = [*uv, "venv", "--relocatable", "--no-project", f"--python={base}", str(partial)]
            _run(create, "create a virtual environment", remedy, env=settings)
            try:  # wheels first, as in the image: building the newest release may need a compiler or a download
                _run([*install, "--only-binary=:all:"], "install the requirements", remedy, env=settings)
            except FailedPrecondition:
                _run(
                    [*install, f"--only-binary={','.join(NEVER_BUILT)}"],
                    "install the requirements",
                    remedy,
                    env=settings,
                )
        except FailedPrecondition as error:
            if os.strerror(errno.ENOSPC) not in str(error) and shutil.disk_usage(work).free >= _FREE_BYTES_MIN:
                raise
            remedy = f"a disk is full: free space in {prefix.parent} (XDG_CACHE_HOME) or the temporary directory"
            raise FailedPrecondition(error.message, reason="AirflowFailed", remedy=remedy) from None
        partial.rename(prefix)


def _run(command: Sequence[str], purpose: str, remedy: str, given: bytes = b"", **options: Any) -> None:
    """Runs the command with `given` as stdin, and raises with the end of its output if it fails."""
    try:
        done = subprocess.run(command, input=given, capture_output=True, check=False, **options)
    except OSError as error:
        raise FailedPrecondition(f"cannot {purpose}: {error}", reason="AirflowFailed", remedy=remedy) from None
    if done.returncode:
        cause = "\n".join((done.stderr or done.stdout).decode(errors="replace").splitlines()[-8:])
        message = f"cannot {purpose} (exit status {done.returncode}): {cause}"
        raise FailedPrecondition(message, reason="AirflowFailed", remedy=remedy)
