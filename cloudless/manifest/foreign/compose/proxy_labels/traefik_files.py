"""Reads the configuration of a project's own Traefik as flat settings, with keys in lower case as in its labels."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.manifest.foreign.compose.container import command_line, from_files
from cloudless.manifest.foreign.compose.origins import At, scope_of
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.proxy_labels.proxies import Proxy, files_of
from cloudless.manifest.foreign.compose.proxy_labels.routers import Settings
from cloudless.manifest.foreign.compose.storage.configs import RECORDED_BYTES_MAX
from cloudless.manifest.foreign.compose.storage.mounts import clean
from cloudless.manifest.foreign.compose.values import as_list, at_of, native, pairs
from cloudless.manifest.foreign.reading import Reader, Translation
from cloudless.yamlfile import loader

_SUFFIXES: Final = (".toml", ".yaml", ".yml")
_SEARCHED: Final = [
    f"{directory}/traefik{end}" for directory in ("/etc/traefik", "/root/.config", "") for end in _SUFFIXES
]
_ENV_CALL: Final = re.compile(r'\{\{ *env +["`](\w+)["`] *\}\}')


def static_settings(project: Project, proxy: Proxy) -> Settings:
    """Returns Traefik's static settings. As in Traefik, only the first of a file, the flags and the variables
    counts."""
    words = [part for key in ("entrypoint", "command") for part in command_line(proxy.source, key) or ()]
    if words and not words[0].text.startswith("-") and not words[0].text.endswith("traefik"):
        what = "a script starts Traefik, so its settings are not known"
        project.translation.report(at_of(words[0]), "", what, "list only Traefik's flags, under command")
    flags: Settings = {}
    for index, argument in enumerate(words):
        if argument.text.startswith("-"):
            key, equals, value = argument.text.lstrip("-").partition("=")
            following = [word.text for word in words[index + 1 : index + 2] if not word.text.startswith("-")]
            value, key = value if equals else [*following, "true"][0], key.lower()
            is_repeated = key in flags and key.endswith(".middlewares")
            flags[key] = f"{flags[key][0]},{value}" if is_repeated else value, at_of(argument)
    if "configfile" in flags:
        return _required(project, proxy, *flags["configfile"])
    for target in _SEARCHED:
        if (found := _mounted(project, proxy, target)) is not None:
            return found
    return flags or _variables(project, proxy)


def dynamic_settings(project: Project, proxy: Proxy, static: Settings) -> Settings:
    """Returns the settings of Traefik's file provider."""
    quiet = Translation("")  # its variables may only be for certificates, and their file absent
    variables = environment(replace(project, translation=quiet), Reader(quiet, proxy.source.node, ""))
    if "providers.file.directory" in static:
        return _mounted(project, proxy, static["providers.file.directory"][0], variables) or {}
    file = static.get("providers.file.filename")
    return _required(project, proxy, *file, variables) if file else {}


def environment(project: Project, source: Reader) -> Settings:
    """Returns a service's variables from `env_file` and `environment`, each with its position."""
    found = from_files(source, "env_file", project)
    for name, value, at in pairs(source, "environment"):
        found[name] = (scope_of(at).variables.get(name) if value is None else value) or "", at
    return found


def _variables(project: Project, proxy: Proxy) -> Settings:
    """Returns the proxy's `TRAEFIK_*` variables as settings with dotted lower-case keys."""
    found = environment(project, proxy.source)
    ours = {name.removeprefix("TRAEFIK_"): entry for name, entry in found.items() if name.startswith("TRAEFIK_")}
    return {name.lower().replace("_", "."): entry for name, entry in ours.items()}


def _required(project: Project, proxy: Proxy, target: str, at: At, variables: Settings | None = None) -> Settings:
    """Returns the settings in a file that must be mounted, and reports a problem if it is not."""
    if (found := _mounted(project, proxy, target, variables)) is None:
        what = f"no YAML or TOML file is mounted at {target[:200]}"
        project.translation.report(at, "", what, "mount it, or remove this setting")
    return found or {}


def _mounted(project: Project, proxy: Proxy, target: str, variables: Settings | None = None) -> Settings | None:
    """Returns the settings in a file or directory of the container, or None without a file. `variables` fill
    templates."""
    wanted = PurePosixPath(clean(f"/{target}"))
    above = sorted(point for point in proxy.mounts if wanted.is_relative_to(point))[-1:]
    below = [point for point in proxy.mounts if wanted in PurePosixPath(point).parents]
    files: dict[str, tuple[Path, At]] = {}
    for mount in (proxy.mounts[point] for point in above + below):
        if (found := files_of(project, mount, str(wanted) if mount.target in above else mount.target)) is None:
            what = "Traefik's configuration may protect routes, and cannot be read from this mount"
            remedy = "copy it into the project and mount it by a relative path; if there is none, remove the mount"
            project.translation.report(mount.at, "", what, remedy)
            return {}
        files |= {name: (path, mount.at) for name, path in found.items() if name.lower().endswith(_SUFFIXES)}
    read = [_read(project, name, *file, variables or {}) for name, file in files.items()]
    return dict(pair for settings in read for pair in settings.items()) if files else None


def _read(project: Project, name: str, path: Path, at: At, variables: Settings) -> Settings:
    """Parses a Traefik YAML or TOML file into flat settings, or reports why it cannot."""

    def value_of(call: re.Match[str]) -> str:
        """Returns the value for a template's `env` call, or the call unchanged if the value is empty."""
        value = variables.get(call[1], ("",))[0]
        project.translation.count(at, value)
        return value or call[0]  # an empty one could drop a restriction

    data = project.read(path, at) or b""
    if len(data) <= RECORDED_BYTES_MAX:
        project.files[path] = data
    try:
        text = _ENV_CALL.sub(value_of, data.decode("utf-8-sig"))
        project.translation.count(at, text)
        is_toml = name.lower().endswith(".toml")
        roots, problems = ([native(tomllib.loads(text), at)], []) if is_toml else loader.load(text, name)
        if problems:
            raise ValueError(f"see line {problems[0].line}")
        return {key: (value, at) for root in roots for key, value in _flat(project, root, "", at)}
    except (ValueError, RecursionError) as error:
        what = f"{project.shown(path)} cannot be parsed: {str(error)[:200]}"
        project.translation.report(at, "", what, "write plain YAML or TOML, without templates")
        return {}


def _flat(project: Project, node: loader.Node, key: str, at: At) -> Iterator[tuple[str, str]]:
    """Yields the dotted lower-case key and the text of each leaf of a tree."""
    project.translation.count(at, key, values=1)
    if not isinstance(node, loader.Mapping):
        yield key, ",".join(item.text for item in as_list(node) if isinstance(item, loader.Scalar))
    elif not node.items:
        yield key, "true"
    else:
        for name, child in node.items.items():
            yield from _flat(project, child, f"{key}.{name.lower()}".removeprefix("."), at)
