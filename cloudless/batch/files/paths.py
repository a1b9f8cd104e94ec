"""Decides which absolute paths in a command belong to the user's machine, and maps them into an item's view."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path, PurePath
from typing import Final

from cloudless.batch.core.batch_files import VIEW_ROOT

# A node has its own of these. The others hold users' files, although they lie in one of them.
_SYSTEM: Final = re.compile(
    r"/(?!(var/(tmp|folders|home|mnt)|run/media)(/|$))"
    r"(bin|boot|dev|etc|lib\w*|nix|opt|proc|run|sbin|snap|sys|system|usr|var|Applications|Library|System)(/|$)"
)
# Not after another part of a word, as in s/a/b/, {}/a and a URL.
_ABSOLUTE: Final = re.compile(
    r"""(?:(?<=^)|(?<=[\s=<>(@,])|(?<=^-\w)|(?<=\s-\w)|(?<=^["'])|(?<=[\s=<>(]["']))"""
    r"""/[\w.+@%-][^\s'"`;|&<>(),:]*"""
)
# The first argument of these programs is a pattern or text, also where it looks like a path.
_BEFORE_TEXT: Final = re.compile(r"""(^|[\s|;&(/])([efz]?grep|rg|sed|[gm]?awk|jq|echo|printf)(\s+-\S+)*\s+["']?$""")


def view_path(path: str | Path) -> str:
    """Returns where a local path lies in a view, without a leading slash. A drive of Windows becomes a directory."""
    drive, rest = os.path.splitdrive(os.path.abspath(path))
    name = (re.sub(r"\W", "", drive) + rest.replace(os.sep, "/")).lstrip("/")
    if name.isascii():
        return name
    # The path of the working directory is part of the batch's definition, which must be Unicode.
    here = Path.cwd().parts
    return "/".join(
        part.encode(errors="replace").decode() if here[at + 1 : at + 2] == (part,) else part
        for at, part in enumerate(name.split("/"))
    )


def shown(path: str | Path) -> str:
    """Returns the path as a user would write it in the working directory."""
    absolute = Path(os.path.abspath(path))
    is_near = absolute.is_relative_to(Path.cwd().parent) and len(Path.cwd().parts) > 3
    return (
        Path(os.path.relpath(absolute)).as_posix() if is_near or absolute.is_relative_to(Path.cwd()) else str(absolute)
    )


def is_hidden(path: str | Path) -> bool:
    """Returns whether the path is hidden, or in a hidden directory that does not hold the working directory."""
    absolute, here = Path(os.path.abspath(path)).parts, Path.cwd().parts
    return any(part.startswith(".") and absolute[: at + 1] != here[: at + 1] for at, part in enumerate(absolute))


def is_users(path: str, *, has_image: bool) -> bool:
    """Returns whether an absolute path means this machine's file rather than the node's. One with two leading slashes
    never does, which is how a user says so. Nor does one without a drive on Windows."""
    if path.startswith("//") or "\0" in path or not PurePath(path).is_absolute():
        return False
    plain = Path(os.path.normpath(path))
    owns = (home for home in (Path.cwd(), Path.home()) if len(home.parts) > 2)
    if any(plain.is_relative_to(home) for home in owns):
        return True
    if _SYSTEM.match(plain.as_posix()):
        return False
    existing = next(
        ancestor for ancestor in (plain, *plain.parents) if os.path.exists(ancestor) or ancestor == ancestor.parent
    )
    # An image may have its own /home/app or /data/model, so a directory of that name here is no evidence.
    return len(existing.parts) > (2 if has_image and existing != plain and existing.name != "tmp" else 1)


def mapped(path: str) -> str:
    """Returns the word by which an item finds an absolute path of this machine."""
    return VIEW_ROOT + (path.lstrip("/") if path.startswith("/") else view_path(path))


def unmapped(word: str) -> str:
    """Returns the path of this machine that a word names. It is empty for a path of the node."""
    if word.startswith(VIEW_ROOT):
        rest = word.removeprefix(VIEW_ROOT)
        return f"/{rest}" if os.sep == "/" else f"{rest[:1]}:{rest[1:]}"
    if word.startswith(("~/", "$HOME/", "${HOME}/")):
        return str(Path.home() / word.partition("/")[2])
    return "" if word.startswith("/") or "\0" in word else word


def with_mapped_paths(word: str, *, before: str = "", has_image: bool) -> str:
    """Maps each absolute path of this machine in a word of a command. `before` has the words that precede it."""
    if os.sep != "/" and os.path.isabs(word) and PurePath(word).drive:
        return mapped(word)

    def replace(found: re.Match[str]) -> str:
        is_text = _BEFORE_TEXT.search(f"{before} {word[: found.start()]}"[-200:])
        return mapped(found[0]) if not is_text and is_users(found[0], has_image=has_image) else found[0]

    return _ABSOLUTE.sub(replace, word)


def is_outside(path: str) -> bool:
    """Returns whether an absolute path is neither the working directory nor in it."""
    return not os.path.join(path, "").startswith(os.path.join(os.getcwd(), ""))


def resolved(path: str) -> str:
    """Returns the absolute path without links among its directories. The entry itself may be a link."""
    directory, name = os.path.split(os.path.abspath(path))
    return os.path.join(os.path.realpath(directory), name)


def behind_links(named: Iterable[str], links: Mapping[str, str]) -> set[str]:
    """Returns where the named paths and the links of a view really are, unless that is hidden, as ~/.ssh is."""
    return (
        {path for path in (*map(os.path.realpath, named), *links.values()) if not is_hidden(path)} if links else set()
    )
