"""Supplies the locales of a batch's user, for the C library of this node and of its built-in image. Blocks."""

import contextlib
import hashlib
import platform
import re
import subprocess
import tempfile
import zlib
from pathlib import Path
from typing import Final

import msgspec

from cloudless.agent.cache.contents import ContentCache

NAME: Final = re.compile(r"(?P<source>[A-Za-z][\w-]{0,30})(?:\.(?P<charset>\w[\w-]{0,20}))?(?P<modifier>@\w{1,20})?")
_COMPILED: Final = Path("/usr/lib/locale")
_COMPILE_S: Final = 120


def files_of(name: str, kept: tuple[ContentCache, str] | None) -> dict[str, bytes]:
    """Returns a locale's files by their relative paths. A node that has neither the locale nor its source returns those
    of C.UTF-8, because without any, programs would treat text as ASCII."""
    parts = NAME.fullmatch(name)
    assert parts is not None
    charset, modifier = parts["charset"] or "", parts["modifier"] or ""
    suffix = f".{charset.lower().replace('-', '')}" if charset else ""
    if files := _read(_COMPILED / f"{parts['source']}{suffix}{modifier}"):
        return files
    key = hashlib.sha256(f"locale {name} {platform.libc_ver()}".encode()).hexdigest()[:32]
    if kept and (file := kept[0].open(kept[1], key)):
        with file, contextlib.suppress(OSError, zlib.error):  # the checksum of zlib finds damage
            return msgspec.msgpack.decode(zlib.decompress(file.read()), type=dict[str, bytes])
    files = _compiled(parts["source"] + modifier, "UTF-8" if suffix == ".utf8" else charset or "ISO-8859-1")
    data = zlib.compress(msgspec.msgpack.encode(files), 1)
    if files and kept and (download := kept[0].begin(kept[1], key, len(data), is_shared=True)):
        download.write(data)
        download.end(is_whole=True)
    return files or _read(_COMPILED / "C.utf8") or _read(_COMPILED / "C.UTF-8")


def _compiled(source: str, charset: str) -> dict[str, bytes]:
    """Returns the files that localedef makes, or none. That takes seconds."""
    with tempfile.TemporaryDirectory() as scratch, contextlib.suppress(OSError, subprocess.SubprocessError):
        command = ["localedef", f"--inputfile={source}", f"--charmap={charset}", "./locale"]
        subprocess.run(command, cwd=scratch, capture_output=True, check=True, timeout=_COMPILE_S)
        return _read(Path(scratch, "locale"))
    return {}


def _read(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}
