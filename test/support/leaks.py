"""Searches files on disk for secrets stored in plaintext."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path


def holding(text: bytes, directory: Path, *, beside: str = "") -> list[Path]:
    """The files under `directory` that contain the secret. Directories named `beside` are skipped."""
    return [path for path in _files(directory) if beside not in path.parts and _has(path, text)]


def _files(directory: Path) -> Iterator[Path]:
    """Tolerates concurrent removal of files. Skips bind-mounted namespaces, which cannot be read."""
    for folder, _, names in os.walk(directory):
        if "netns" not in Path(folder).parts:
            for path in (Path(folder, name) for name in names):
                if path.is_file() and not path.is_symlink():
                    yield path


def _has(path: Path, text: bytes) -> bool:
    try:
        return text in path.read_bytes()
    except FileNotFoundError:  # gone since
        return False
