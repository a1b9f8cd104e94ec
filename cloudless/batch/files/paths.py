"""Converts between this machine's paths and those of a view, which differ only on Windows."""

from __future__ import annotations

import os
import re
from pathlib import Path, PurePath


def in_view(path: str | Path) -> str:
    """Returns where a local path lies in a view. A drive of Windows becomes a directory."""
    drive, rest = os.path.splitdrive(os.path.abspath(path))
    return "/" + (re.sub(r"\W", "", drive) + rest.replace(os.sep, "/")).strip("/")


def local(path: str) -> str:
    """Returns the path on this machine of one in a view."""
    return path if os.sep == "/" else os.path.normpath(f"{path[1:2]}:/{path[3:]}")


def real(path: str) -> str:
    """Returns the path on this machine to which one in a view leads."""
    return os.path.realpath(local(path))


def portable_word(word: str) -> str:
    """Returns the word by which an item finds a path with a drive, and any other word as it is."""
    return in_view(word) if PurePath(word).drive and os.path.isabs(word) else word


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


def is_outside(path: str) -> bool:
    """Returns whether an absolute path is neither the working directory nor in it."""
    return not os.path.join(path, "").startswith(os.path.join(os.getcwd(), ""))


def resolved(path: str) -> str:
    """Returns the absolute path without links among its directories. The entry itself may be a link."""
    directory, name = os.path.split(os.path.abspath(path))
    return os.path.join(os.path.realpath(directory), name)
