"""Stores this device's WebAssembly modules by reference.

ROOT/sha256/<hex>.wasm      the modules; read-only
ROOT/names.json             maps each reference to its `Module`; replaced as a whole
ROOT/signatures/<hex>.json  signatures of pulled modules, by the signed digest
ROOT/partial/<hex>          a partially pulled layer
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shutil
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
from cloudless.identity.files import put_in_place, write_private

log = structlog.get_logger(__name__)

MAGIC: Final = b"\0asm"
HOST: Final = Path(__file__).with_name("host.py")
MODULE_BYTES_MAX: Final = 512 * 2**20
_CHECK_TIMEOUT_S: Final = 60.0
_PIECE: Final = 2**20
_TOUCH_INTERVAL_MS: Final = 5 * 60_000


@dataclass(frozen=True, slots=True)
class Module:
    """`digest` is the file's. `manifest` is what its registry means by the name; empty: it was imported."""

    digest: str
    manifest: str = ""
    used_at_ms: int = 0

    @property
    def identity(self) -> str:
        """The digest that people and signatures know it by."""
        return self.manifest or self.digest


def is_module(path: Path) -> bool:
    """Whether the file begins as a binary module does."""
    with path.open("rb") as file:
        return file.read(len(MAGIC)) == MAGIC


class Modules:
    """`root` is made when the first one comes. Every method blocks, and may be called from any thread."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._names = root / "names.json"
        self._changing = threading.Lock()  # held from reading names.json to replacing it

    def all(self) -> Sequence[Image]:
        return [
            Image(name, module.identity, path.stat().st_size, used_at_ms=module.used_at_ms)
            for name, module in sorted(self._read().items())
            if (path := self._path(module.digest)).exists()
        ]

    def find(self, reference: str) -> tuple[Path, Module]:
        """The module's file and what is known of it. Raises FailedPrecondition (ImageMissing)."""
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
        """Takes a module in under this name; a module that has the name already loses it. Raises InvalidArgument for
        what cannot be run; nothing is left of it then."""
        if not reference:
            raise InvalidArgument(
                "a module file does not contain a name", reason="NoReference", remedy="specify one with --reference"
            )
        if file.stat().st_size > MODULE_BYTES_MAX:
            raise InvalidArgument(f"the module is larger than {MODULE_BYTES_MAX >> 20} MiB", reason="BadImage")
        _check(file)
        return self._store(file, reference, "", 0)

    def add_pulled(self, file: Path, reference: str, *, manifest: str, now_ms: int) -> Image:
        """As `add`, of what a registry means by the name. It is not compiled here: that is for the engine's own
        process, which is confined. Raises InvalidArgument for what is no module at all."""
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
        hasher = hashlib.sha256()
        with file.open("rb") as data:
            while piece := data.read(_PIECE):
                hasher.update(piece)
        module = Module(f"sha256:{hasher.hexdigest()}", manifest, now_ms)
        path = self._path(module.digest)
        with self._changing:
            if not path.exists():
                path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
                # Another user runs it: the folders above may be entered, their contents not listed.
                self._root.chmod(0o711)
                temporary = path.with_suffix(f".{os.getpid()}.tmp")
                put(file, temporary)
                temporary.chmod(0o444)
                put_in_place(temporary, path)
            others = {name: each for name, each in self._read().items() if full_name(name) != full_name(reference)}
            self._write({**others, reference: module})
        log.info("module.stored", reference=reference, digest=module.identity)
        return Image(reference, module.identity, path.stat().st_size, used_at_ms=now_ms)

    def touch(self, reference: str, *, now_ms: int) -> None:
        """Writes down that a pulled module is used now; not more often than every few minutes."""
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
        """Removes what came from registries, the least recently used first; what was imported stays, for nobody could
        bring it back, and what runs has a link of its own. `keep` are names as specs have them, `now_ms` is the wall
        clock."""
        kept = {full_name(each) for each in keep}
        removed = []
        with self._changing:
            known = self._read()
            now = now_ms()  # after that: nothing was used later, but by a clock that was wrong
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
        """Where the signatures of a manifest are kept."""
        return self._root / "signatures" / f"{digest.removeprefix('sha256:')}.json"

    def has_manifest(self, digest: str) -> bool:
        """Whether a module is here that came as this manifest (or index)."""
        return any(module.manifest == digest for module in self._read().values())

    @contextlib.contextmanager
    def partial(self, digest: str) -> Iterator[Path]:
        """The file that a layer is pulled into; it stays where the block fails, for the next attempt."""
        path = self._root / "partial" / digest.removeprefix("sha256:")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._root.chmod(0o711)
        yield path
        path.unlink(missing_ok=True)

    def drop_partial(self, *, older_than_s: float, now_s: float) -> None:
        """Removes what pulls that were given up have left."""
        for path in (self._root / "partial").glob("*"):
            with contextlib.suppress(FileNotFoundError):
                if path.stat().st_mtime <= now_s - older_than_s:
                    path.unlink()

    def _path(self, digest: str) -> Path:
        return self._root / "sha256" / f"{digest.removeprefix('sha256:')}.wasm"

    def _read(self) -> dict[str, Module]:
        try:
            return {name: Module(**known) for name, known in json.loads(self._names.read_text()).items()}
        except FileNotFoundError:
            return {}

    def _write(self, names: Mapping[str, Module]) -> None:
        write_private(self._names, json.dumps({name: asdict(m) for name, m in names.items()}, indent=1).encode())


def _spelled(reference: str, known: Collection[str]) -> str:
    """As the module of this name is called in `known`; the reference itself where there is none."""
    if reference in known:
        return reference
    full = full_name(reference)
    return next((name for name in known if full_name(name) == full), reference)


def full_name(reference: str) -> str:
    """One spelling for all of a name: with its tag where it says at which registry it is, else without `:latest`."""
    if not references.names_registry(reference):
        return reference.removesuffix(":latest")
    try:
        return str(references.parse(reference))
    except InvalidArgument:
        return reference


def _link(file: Path, to: Path) -> None:
    """Of a file of our own, which is not copied and goes afterwards."""
    to.unlink(missing_ok=True)
    os.link(file, to)


def _check(file: Path) -> None:
    """In a process of its own: the agent never loads the engine, which costs tens of MiB."""
    import subprocess

    argv = [sys.executable, "-I", str(HOST), "check", str(file)]
    try:
        done = subprocess.run(argv, capture_output=True, timeout=_CHECK_TIMEOUT_S, env={}, check=False)
    except subprocess.TimeoutExpired:
        raise InvalidArgument("the module takes too long to compile", reason="BadImage") from None
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().removeprefix("cloudless: ")[:500]
        raise InvalidArgument(f"not a runnable module: {why}", reason="BadImage")
