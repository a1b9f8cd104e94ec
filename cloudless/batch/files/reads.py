"""Finds the variables that scripts and programs may read, among those that only the user's own machines get.

Python tells that while it runs (`agent.steps.batches.venv`). For other code, a name in its text or among its strings
counts, and so does every name if the code looks at the whole environment or computes a name.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Collection, Iterable
from typing import Final

from cloudless.batch.core import facts
from cloudless.batch.files.contents import Content

_SCRIPT_BYTES_MAX: Final = 2**20
_PROGRAM: Final = b"\x7fELF"
_NAME_BYTES_MAX: Final = 256
_READS_ANY: Final = re.compile(
    r"""\$\{!\w+[:}]|\beval\b.*\\\$[{$]|\bprintenv\b(?![ ]+\w)|\bcompgen[ ]-[ev]  # a shell
    |(?:^|[;&(`])[ \t]*(?:env(?:[ ]-0)?|set|export[ ]-p|declare[ ]-[px])[ ]*[|>]|\$\(env\)|/proc/\S+/environ\b
    |\bprocess\.env\b(?!\.|\?\.|\[["'])|\bSys\.getenv\((?!["'])  # JavaScript and R
    |%ENV\b|\$ENV\{\$|\bENV(?:IRON)?\[(?!["'])|\bin[ ]ENVIRON\b  # Perl, Ruby and awk""",
    re.VERBOSE | re.MULTILINE,
)


def for_python(names: Collection[str]) -> list[str]:
    """Returns what a Python that lacks these variables must not miss."""
    directories = os.environ["PYTHONPATH"].split(os.pathsep) if "PYTHONPATH" in names else []
    entries = (entry for directory in directories for entry in glob.glob("*", root_dir=directory or "."))
    modules = (facts.ON_PYTHONPATH + entry.partition(".")[0] for entry in entries)
    return [*names, facts.EVERY_NAME, *modules] if names else []


def in_file(file: Content, names: Collection[str]) -> list[str]:
    """Returns the names that a file may read, if it is a script or a compiled program."""
    if not (names and file.size):
        return []
    if (head := file.part(0)).startswith(_PROGRAM):
        return among_strings(file.parts(), names)
    if file.size > _SCRIPT_BYTES_MAX or b"\0" in head:
        return []
    return in_text(b"".join(file.parts()).decode(errors="replace"), names)


def among_strings(pieces: Iterable[bytes], names: Collection[str]) -> list[str]:
    """Returns the names that compiled code has as whole strings, as it needs them for getenv(3)."""
    found, end = set[str](), b""
    names = [name for name in names if len(name) > 1]  # any data has a single letter
    for piece in pieces:
        data, end = end + piece, piece[-_NAME_BYTES_MAX:]
        found.update(name for name in names if b"\0%b\0" % name.encode() in data)
    return sorted(found)


def in_text(text: str, names: Collection[str]) -> list[str]:
    if _READS_ANY.search(text):
        return sorted(names)
    words = set(re.findall(r"""(?:[$"'.{^!]|%\{?|\$\(|printenv +)([A-Za-z_]\w*)""", text))
    words.update(re.findall(r"\w+", " ".join(re.findall(r"\(\((.{1,200}?)\)\)", text))))  # a shell's arithmetic
    prefixes = tuple(word.upper() for word in words if re.fullmatch(r"[A-Za-z]\w+_", word))
    return sorted(name for name in names if name in words or name.startswith(prefixes))
