"""Validates file volumes: those whose files come from the manifest, config maps, secrets or the downward API."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from typing import Final

from cloudless.core.containers.downward import field_violations, resource_field_violations
from cloudless.core.spec import ConfigMapVolume, ConfigVolume, DownwardFile, ProjectedVolume, SecretVolume, Volume
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.violations import Violation

FILES_MAX: Final = 256
FILES_BYTES_MAX: Final = 64 * 2**10  # small, as every revision of the workload holds the files
ITEMS_MAX: Final = 4096  # per source
PROJECTED_SOURCES_MAX: Final = 64
PATH_BYTES_MAX: Final = 1024
_NAME_BYTES_MAX: Final = 255
_FILE_NAME: Final = re.compile(r"(?!\.\.?\Z)[-._a-zA-Z0-9]{1,253}", re.ASCII)  # the key syntax of Kubernetes


def is_key(name: str) -> bool:
    """Returns whether the name is a valid key of a secret or a config map."""
    return _FILE_NAME.fullmatch(name) is not None


def is_file_volume(volume: Volume) -> bool:
    """Returns whether the volume is of the kind config, secret, configMap or projected."""
    return any(kind is not None for kind in (volume.config, volume.secret, volume.config_map, volume.projected))


def path_parts(path: str) -> tuple[str, ...]:
    """Returns the names in a path, without empty ones and `.`."""
    return tuple(part for part in path.split("/") if part not in ("", "."))


def relative_path_problem(path: str) -> str:
    """Returns why this is not a path within a volume; empty if it is one."""
    if path.startswith("/"):
        return "is not relative"
    if "\0" in path:
        return "contains a NUL character"
    encoded = path.encode(errors="surrogatepass")
    if len(encoded) > PATH_BYTES_MAX or any(len(part) > _NAME_BYTES_MAX for part in encoded.split(b"/")):
        return "is too long"
    return "contains .." if ".." in path_parts(path) else ""


def source_name_violations(name: str, path: str, *, is_secret: bool) -> Iterator[Violation]:
    if not is_dns_name(name):
        noun = "secret" if is_secret else "config map"
        what = f"{name[:80]!r} is not a valid {noun} name" if name else "a name is required"
        yield Violation(path, what, f"name a {noun} of the workload's namespace")


def key_violations(key: str, path: str, *, is_secret: bool) -> Iterator[Violation]:
    if not is_key(key):
        noun = "secret" if is_secret else "config map"
        what = f"{key[:80]!r} is not a valid {noun} key" if key else "a key is required"
        yield Violation(path, what, f"list its keys with: cloudlessctl {noun.replace(' ', '')} describe NAME")


def mode_violations(mode: int, path: str, *, highest: int = 0o777) -> Iterator[Violation]:
    if not 0 <= mode <= highest:
        yield Violation(path, f"the mode 0{mode:o} is out of range", f"use at most 0{highest:o}, with the leading zero")


def file_volume_violations(volume: Volume, path: str, *, containers: Collection[str]) -> Iterator[Violation]:
    """Checks a volume whose content is files. `containers`: the names of the workload's containers."""
    if volume.config is not None:
        yield from _config(volume.config, f"{path}.config")
    elif volume.secret is not None:
        yield from _source(volume.secret, f"{path}.secret")
        yield from _conflicts([item.path for item in volume.secret.items], f"{path}.secret.items")
    elif volume.config_map is not None:
        yield from _source(volume.config_map, f"{path}.configMap")
        yield from _conflicts([item.path for item in volume.config_map.items], f"{path}.configMap.items")
    elif volume.projected is not None:
        yield from _projected_violations(volume.projected, f"{path}.projected", containers)


def _config(volume: ConfigVolume, path: str) -> Iterator[Violation]:
    """Checks the names, size and mode of the files that are written in the manifest."""
    files, here = volume.files, f"{path}.files"
    yield from mode_violations(volume.default_mode, f"{path}.defaultMode")
    if not files:
        yield Violation(here, "there are no files", "write `name: text` lines under it")
    size_bytes = sum(len(name.encode()) + len(text.encode()) for name, text in files.items())
    if size_bytes > FILES_BYTES_MAX or len(files) > FILES_MAX:
        what = f"{size_bytes} bytes in {len(files)} files are too many"
        remedy = f"use at most {FILES_BYTES_MAX} bytes in {FILES_MAX} files; put larger data in a config map"
        yield Violation(here, what, remedy)
    for name in sorted(files):
        if not is_key(name):
            what = f"{name[:80]!r} is not a valid file name"
            yield Violation(f"{here}.{name[:80]}", what, "use letters, digits, -, _ and .")


def _source(source: SecretVolume | ConfigMapVolume, path: str) -> Iterator[Violation]:
    """Checks the name, mode and items of a secret or config map that a volume uses."""
    is_secret = isinstance(source, SecretVolume)
    yield from source_name_violations(source.name, f"{path}.name", is_secret=is_secret)
    yield from mode_violations(source.default_mode, f"{path}.defaultMode")
    if len(source.items) > ITEMS_MAX:
        yield Violation(f"{path}.items", f"{len(source.items)} items are too many", f"use at most {ITEMS_MAX}")
        return
    for index, item in enumerate(source.items):
        here = f"{path}.items[{index}]"
        yield from key_violations(item.key, f"{here}.key", is_secret=is_secret)
        yield from _file(item.path, item.mode, here)


def _projected_violations(volume: ProjectedVolume, path: str, containers: Collection[str]) -> Iterator[Violation]:
    yield from mode_violations(volume.default_mode, f"{path}.defaultMode")
    sources: tuple[SecretVolume | ConfigMapVolume, ...] = (*volume.config_maps, *volume.secrets)
    if len(sources) > PROJECTED_SOURCES_MAX or len(volume.downward) > FILES_MAX:
        remedy = f"use at most {PROJECTED_SOURCES_MAX} config maps and secrets, and {FILES_MAX} downward files"
        yield Violation(path, "there are too many sources", remedy)
        return
    for index, config_map in enumerate(volume.config_maps):
        yield from _source(config_map, f"{path}.configMaps[{index}]")
    for index, secret in enumerate(volume.secrets):
        yield from _source(secret, f"{path}.secrets[{index}]")
    for index, file in enumerate(volume.downward):
        yield from _downward_file_violations(file, f"{path}.downward[{index}]", containers)
    paths = [item.path for source in sources for item in source.items]
    yield from _conflicts([*paths, *(file.path for file in volume.downward)], path)


def _downward_file_violations(file: DownwardFile, path: str, containers: Collection[str]) -> Iterator[Violation]:
    yield from _file(file.path, file.mode, path)
    if (file.field_ref is None) == (file.resource_field_ref is None):
        yield Violation(path, "exactly one source is required", "write fieldRef or resourceFieldRef")
    elif file.field_ref is not None:
        yield from field_violations(file.field_ref, f"{path}.fieldRef", in_file=True)
    elif file.resource_field_ref is not None:
        yield from resource_field_violations(file.resource_field_ref, f"{path}.resourceFieldRef")
        if (name := file.resource_field_ref.container_name) not in containers:
            what = f"the workload has no container {name[:80]!r}" if name else "a container is required"
            yield Violation(f"{path}.resourceFieldRef.containerName", what, "name one of the workload's containers")


def _file(file: str, mode: int, path: str) -> Iterator[Violation]:
    """Checks the path and mode of one file in a volume."""
    yield from mode_violations(mode, f"{path}.mode")
    parts = path_parts(file)
    # Names that begin with two dots hold the versions of the volume's files.
    problem = relative_path_problem(file) or ("begins with .." if parts and parts[0].startswith("..") else "")
    if problem or not parts:
        what = f"{file[:80]!r} {problem}" if problem else "a path is required"
        yield Violation(f"{path}.path", what, "write a path within the volume, such as conf.d/app.conf")


def _conflicts(paths: Sequence[str], path: str) -> Iterator[Violation]:
    """Yields a violation for each path that is both a file and a directory. A path that is listed twice is no conflict:
    the last entry wins, as in Kubernetes."""
    files = sorted({path_parts(text) for text in paths} - {()})
    for first, second in pairwise(files):
        if second[: len(first)] == first:
            yield Violation(path, f"{'/'.join(first)[:80]!r} is both a file and a directory", "rename one of the two")
