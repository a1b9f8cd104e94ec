"""Reads what `apply` is given: text, mappings, files, and the directory of a Compose project."""

from __future__ import annotations

import json
import os
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax import saved_text
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.deploy import NOTHING
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.projects import as_apps
from cloudless.errors import InvalidArgument
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.compose_discovery import project_files
from cloudless.manifest.compose_files import is_compose
from cloudless.manifest.git_history import deleted_in_git, outside_checkout
from cloudless.manifest.local_work import Holds
from cloudless.manifest.workstation import Workstation
from cloudless.wording import counted
from cloudless.yamlfile.loader import load

if TYPE_CHECKING:
    from cloudless.client._results import Manifests

_PROBLEMS_SHOWN: Final = 20


def sources_of(manifests: Sequence[Manifests]) -> Iterator[Source]:
    """Yields a source for each text, mapping, file or project file, and refuses Compose given as text."""
    for number, given in enumerate(manifests, 1):
        if not isinstance(given, os.PathLike):
            source = Source(*_content(given, number))
            if _is_compose(source):  # text may come from a program's own users, and could name any file or variable
                remedy = "pass the pathlib.Path of its file or directory"
                raise InvalidArgument(f"{source.name} is a Compose file", reason="BadManifest", remedy=remedy)
            yield source
        elif files := _project_files(Path(given)):
            yield from (Source(*_content(file, number), str(given)) for file in files)
        else:
            yield Source(*_content(given, number))


def _is_compose(source: Source) -> bool:
    text = source.data if isinstance(source.data, str) else saved_text.decode(source.data, "replace")
    return ("services" in text or "include" in text) and any(map(is_compose, load(source.data, source.name)[0]))


def _project_files(directory: Path) -> list[Path]:
    """Returns the files of the Compose project in a directory, if it has one."""
    dotenv = b""
    with suppress(OSError):
        dotenv = (directory / ".env").read_bytes()
    return project_files(os.environ, directory, dotenv)


def read(fabric: Fabric, sources: Sequence[Source], settings: ComposeSettings) -> Parsed:
    """Parses the sources, and warns of their warnings. Raises InvalidArgument if any document has a problem."""
    local = None
    if any(map(_is_compose, sources)):
        # This client cannot import data, so the manifests carry a small directory even if it looks like data.
        names, content = partial(fabric.app_names, adopting=settings.app), fabric.volume_content(Holds.UNRECORDED)
        local = Workstation(
            Path.cwd(),
            os.environ,
            settings,
            app_names=names,
            volume_content=content,
            deployed=fabric.deployed(),
            deleted_in_git=deleted_in_git,
            outside_checkout=outside_checkout,
        )
    parsed = parse(sources, namespace=fabric.namespace, workstation=local)
    if problems := parsed.problems:
        lines = "".join(f"\n  {problem}" for problem in problems[:_PROBLEMS_SHOWN])
        count = counted(len(problems), "problem")
        raise InvalidArgument(f"{count} in the manifests{NOTHING}:{lines}", reason="BadManifest")
    for warning in parsed.warnings:
        warnings.warn(str(warning), stacklevel=6)
    if not parsed.documents and not parsed.warnings:
        raise InvalidArgument("there is no manifest to apply", reason="BadManifest")
    for node in parsed.nodes:
        message = f"{node.file}:{node.line} is a Node manifest{NOTHING}"
        raise InvalidArgument(message, reason="BadManifest", remedy="apply it with `cloudlessctl apply -f`")
    return parsed if local is None else as_apps(parsed, sources, local)


def _content(manifests: Manifests, number: int) -> tuple[str, str | bytes]:
    """Returns the name and the text of one manifest argument, which is text, a mapping or a path."""
    name = f"<manifest {number}>"
    if isinstance(manifests, str) and manifests.endswith((".yaml", ".yml", ".json")) and ":" not in manifests:
        raise InvalidArgument(f"{name} is a file name, but a string is read as YAML", remedy="pass a pathlib.Path")
    if isinstance(manifests, str | bytes):
        return name, manifests
    if isinstance(manifests, Mapping):
        try:
            return name, json.dumps(dict(manifests), ensure_ascii=False)
        except (TypeError, ValueError, RecursionError) as error:
            raise InvalidArgument(f"{name} is not JSON data: {error}", reason="BadManifest") from None
    path = Path(manifests)
    try:
        return str(path), path.read_bytes()
    except OSError as error:
        raise InvalidArgument(
            f"cannot read {path}: {error.strerror}", remedy="give the path of a file, or of a Compose project"
        ) from None
