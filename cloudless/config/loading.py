"""Loads a program's settings from flags, environment, file and defaults."""

import argparse
import dataclasses
import sys
import typing
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from cloudless.build import version
from cloudless.config.fields import leaves
from cloudless.config.files import read_entries
from cloudless.config.values import parse, show

_PRECEDENCE = (
    "The order of precedence is flag, environment, file, default. Each setting has a flag, an environment variable "
    "and a key in the file: --listen-api, CLOUDLESS_LISTEN_API, listen: {api: ...}."
)


def load[C](
    cls: type[C],
    program: str,
    argv: Sequence[str],
    environment: Mapping[str, str],
    *,
    about: str = "",
    check: Callable[[C], None] | None = None,
) -> C:
    """Loads the configuration from flags, environment and `--config FILE`; `about` describes the program in the help.
    Exits with status 2 on a bad flag, as argparse does; raises InvalidArgument (BadSetting) for a bad value, naming its
    source.

    With `check` the program has the flag `--check-config`, which calls it with the configuration and exits with 0
    unless it raises.
    """
    parser = argparse.ArgumentParser(
        program,
        usage="%(prog)s [--config FILE] [SETTING ...]",
        description=about or cls.__doc__,
        epilog=_PRECEDENCE,
        allow_abbrev=False,
    )
    parser.add_argument("--version", action="version", version=f"{program} {version()}")
    parser.add_argument(
        "--config",
        metavar="FILE",
        default=environment.get("CLOUDLESS_CONFIG_FILE", ""),
        help="YAML settings file (or CLOUDLESS_CONFIG_FILE); see config/*.example.yaml.",
    )
    if check is not None:
        parser.add_argument(
            "--check-config",
            action="store_true",
            help="Validate the file, environment and flags without starting. Exits with status 0 if they are valid, 2 "
            "if not.",
        )
    every = leaves(typing.cast(type, cls))
    for leaf in every:
        shown = show(leaf)
        default = f" [default: {shown}]" if shown else ""
        parser.add_argument(
            leaf.flag, dest=leaf.flag, metavar=leaf.kind.metavar, help=(leaf.doc + default).replace("%", "%%")
        )
    flags = vars(parser.parse_args(list(argv)))
    known = {leaf.path: leaf for leaf in every}
    from_file = read_entries(Path(flags["config"]), known) if flags["config"] else {}
    values: dict[tuple[str, ...], Any] = {}
    for leaf in every:
        if flags[leaf.flag] is not None:
            values[leaf.attributes] = parse(leaf, flags[leaf.flag], leaf.flag)
        elif leaf.variable in environment:
            values[leaf.attributes] = parse(leaf, environment[leaf.variable], leaf.variable)
        elif leaf.path in from_file:
            values[leaf.attributes] = parse(leaf, from_file[leaf.path].value, from_file[leaf.path].source)
    config = build(cls, values)
    if check is not None and flags["check_config"]:
        # Also validate overridden values: the daemon may later start without the flag or variable.
        for key, entry in from_file.items():
            parse(known[key], entry.value, entry.source)
        check(config)
        sys.stdout.write(f"{program}: the settings are valid ({flags['config'] or 'no file'})\n")
        raise SystemExit(0)
    return config


def from_environment[C](cls: type[C], environment: Mapping[str, str]) -> C:
    """Loads the configuration from environment variables alone. Raises InvalidArgument (BadSetting) as `load` does."""
    found = [leaf for leaf in leaves(typing.cast(type, cls)) if leaf.variable in environment]
    return build(cls, {leaf.attributes: parse(leaf, environment[leaf.variable], leaf.variable) for leaf in found})


def overlaid[C](cls: type[C], path: Path, *, under: Mapping[str, object]) -> C:
    """Loads a flat configuration object from the YAML file `path`, with missing values taken from `under` (by
    attribute). Raises InvalidArgument (BadSetting) that names the file and what is wrong with it."""
    known = {leaf.path: leaf for leaf in leaves(typing.cast(type, cls))}
    values: dict[tuple[str, ...], Any] = {(name,): value for name, value in under.items()}
    for key, entry in read_entries(path, known).items():
        values[known[key].attributes] = parse(known[key], entry.value, entry.source)
    return build(cls, values)


def build[C](cls: type[C], values: Mapping[tuple[str, ...], object], prefix: tuple[str, ...] = ()) -> C:
    """Builds a configuration object from parsed values, keyed by attribute path."""
    hints = typing.get_type_hints(cls)
    arguments: dict[str, Any] = {}
    for field in dataclasses.fields(cls):  # type: ignore[arg-type]
        here = (*prefix, field.name)
        if dataclasses.is_dataclass(hints[field.name]):
            arguments[field.name] = build(hints[field.name], values, here)
        elif here in values:
            arguments[field.name] = values[here]
    return cls(**arguments)
