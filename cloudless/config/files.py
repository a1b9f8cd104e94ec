"""Reads the YAML settings file, and generates the example file that lists every setting."""

import typing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cloudless.config.fields import Leaf, leaves
from cloudless.config.values import show


@dataclass(frozen=True, slots=True)
class Entry:
    value: Any  # unparsed: a string, or a list or dict of strings
    source: str  # file, line and setting, as the prefix of error messages


def read_file(path: Path, known: dict[tuple[str, ...], Leaf]) -> dict[tuple[str, ...], object]:
    """Returns the values of `read_entries`, without their positions. Raises as that does."""
    return {key: entry.value for key, entry in read_entries(path, known).items()}


def read_entries(path: Path, known: dict[tuple[str, ...], Leaf]) -> dict[tuple[str, ...], Entry]:
    """Returns the file's settings, as typed, by their path. A key without a value is left out if its default is empty.

    Raises InvalidArgument (BadSetting) for a file that cannot be read or is not YAML, and for a key that is duplicated,
    is not in `known`, lacks a value or has one of the wrong shape.
    """
    from cloudless.config import yaml_settings

    return {key: Entry(value, source) for key, value, source in yaml_settings.read(path, known)}


def example(cls: type) -> str:
    """Returns the commented example file: every setting with its documentation and default."""
    lines = [f"# {(cls.__doc__ or '').strip()} Every line shows the default.", ""]
    open_section: tuple[str, ...] = ()
    for leaf in leaves(cls):
        section = leaf.path[:-1]
        for depth, name in enumerate(section):
            if section[: depth + 1] != open_section[: depth + 1]:
                lines += ["", f"{'  ' * depth}{name}:"]
        open_section = section
        indent = "  " * len(section)
        shown = show(leaf)
        if typing.get_origin(leaf.hint) is tuple:
            shown = f"[{shown}]"
        elif typing.get_origin(leaf.hint) is dict:
            shown = "{}"
        elif shown == "" or ":" in shown:
            shown = f'"{shown}"'
        lines += [f"{indent}# {leaf.doc}", f"{indent}{leaf.path[-1]}: {shown}"]
    return "\n".join(lines) + "\n"
