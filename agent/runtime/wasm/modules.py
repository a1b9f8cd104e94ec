"""Stores this device's WebAssembly modules by reference.

ROOT/sha256/<hex>.wasm      the modules; read-only
ROOT/names.json             maps each reference to its `Module`; replaced as a whole
ROOT/signatures/<hex>.json  signatures of pulled modules, by the signed digest
ROOT/partial/<hex>          a partially pulled layer
"""

import contextlib
import hashlib
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.images import reference as references
from cloudless.agent.runtime_api import Image
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host.files import link_or_copy, put_in_place, write_private

log = structlog.get_logger(__name__)

MAGIC: Final = b"\0asm"
HOST: Final = Path(__file__).with_name("host.py")
MODULE_BYTES_MAX: Final = 512 * 2**20
_CHECK_TIMEOUT_S: Final = 60.0
_TOUCH_INTERVAL_MS: Final = 5 * 60_000


@dataclass(frozen=True, slots=True)
class Module:
    """Describes a stored module. `digest` is the file's digest. `manifest` is the digest that the registry resolved the
    name to; empty if imported."""

    digest: str
    manifest: str = ""
    used_at_ms: int = 0

    @property
    def identity(self) -> str:
        """Returns the digest that users and signatures refer to."""
        return self.manifest or self.digest


def is_module(path: Path) -> bool:
    """Returns whether the file begins as a binary module does."""
    with path.open("rb") as file:
        return file.read(len(MAGIC)) == MAGIC


class Modules:
    """Stores modules in `root`, which is created with the first one. Every method blocks, and may be called from any
    thread."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._names = root / "names.json"
        self._changing = threading.Lock()  # held from reading names.json to replacing it

    def all(self) -> Sequence[Image]:
        """Returns each named module whose file exists as an Image, sorted by name."""
        return [
            Image(name, module.identity, path.stat().st_size, used_at_ms=module.used_at_ms)
            for name, module in sorted(self._read().items())
            if (path := self._path(module.digest)).exists()
        ]

    def find(self, reference: str) -> tuple[Path, Module]:
        """Returns the module's file and its record. Raises FailedPrecondition (ImageMissing)."""
        known = self._read()
        module = known.get(_spelled(reference, known))
        if module is None or not (path := self._path(module.digest)).exists():
            raise FailedPrecondition(
                f"the module {reference} is not on this node",
                reason="ImageMissing",
                remedy=f"cloudlessctl image import FILE.wasm --reference {reference}",
            )
        return path, module

    def add(self, file: Path, reference: str) -> Image:
        """Imports a module, replacing any module of this name. Raises InvalidArgument and keeps nothing if the module
        cannot be run."""
        if not reference:
            raise InvalidArgument(
                "a module file does not contain a name", reason="NoReference", remedy="specify one with --reference"
            )
        if file.stat().st_size > MODULE_BYTES_MAX:
            raise InvalidArgument(f"the module is larger than {MODULE_BYTES_MAX >> 20} MiB", reason="BadImage")
        _check(file)
        return self._store(file, reference, "", 0)

    def add_pulled(self, file: Path, reference: str, *, manifest: str, now_ms: int) -> Image:
        """Works like `add`, for a module from a registry. It is not compiled here, but only in the confined engine
        process. Raises InvalidArgument if the file is not a module."""
        if not is_module(file):
            raise InvalidArgument("the file contains no WebAssembly module", reason="BadImage")
        return self._store(file, reference, manifest, now_ms, put=_link)

    def _store(
        self,
        file: Path,
        reference: str,
        manifest: str,
        now_ms: int,
        *,
        put: Callable[[Path, Path], object] = shutil.copyfile,
    ) -> Image:
        """Stores the module file by its digest, points the reference at it, and returns its image."""
        with file.open("rb") as data:
            hasher = hashlib.file_digest(data, "sha256")
        module = Module(f"sha256:{hasher.hexdigest()}", manifest, now_ms)
        path = self._path(module.digest)
        with self._changing:
            if not path.exists():
                path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
                # Another user runs the module, so the parent directories can be traversed but not listed.
                self._root.chmod(0o711)
                temporary = path.with_suffix(f".{os.getpid()}.tmp")
                put(file, temporary)
                temporary.chmod(0o444)
                put_in_place(temporary, path)
            others = {name: other for name, other in self._read().items() if full_name(name) != full_name(reference)}
            self._write({**others, reference: module})
        log.info("module.stored", reference=reference, digest=module.identity)
        return Image(reference, module.identity, path.stat().st_size, used_at_ms=now_ms)

    def touch(self, reference: str, *, now_ms: int) -> None:
        """Records that a pulled module is in use, at most once every few minutes."""
        with self._changing:
            known = self._read()
            name = _spelled(reference, known)
            module = known.get(name)
            if module is not None and module.manifest and abs(now_ms - module.used_at_ms) >= _TOUCH_INTERVAL_MS:
                self._write({**known, name: replace(module, used_at_ms=now_ms)})

    def prune(
        self,
        keep: frozenset[str],
        *,
        unused_for_ms: int,
        now_ms: Callable[[], int],
        enough: Callable[[], bool] | None = None,
    ) -> Sequence[Image]:
        """Removes pulled modules, least recently used first. Imported modules are kept, as they cannot be fetched
        again. A running module has its own hard link. `keep` has names as in specs; `now_ms` is the wall clock."""
        kept = {full_name(reference) for reference in keep}
        removed = []
        with self._changing:
            known = self._read()
            now = now_ms()  # read after the records, so that a later time can only come from a wrong clock
            for name, module in sorted(known.items(), key=lambda item: (item[1].used_at_ms, item[0])):
                lately = now - unused_for_ms < module.used_at_ms <= now
                if full_name(name) in kept or not module.manifest or lately:
                    continue
                if enough is not None and enough():
                    break
                path = self._path(module.digest)
                size = path.stat().st_size if path.exists() else 0
                del known[name]
                self._write(known)
                if all(other.digest != module.digest for other in known.values()):
                    path.unlink(missing_ok=True)
                if all(other.manifest != module.manifest for other in known.values()):
                    self.signatures(module.manifest).unlink(missing_ok=True)
                removed.append(Image(name, module.identity, size, used_at_ms=module.used_at_ms))
        return removed

    def signatures(self, digest: str) -> Path:
        """Returns the path of the file with a manifest's signatures."""
        return self._root / "signatures" / f"{digest.removeprefix('sha256:')}.json"

    def has_manifest(self, digest: str) -> bool:
        """Returns whether a stored module was pulled through this manifest or index."""
        return any(module.manifest == digest for module in self._read().values())

    @contextlib.contextmanager
    def partial(self, digest: str) -> Iterator[Path]:
        """Yields the file that a layer is pulled into, and deletes it afterwards. If the block fails, it is kept for a
        retry."""
        path = self._root / "partial" / digest.removeprefix("sha256:")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._root.chmod(0o711)
        yield path
        path.unlink(missing_ok=True)

    def drop_partial(self, *, older_than_s: float, now_s: float) -> None:
        """Removes the leftovers of abandoned pulls."""
        for path in (self._root / "partial").glob("*"):
            with contextlib.suppress(FileNotFoundError):
                if path.stat().st_mtime <= now_s - older_than_s:
                    path.unlink()

    def _path(self, digest: str) -> Path:
        return self._root / "sha256" / f"{digest.removeprefix('sha256:')}.wasm"

    def _read(self) -> dict[str, Module]:
        """Reads the index of modules by reference, which is empty if its file is missing."""
        try:
            return {name: Module(**known) for name, known in json.loads(self._names.read_text()).items()}
        except FileNotFoundError:
            return {}

    def _write(self, names: Mapping[str, Module]) -> None:
        """Replaces the index file that maps names to modules."""
        write_private(
            self._names, json.dumps({name: asdict(module) for name, module in names.items()}, indent=1).encode()
        )


def _spelled(reference: str, known: Collection[str]) -> str:
    """Returns the spelling of this name in `known`; the reference itself if it is not there."""
    if reference in known:
        return reference
    full = full_name(reference)
    return next((name for name in known if full_name(name) == full), reference)


def full_name(reference: str) -> str:
    """Returns the canonical form of a name: with its tag if it names a registry, else without `:latest`."""
    if not references.names_registry(reference):
        return reference.removesuffix(":latest")
    try:
        return str(references.parse(reference))
    except InvalidArgument:
        return reference


def _link(file: Path, to: Path) -> None:
    """Hard-links one of the store's own temporary files, instead of copying it."""
    to.unlink(missing_ok=True)
    link_or_copy(file, to)


def probe_engine(directory: Path) -> str:
    """Runs a small module in a subprocess, with this directory as its /data, and returns the engine's version. Raises
    FailedPrecondition with the cause."""
    argv = [sys.executable, "-I", str(HOST), "probe", str(directory)]
    try:
        done = subprocess.run(argv, capture_output=True, timeout=_CHECK_TIMEOUT_S, env={}, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FailedPrecondition(f"the engine could not be tried: {error}", reason="FeatureMissing") from None
    if done.returncode:
        ending = signal.strsignal(-done.returncode) if done.returncode < 0 else f"exit status {done.returncode}"
        cause = done.stderr.decode(errors="replace").strip().rpartition("\n")[2][:300] or ending
        raise FailedPrecondition(f"the engine does not work on this device: {cause}", reason="FeatureMissing")
    return done.stdout.decode().strip()


def _check(file: Path) -> None:
    """Validates the module in a subprocess: the agent never loads the engine, which costs tens of MiB."""

    argv = [sys.executable, "-I", str(HOST), "check", str(file)]
    try:
        done = subprocess.run(argv, capture_output=True, timeout=_CHECK_TIMEOUT_S, env={}, check=False)
    except subprocess.TimeoutExpired:
        raise InvalidArgument("the module takes too long to compile", reason="BadImage") from None
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().removeprefix("cloudless: ")[:500]
        raise InvalidArgument(f"not a runnable module: {why}", reason="BadImage")
