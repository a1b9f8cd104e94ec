"""Assembles the images of the built-in programs from the agent's own installation, so that they need no registry.

An image has the interpreter, its standard library, its packages, the shared libraries of all these, and the
node's CA certificates. The same installation always gives the same digest.
"""

import asyncio
import functools
import hashlib
import io
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from importlib import metadata
from pathlib import Path
from typing import IO, Final

import cloudless
from cloudless.agent import parts
from cloudless.agent.images.archive_import import check_space
from cloudless.agent.runtime_api import Image
from cloudless.batch.core import batch_names
from cloudless.core.batch_tools import TOOLS
from cloudless.errors import FailedPrecondition
from cloudless.git_follower import names as git_follower
from cloudless.host.deferred_imports import deferred
from cloudless.release.parts import providing
from cloudless.workflow.engine.model import builtin

with deferred("tarfile"):  # every agent asks `why_unavailable`, and few build the image
    import tarfile


@dataclass(frozen=True, slots=True)
class Program:
    """Describes a built-in image. `package` is the one that the image runs. `own_packages` are the others below
    `cloudless` that it imports. Without a package, the image is for users' scripts, and has a shell with its tools."""

    image: str
    feature: str
    package: str
    own_packages: tuple[str, ...]
    distributions: tuple[str, ...]


_OWN: Final = ("aio", "api", "batch", "core", "host", "identity", "notifications", "workflow")
_LIBRARIES: Final = ("grpcio", "protobuf", "jsonschema", "google-re2", "msgspec")
PROGRAMS: Final = (
    Program(builtin.IMAGE, builtin.FEATURE, "builtin_worker", _OWN, (*_LIBRARIES, "httpx", "cronsim", "tzdata")),
    Program(
        git_follower.IMAGE,
        git_follower.FEATURE,
        "git_follower",
        (*_OWN, "changes", "client", "deploy", "exposure", "manifest", "observe", "resources", "yamlfile"),
        (*_LIBRARIES, "dulwich", "paramiko", "PyYAML", "cronsim", "tzdata", "defusedxml", "cel-expr-python"),
    ),
    Program(batch_names.IMAGE, batch_names.IMAGE_FEATURE, "", (), ()),
)
_NEVER_LOADED: Final = re.compile(r"tests?|.*\.(opt-\d\.pyc|pyi|a)")
_UNUSED_STDLIB: Final = re.compile(
    r"(site|dist)-packages|config-.*|_test.*|idlelib|ensurepip|lib2to3|distutils|pydoc_data|turtledemo"
    r"|_?(tkinter|sqlite3|curses|curses_panel|g?dbm|readline|nis|sitecustomize)(\..*)?"
)
_WANTED_BY_SCRIPTS: Final = re.compile(r"_?sqlite3(\..*)?")
_WHEEL_LIBRARIES: Final = (  # a manylinux wheel or a conda package may link to these without bringing them
    "libstdc++.so.6", "libm.so.6", "libdl.so.2", "librt.so.1", "libpthread.so.0", "libutil.so.1", "libz.so.1",
    "libmvec.so.1", "libanl.so.1", "libnsl.so.1",
)  # fmt: skip
_LINKED: Final = re.compile(r"^\s+(\S+)(?: => (/.+))? \(0x[0-9a-f]+\)$", re.MULTILINE)
# Before 2.34, glibc loads these when it looks up a name or ends a thread.
_LOADED_LATER: Final = ("libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2", "libgcc_s.so.1")
_LISTED_AT_ONCE: Final = 50
_SPACE_BYTES: Final = 400 * 2**20  # the layer, the archive, the stored blob and the unpacked files
_TEXTS: Final = {
    "etc/passwd": "root:x:0:0::/:/\nnobody:x:65534:65534::/:/\n",
    "etc/group": "root:x:0:\nnogroup:x:65534:\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}
_CONFIG: Final = {
    "Env": [
        "PYTHONHOME=/python",
        "PYTHONPATH=/python/packages",
        "PYTHONUTF8=1",
        "LD_LIBRARY_PATH=/python/shared",
        "SSL_CERT_FILE=/etc/ssl/cert.pem",
    ],
    "User": "65534:65534",
    "WorkingDir": "/",
}


@functools.cache
def why_unavailable(program: Program) -> str:
    """Returns why this installation cannot assemble the program's image, or "" if it can."""
    if os.path.realpath("/bin") == "/system/bin":
        return "Android's programs do not run in an image"
    if shutil.which("ldd") is None:
        return "ldd is not installed"
    if parts.OWN.missing(providing(program.distributions)):
        return ""  # they are fetched when the image is first needed
    for name in program.distributions:
        try:
            if metadata.distribution(name).read_text("RECORD") is None:  # as in Debian's packages
                return f"the Python package {name} does not list its files; install the agent in a virtual environment"
        except metadata.PackageNotFoundError:
            return f"the Python package {name} is not installed"
    return ""


@dataclass(eq=False)
class BuiltinImage:
    """Assembles and imports one built-in image on demand. `import_archive` imports an archive; `target` gives the
    digest that a name stands for, or "" if there is none."""

    program: Program
    spool: Path
    _: KW_ONLY
    architecture: str
    import_archive: Callable[[Path], Awaitable[Sequence[Image]]]
    target: Callable[[str], Awaitable[str]]

    def __post_init__(self) -> None:
        self._lock = asyncio.Lock()
        self._digest = ""

    async def ensure(self, tell: parts.Tell = lambda *_: None) -> None:
        """Assembles the image once per agent start, because the agent may have been upgraded. Assembles it again if it
        was pruned or replaced. Raises FailedPrecondition, ResourceExhausted, Unavailable (PartMissing)."""
        await parts.OWN.ensure(*providing(self.program.distributions), tell=tell)
        async with self._lock:
            if self._digest and await self.target(self.program.image) == self._digest:
                return
            try:
                self.spool.mkdir(mode=0o700, parents=True, exist_ok=True)
                check_space(self.spool, needed=_SPACE_BYTES)
                with tempfile.NamedTemporaryFile(prefix="import-", suffix=".tar", dir=self.spool) as archive:
                    await asyncio.to_thread(write_archive, self.program, Path(archive.name), self.architecture)
                    await self.import_archive(Path(archive.name))
            except (OSError, subprocess.SubprocessError) as error:
                raise FailedPrecondition(
                    f"cannot assemble the image {self.program.image}: {error}", reason="ImageMissing"
                ) from None
            self._digest = await self.target(self.program.image)


def write_archive(program: Program, path: Path, architecture: str) -> None:
    """Writes the program's image into an existing file, in the format of `docker save`."""
    with path.open("r+b") as file, tempfile.TemporaryFile(dir=path.parent) as layer:
        _write_layer(layer, contents(program), for_scripts=not program.package)
        size = layer.tell()
        layer.seek(0)
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.file_digest(layer, 'sha256').hexdigest()}"]}
        settings = {"Entrypoint": ["/python/bin/python3", "-S", "-B", "-m", f"cloudless.{program.package}"], **_CONFIG}
        if not program.package:
            # Python finds its library beside itself. These variables would mislead another Python, or a virtual one.
            environment = [entry for entry in _CONFIG["Env"] if not entry.startswith(("PYTHONHOME=", "PYTHONPATH="))]
            environment += ["PATH=/bin", "HOME=/tmp", "PYTHONTZPATH=/share/zoneinfo"]
            environment.append("OPENSSL_CONF=/dev/null")  # its own path may lead into the user's files
            settings = {**_CONFIG, "Env": environment, "Cmd": ["python3"]}
        config = {"architecture": architecture, "os": "linux", "config": settings, "rootfs": rootfs}
        manifest = [{"Config": "config.json", "RepoTags": [program.image], "Layers": ["layer.tar"]}]
        with tarfile.open(fileobj=file, mode="w") as archive:
            _add_text(archive, "manifest.json", json.dumps(manifest))
            _add_text(archive, "config.json", json.dumps(config))
            layer.seek(0)
            archive.addfile(_entry("layer.tar", size=size), layer)


def contents(program: Program) -> dict[str, Path]:
    """Returns the files of this machine that go into the image, by their paths in it."""
    library = f"python/{sys.platlibdir}/{Path(sysconfig.get_path('stdlib')).name}"
    own = Path(cloudless.__file__).parent
    files = {"python/bin/python3": Path(sys.executable).resolve()}

    def is_unused(name: str) -> bool:
        return bool(_UNUSED_STDLIB.fullmatch(name) and (program.package or not _WANTED_BY_SCRIPTS.fullmatch(name)))

    files |= _tree(Path(sysconfig.get_path("stdlib")), library, is_unused)
    for extensions in (Path(entry) for entry in sys.path if entry.endswith("lib-dynload")):
        files |= _tree(extensions, f"{library}/lib-dynload", is_unused)
    if program.package:
        files |= {f"python/packages/cloudless/{module.name}": module for module in own.glob("*.py")}
        for package in (program.package, *program.own_packages):
            files |= _tree(own / package, f"python/packages/cloudless/{package}")
    else:
        import zoneinfo

        for zones in filter(os.path.isdir, zoneinfo.TZPATH[:1]):
            files |= _tree(Path(zones), "share/zoneinfo", {"posix", "right", "localtime"}.__contains__)
        found_tools = ((name, shutil.which(name, path=f"/usr/bin:{os.defpath}")) for name in TOOLS)
        files |= {f"bin/{name}": Path(path).resolve() for name, path in found_tools if path}
    for distribution in _with_requirements(program.distributions):
        for file in distribution.files or ():
            unused = ".." in file.parts or any(map(_NEVER_LOADED.fullmatch, file.parts))
            if not unused and (found := Path(file.locate())).is_file():
                files[f"python/packages/{file}"] = found
    objects = [source for name, source in files.items() if name.endswith((".so", "bin/python3")) or name[:4] == "bin/"]
    files |= _shared_libraries(objects, () if program.package else _WHEEL_LIBRARIES)
    if bundle := ssl.get_default_verify_paths().cafile or _system_bundle():
        files["etc/ssl/cert.pem"] = Path(bundle)
    return files


def _system_bundle() -> str:
    """Returns the path of the system's CA bundle, or an empty string."""
    known = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt")
    return next(filter(os.path.isfile, known), "")


def _tree(root: Path, target: str, is_unused: Callable[[str], bool] = lambda _: False) -> Iterator[tuple[str, Path]]:
    """Yields the path in the image and the source of each used file below a directory."""
    for child in root.iterdir() if root.is_dir() else ():
        if _NEVER_LOADED.fullmatch(child.name) or is_unused(child.name):
            continue
        if child.is_dir():
            yield from _tree(child, f"{target}/{child.name}", is_unused)
        elif child.is_file():
            yield f"{target}/{child.name}", child


def _with_requirements(names: Sequence[str]) -> Iterator[metadata.Distribution]:
    """Yields these distributions and all that they require. It skips those that are not installed, which are for other
    platforms."""
    todo, seen = list(names), set(names)
    while todo:
        try:
            distribution = metadata.distribution(todo.pop())
        except metadata.PackageNotFoundError:
            continue
        yield distribution
        required = (text for text in distribution.requires or () if "extra" not in text.partition(";")[2])
        new = {re.split(r"[^\w.-]", text)[0] for text in required} - seen
        seen |= new
        todo += sorted(new)


def _shared_libraries(objects: Sequence[Path], more: Sequence[str]) -> dict[str, Path]:
    """Returns the libraries that ldd finds for the objects, and `more`, by their paths in the image. The loader keeps
    its path, because programs refer to it. ldd fails for a static object, which has no libraries."""
    found: dict[str, Path] = {}
    for start in range(0, len(objects), _LISTED_AT_ONCE):
        command = ["ldd", *map(str, objects[start : start + _LISTED_AT_ONCE])]
        listing = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120).stdout
        for name, path in _LINKED.findall(listing):
            if name.startswith("/"):
                found[name.lstrip("/")] = Path(path or name)
            elif path:
                found[f"python/shared/{name}"] = Path(path)
    if (libc := found.get("python/shared/libc.so.6")) is not None:
        beside = {f"python/shared/{name}": libc.parent / name for name in (*_LOADED_LATER, *more)}
        found |= {name: path for name, path in beside.items() if path.exists() and name not in found}
    return found


def _write_layer(file: IO[bytes], files: Mapping[str, Path], *, for_scripts: bool) -> None:
    """Writes an uncompressed tar of the files, their directories, fixed texts and any script links."""
    directories = {str(parent) for name in (*files, *_TEXTS) for parent in Path(name).parents[:-1]}
    with tarfile.open(fileobj=file, mode="w", format=tarfile.GNU_FORMAT) as layer:
        for name in sorted(directories):
            layer.addfile(_entry(name, kind=tarfile.DIRTYPE))
        if for_scripts:
            _add_script_paths(layer)
            _add_library_links(layer, files)
        for name, text in _TEXTS.items():
            _add_text(layer, name, text)
        for name in sorted(files):
            with files[name].open("rb") as source:
                status = os.fstat(source.fileno())
                # Cached bytecode is valid only if the sources keep their modification times.
                layer.addfile(_entry(name, size=status.st_size, mtime=int(status.st_mtime)), source)


def _add_script_paths(layer: tarfile.TarFile) -> None:
    """Adds /usr, /tmp and the symbolic links to Python that scripts expect to the layer."""
    for name, mode in (("usr", 0o755), ("tmp", 0o1777)):
        entry = _entry(name, kind=tarfile.DIRTYPE)
        entry.mode = mode
        layer.addfile(entry)
    python = "../python/bin/python3"
    for name, target in (
        ("usr/bin", "../bin"),
        ("usr/share", "../share"),
        ("bin/python3", python),
        ("bin/python", python),
        ("python/bin/python", "python3"),
    ):
        entry = _entry(name, kind=tarfile.SYMTYPE)
        entry.linkname = target
        layer.addfile(entry)


def _add_library_links(layer: tarfile.TarFile, files: Mapping[str, Path]) -> None:
    """Links the libraries into the directory that the loader searches last, which is that of the C library.

    A batch's programs can then do without LD_LIBRARY_PATH, which would take precedence over their own libraries.
    """
    if (libc := files.get("python/shared/libc.so.6")) is None:
        return
    directory = libc.parent.relative_to("/")
    for parent in (*reversed(directory.parents[:-1]), directory):
        layer.addfile(_entry(str(parent), kind=tarfile.DIRTYPE))
    for name in sorted(name for name in files if name.startswith("python/shared/")):
        entry = _entry(str(directory / Path(name).name), kind=tarfile.SYMTYPE)
        entry.linkname = os.path.relpath(f"/{name}", libc.parent)
        if entry.name not in files:
            layer.addfile(entry)


def _add_text(archive: tarfile.TarFile, name: str, text: str) -> None:
    archive.addfile(_entry(name, size=len(text.encode())), io.BytesIO(text.encode()))


def _entry(name: str, *, size: int = 0, mtime: int = 0, kind: bytes | None = None) -> tarfile.TarInfo:
    """Returns a tar header with mode 0755, by default of a regular file."""
    entry = tarfile.TarInfo(name)
    entry.size, entry.mtime, entry.type, entry.mode = size, mtime, kind or tarfile.REGTYPE, 0o755
    return entry
