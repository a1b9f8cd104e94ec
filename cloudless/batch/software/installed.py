"""Pins packages to the versions that one of the user's Pythons has installed."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path
from typing import Any, Final

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from cloudless.errors import FailedPrecondition
from cloudless.host import extras

_TOP_LEVEL: Final = re.compile(r"^(\w+)(?:/|\s*$|(?:\.[\w-]+)?\.(?:py|so|pyd),)", re.MULTILINE)
_LINUX: Final = {"os_name": "posix", "platform_system": "Linux", "sys_platform": "linux"}
_BUILD: Final = re.compile(r"([\w-]+)==([^+]+)\+([\w.]+)")  # such as torch==2.5.1+cpu, which PyPI cannot have
_TORCH_WHEELS: Final = "https://download.pytorch.org/whl"
# It imports none of the modules, and nothing from the current directory.
_PROBE: Final = """\
import sys
sys.path[:] = filter(None, sys.path)
import importlib.util, json
specs = {name: importlib.util.find_spec(name) for name in sys.argv[1:]}
origins = {name: spec.origin or "" for name, spec in specs.items() if spec}
print(json.dumps(["%d.%d.%d" % sys.version_info[:3], sys.path, origins]))
"""


# It imports the modules, and prints the top-level names that they look for.
_SPY: Final = """\
import os, sys
sys.path[:] = filter(None, sys.path)
class Spy:
    def find_spec(name, path=None, target=None):
        os.write(found, name.partition(".")[0].encode() + b" ")
found = os.dup(1)
os.dup2(2, 1), sys.meta_path.insert(0, Spy)
for name in sys.argv[1:]:
    try:
        __import__(name)
    except BaseException:
        pass
os._exit(0)
"""


@dataclass(frozen=True)
class Installation:
    """Describes a Python, by default this one. `origins` has the file of each module that was asked for and found."""

    version: str = ".".join(map(str, sys.version_info[:3]))
    path: list[str] = field(default_factory=lambda: sys.path)
    origins: Mapping[str, str] = field(default_factory=dict)
    program: str = ""

    @classmethod
    def of_program(cls, python: str, modules: Collection[str]) -> Installation:
        """Asks an interpreter for its modules. Without such a program, it has none. Raises FailedPrecondition."""
        if (program := shutil.which(python) or shutil.which("python3")) is None:
            return cls(path=[])
        try:
            command = [program, "-c", _PROBE, *modules]
            said = subprocess.run(command, input=b"", capture_output=True, check=True, timeout=60).stdout
            version, path, origins = json.loads(said.strip().rpartition(b"\n")[2])
            return cls(version, path, origins, program)
        except (OSError, ValueError, TypeError, subprocess.SubprocessError):
            what = f"{program} does not tell which packages it has"
            remedy = "list the script's packages in a requirements.txt, or use -r none"
            raise FailedPrecondition(what, reason="BadInput", remedy=remedy) from None

    @property
    def series(self) -> str:
        return self.version.rpartition(".")[0]

    def looked_for_by(self, modules: Collection[str]) -> set[str]:
        """Imports those of the modules that are installed packages, and returns the names that they look for."""
        installed = [name for name in modules if "-packages" in self.origins.get(name, "")]
        with contextlib.suppress(OSError, subprocess.SubprocessError), tempfile.TemporaryDirectory() as scratch:
            command = [os.path.abspath(self.program), "-c", _SPY, *installed]
            done = subprocess.run(command, input=b"", capture_output=True, cwd=scratch, timeout=120)
            return set(done.stdout.decode().split())
        return set()

    def providers(self, modules: Collection[str]) -> dict[str, list[str]]:
        """Returns the installed distributions that have each of these top-level modules."""
        return {module: names for module, names in self.modules.items() if module in modules}

    def plugins(self, modules: Collection[str]) -> list[str]:
        """Returns the installed distributions with entry points that one of the modules may load unasked."""
        prefixes = tuple(f"{module}{end}" for module in modules for end in (".", "_", "11"))  # as in pytest11
        found = metadata.distributions(path=self.path) if modules else ()
        return [each.name for each in found if any(group.startswith(prefixes) for group in each.entry_points.groups)]

    def constraints(self) -> tuple[str, ...]:
        """Returns the installed versions that an index can have."""
        pins = {each.name: _pin(each.name, each) for each in reversed([*metadata.distributions(path=self.path)])}
        return tuple(sorted(pin for name, pin in pins.items() if name and "@" not in pin and "+" not in pin))

    @functools.cached_property
    def modules(self) -> dict[str, list[str]]:
        """Returns the distributions of each installed top-level module.

        `metadata.packages_distributions` has the same answer, but checks every installed file, which takes seconds."""
        found: dict[str, list[str]] = {}
        for distribution in metadata.distributions(path=self.path):
            listed = distribution.read_text("top_level.txt") or distribution.read_text("RECORD") or ""
            names = set(_TOP_LEVEL.findall(listed))
            if source := _editable_source(distribution):  # its RECORD may list only a .pth file
                installed = tuple(os.path.join(entry, "") for entry in self.path if entry.endswith("-packages"))
                inside = (module for module, origin in self.origins.items() if Path(origin).is_relative_to(source))
                names.update(module for module in inside if not self.origins[module].startswith(installed))
            for module in names if (name := distribution.name) else ():
                found.setdefault(module, []).append(name)
        return found

    def pinned(self, lines: Iterable[str], *, with_editable: bool) -> tuple[str, ...]:
        """Replaces each requirement that is installed by its version and those of its dependencies. Without
        `with_editable`, an editable package gives only its dependencies."""
        markers = _LINUX | {"python_version": self.series, "python_full_version": self.version}
        todo, seen, found = list(filter(None, lines)), set[tuple[str, str]](), dict[str, None]()
        for line in todo:
            try:
                requirement = Requirement(line)
            except InvalidRequirement:  # an option or a path
                found[line] = None
                continue
            name = canonicalize_name(requirement.name)
            if name in extras.DISTRIBUTIONS or (requirement.marker and not requirement.marker.evaluate(markers)):
                continue
            if (installed := next(iter(metadata.distributions(name=name, path=self.path)), None)) is None:
                found[line] = None
                continue
            for extra in (wanted for wanted in ("", *sorted(requirement.extras)) if (name, wanted) not in seen):
                seen.add((name, extra))
                if with_editable or not _editable_source(installed):
                    found[_pin(name, installed)] = None
                todo += _dependencies(installed, markers | {"extra": extra})
        builds = [build for build in map(_BUILD.fullmatch, found) if build and build[1].startswith("torch")]
        return *found, *(f"--find-links {_TORCH_WHEELS}/{build[3]}/{build[1]}/" for build in builds)


def without_builds(lines: Sequence[str]) -> tuple[tuple[str, ...], ...]:
    """Returns the fallbacks for pinned lines: the same versions as an index has them, if any names a special build."""
    public = tuple(_BUILD.sub(r"\1==\2", line) for line in lines if _TORCH_WHEELS not in line)
    return (public,) if any(map(_BUILD.fullmatch, lines)) else ()


def _origin(installed: metadata.Distribution) -> Any:
    return json.loads(installed.read_text("direct_url.json") or "{}")


def _editable_source(installed: metadata.Distribution) -> str:
    """Returns the directory of an editable package, or ""."""
    if not (origin := _origin(installed)).get("dir_info", {}).get("editable"):
        return ""
    return urllib.request.url2pathname(urllib.parse.urlsplit(origin["url"]).path)


def _pin(name: str, installed: metadata.Distribution) -> str:
    """Returns the requirement that pins an installed package."""
    origin = _origin(installed)
    fragment = f"#subdirectory={origin['subdirectory']}" if "subdirectory" in origin else ""
    if vcs := origin.get("vcs_info"):
        return f"{name} @ {vcs['vcs']}+{origin['url']}@{vcs['commit_id']}{fragment}"
    # conda records the directory in which a package was built, on another machine.
    if origin and (installed.read_text("INSTALLER") or "").strip() != "conda":
        return f"{name} @ {origin['url']}{fragment}"
    return f"{name}=={installed.version}"


def _dependencies(installed: metadata.Distribution, environment: Mapping[str, str]) -> Iterator[str]:
    """Yields the distribution's direct requirements that apply in the environment, without markers."""
    for line in installed.requires or ():
        with contextlib.suppress(InvalidRequirement):
            requirement = Requirement(line)
            if requirement.marker is None or requirement.marker.evaluate(dict(environment)):
                requirement.marker = None
                yield str(requirement)
