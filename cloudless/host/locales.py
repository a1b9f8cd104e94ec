"""Packs the files of a locale of the GNU C library, as this machine has or compiles them. Blocks."""

from __future__ import annotations

import contextlib
import hashlib
import platform
import re
import subprocess
import tempfile
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from cloudless.core import batch_variables

_NAME: Final = re.compile(r"(?P<source>[A-Za-z][\w-]{0,30})(?:\.(?P<charset>\w[\w-]{0,20}))?(?P<modifier>@\w{1,20})?")
_COMPILED: Final = Path("/usr/lib/locale")
_COMPILE_S: Final = 120
_BYTES_MAX: Final = 64 * 2**20


def named_in(variables: Mapping[str, str]) -> set[str]:
    stated = {value for name, value in variables.items() if batch_variables.is_of_locale(name)}
    return set(filter(_NAME.fullmatch, stated - {"C", "POSIX"}))


def needed_by(variables: Mapping[str, str]) -> set[str]:
    """Returns the locales in effect for which C.UTF-8 cannot stand in. A Mac calls that one UTF-8."""
    in_effect = {"LC_ALL": variables["LC_ALL"]} if variables.get("LC_ALL") else variables
    return {name for name in named_in(in_effect) if _plain(name) not in ("c.utf8", "utf8")}


def is_available(name: str) -> bool:
    """Returns whether programs on this machine can load a locale, in whatever form it is kept."""
    try:
        listed = subprocess.run(["locale", "-a"], capture_output=True, timeout=_COMPILE_S).stdout
    except OSError:  # as on Windows and Android
        return False
    return _plain(name) in _plain(listed.decode(errors="replace")).split()


def key_of(name: str) -> str:
    return hashlib.sha256(f"locale {name} {platform.libc_ver()}".encode()).hexdigest()[:32]


def installed(name: str) -> dict[str, bytes]:
    """Returns a locale's files by their relative paths, or none."""
    source, charset, modifier = _parts_of(name)
    return _read(_COMPILED / f"{source}{'.' if charset else ''}{_plain(charset)}{modifier}") or _read(_COMPILED / name)


def compiled(name: str) -> dict[str, bytes]:
    """Returns the files that localedef makes, or none. That takes seconds."""
    source, charset, modifier = _parts_of(name)
    charmap = "UTF-8" if _plain(charset) == "utf8" else charset or "ISO-8859-1"
    with tempfile.TemporaryDirectory() as scratch, contextlib.suppress(OSError, subprocess.SubprocessError):
        command = ["localedef", f"--inputfile={source}{modifier}", f"--charmap={charmap}", "./locale"]
        subprocess.run(command, cwd=scratch, capture_output=True, check=True, timeout=_COMPILE_S)
        return _read(Path(scratch, "locale"))
    return {}


def packed(files: Mapping[str, bytes]) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(files), 1)


def unpacked(data: bytes) -> dict[str, bytes]:
    """Returns no files for damaged data, which the checksum of zlib finds."""
    with contextlib.suppress(zlib.error, msgspec.DecodeError):
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(data, _BYTES_MAX), type=dict[str, bytes])
    return {}


def _parts_of(name: str) -> tuple[str, str, str]:
    parts = _NAME.fullmatch(name)
    assert parts is not None
    return parts["source"], parts["charset"] or "", parts["modifier"] or ""


def _plain(charset: str) -> str:
    return charset.lower().replace("-", "")


def _read(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}
