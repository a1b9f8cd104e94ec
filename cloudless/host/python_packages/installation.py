"""Runs uv to install requirements into a directory. It writes nothing beside the requirements."""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection, Sequence
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.utils import canonicalize_name

from cloudless.core.syntax import saved_text
from cloudless.errors import FailedPrecondition
from cloudless.host import caches, package_tools
from cloudless.host.python_packages import locks
from cloudless.host.python_packages.interpreter import Interpreter
from cloudless.host.python_packages.pip_settings import PipSettings

_ATTEMPTS_MAX: Final = 20
_MESSAGE_LINES_MAX: Final = 10
_LACKS_WHEEL: Final = re.compile(r"Wheels are required for `([\w.-]+)`|`([\w.-]+)[^`]*` can't be installed.*--no-b")
_NEEDS_WHEEL: Final = re.compile(
    r"Failed to build `([\w.-]+)==|only found wheels for `([\w.-]+)|([\w.]+)-\S+ has no wheel, and is not pure Python"
)
_HAS_SOURCE: Final = "Building source distributions is disabled"  # the requirement is a directory or a repository
_CREDENTIALS: Final = re.compile(r"(?<=://)[^/\s]*@")
_SCRIPT: Final = """#!/usr/bin/env python3
import sys
from {module} import {first}
if __name__ == "__main__":
    sys.exit({function}())
"""


def install(
    requirements: Path,
    target: Path,
    python: Interpreter,
    *,
    directory: Path | None = None,
    provided: Collection[str] = (),
    constraints: Sequence[str] = (),
    on_build: Callable[[str], None] | None = None,
    never_built: Collection[str] = (),
) -> bool:
    """Fills `target` from a requirements file, a script, a pyproject.toml, a uv.lock or a pylock.toml. Returns whether
    a package has come from a path on this machine.

    Relative paths start at `directory`, by default that of the file. The distributions in `provided` are left out,
    unless the file is a lock. A package of an index that has no wheel is built only if `on_build` is given, which gets
    its name. The packages in `never_built`, by their normalized names, need a wheel in any case. Whatever is built
    here must be pure Python. Raises FailedPrecondition (BuildFailed, ToolMissing).
    """
    target.mkdir()
    with tempfile.TemporaryDirectory(prefix="cloudless-uv-") as scratch:
        uv = _Uv(requirements.absolute(), (directory or requirements.parent).absolute(), Path(scratch), python)
        for _ in range(_ATTEMPTS_MAX):
            if not (message := uv.install(target.absolute(), provided, constraints, never_built)):
                break
            lacking = {first or second for first, second in _LACKS_WHEEL.findall(message)} - uv.built
            if _HAS_SOURCE in message and not uv.builds_any:
                uv.builds_any = True
            elif lacking and on_build is not None and lacking.isdisjoint(never_built):
                uv.built |= lacking
                on_build(", ".join(sorted(lacking)))
            else:
                break
    if message := message or _compiled_here(target):
        lines = _CREDENTIALS.sub("", message).strip().splitlines()
        if len(lines) > _MESSAGE_LINES_MAX:  # the output of a build has its cause at the end
            lines[3 : 4 - _MESSAGE_LINES_MAX] = ["..."]
        if uv.built:
            lines.insert(0, f"there is no wheel of {', '.join(sorted(uv.built))}, and only pure Python is built here")
        raise FailedPrecondition(
            "\n  ".join([f"cannot install the packages for {python}:", *filter(None, lines)]),
            reason="BuildFailed",
            remedy="check the requirements; each that is not pure Python needs a wheel for that platform",
        )
    is_local = any(b"file:" in origin.read_bytes() for origin in target.glob("*.dist-info/direct_url.json"))
    _make_portable(target)
    return is_local


def needing_wheels(failure: FailedPrecondition) -> set[str]:
    """Returns the normalized names of the index's packages that `install` could neither find as a wheel nor build."""
    return {canonicalize_name("".join(groups)) for groups in _NEEDS_WHEEL.findall(failure.message)}


class _Refused(Exception):
    """Carries uv's message."""


class _Uv:
    """Runs uv for one requirements file. `built` has the packages that may be built from source. With `builds_any`, all
    may."""

    def __init__(self, requirements: Path, directory: Path, scratch: Path, python: Interpreter) -> None:
        """Finds uv, and derives its environment and options from pip's settings and the requirements."""
        self._requirements, self._directory, self._scratch, self._python = requirements, directory, scratch, python
        self._program, settings = package_tools.uv(), PipSettings()
        content = saved_text.decode(requirements.read_bytes(), "replace")
        has_own_index = re.search(r"(?m)^\W*(?<=-)(i\b|index-url)", content) is not None
        self._environment = settings.environment(directory, has_own_index=has_own_index)
        # A compiler here would build for the wrong platform, and take minutes to do so.
        self._environment |= {"CC": "false", "CXX": "false", "CARGO": "false", "PYTHONDONTWRITEBYTECODE": "1"}
        self._environment.setdefault("UV_CACHE_DIR", str(caches.cache_directory("uv")))
        self._options = ["--no-index"] if settings.is_on("no-index") else []
        if requirements.name not in ("pyproject.toml", "uv.lock"):  # it means what it means to pip
            self._options.append("--no-config")
            self._environment.setdefault("UV_INDEX_STRATEGY", "unsafe-best-match")
        self.built: set[str] = set()
        self.builds_any = re.search(r"(?m)^\s*(-e|--editable)\b", content) is not None

    def install(
        self, target: Path, provided: Collection[str], constraints: Sequence[str], never_built: Collection[str]
    ) -> str:
        """Runs one attempt to install the requirements into `target`. Returns why it failed, or an empty string."""
        python, listed = self._python, self._requirements
        (excludes := self._scratch / "excludes.txt").write_text("\n".join(provided))
        options = [f"--python-version={python.version}", *(f"--no-binary={name}" for name in sorted(self.built))]
        if self.builds_any:
            options += ["--no-cache", *(f"--only-binary={name}" for name in sorted(never_built))]
        else:
            options.append("--only-binary=:all:")
        resolving = [f"--excludes={excludes}"] if provided else []
        if constraints:
            (pins := self._scratch / "constraints.txt").write_text("\n".join(constraints), encoding="utf-8")
            resolving.append(f"--constraints={pins}")
        try:
            if (lock := self._lock([*options, *resolving])) is not None:
                listed, resolving = self._scratch / "pylock.toml", []
                listed.write_text(locks.selected(lock, self._directory, python), encoding="utf-8")
            options += [f"--python-platform={python.uv_platform() or 'linux'}", "--link-mode=copy", "--no-editable"]
            self._run(["pip", "install", f"--requirements={listed}", f"--target={target}", *options, *resolving])
        except (_Refused, ValueError) as error:
            return str(error)
        return ""

    def _lock(self, options: Sequence[str]) -> str | None:
        """Returns the requirements as the text of a pylock.toml, or None if uv can select the files itself."""
        listed = self._requirements
        if listed.name == "uv.lock":
            return self._run(["export", "--frozen", "--format=pylock.toml", "--no-default-groups", "--no-emit-project"])
        if listed.suffix == ".toml" and listed.name != "pyproject.toml":
            return listed.read_text(encoding="utf-8-sig")
        if not self._python.uv_platform():
            return self._run(["pip", "compile", str(listed), "--universal", "--format=pylock.toml", *options])
        return None

    def _run(self, arguments: Sequence[str]) -> str:
        """Runs uv and returns its stdout, or raises `_Refused` with its error message."""
        environment = self._environment.copy()
        if self.builds_any or not self.built:
            # setuptools would leave its files in a local project. All builds share these paths, so none is cached.
            text = f"[egg_info]\negg_base = {self._scratch}\n[build]\nbuild_base = {self._scratch / 'build'}\n"
            (settings := self._scratch / "setup.cfg").write_text(text, encoding="utf-8")
            environment["DIST_EXTRA_CONFIG"] = str(settings)
        command = [self._program, *arguments, *self._options, "--system-certs", "--no-python-downloads"]
        command += ["--color=never", f"--python={sys.executable}"]
        done = subprocess.run(command, cwd=self._directory, env=environment, input=b"", capture_output=True)
        if done.returncode:
            said = done.stderr.decode(errors="replace")
            raise _Refused(said[max(said.find("error:"), 0) :] or f"uv exited with status {done.returncode}")
        return done.stdout.decode()


def _compiled_here(target: Path) -> str:
    """Returns a message if uv has built a wheel that fits only this machine."""
    for built in target.glob("*.dist-info/uv_build.json"):
        if not re.search(rb"(?m)^Tag: .*-none-any\s*$", built.with_name("WHEEL").read_bytes()):
            return f"{built.parent.stem} has no wheel, and is not pure Python"
    return ""


def _make_portable(target: Path) -> None:
    """Removes the paths, times and launchers of this machine, so that equal packages give equal files."""
    (target / ".lock").unlink(missing_ok=True)
    for script in filter(Path.is_file, target.glob("bin/*")):
        head, _, rest = script.read_bytes().partition(b"\n")
        if head == b"#!/bin/sh" and rest.startswith(b"'''exec' "):  # for a path that is too long for one line
            head, rest = b"#!python", rest.split(b"\n", 2)[2]
        if head.startswith(b"#!") and b"python" in head:
            script.write_bytes(b"#!/usr/bin/env python3\n" + rest)
    for record in target.glob("*.dist-info/RECORD"):
        local = ("direct_url.json", "uv_cache.json", "uv_build.json")
        for name in local:
            record.with_name(name).unlink(missing_ok=True)
        dropped = re.compile(rf"(\.\./|bin/).*|.*/({'|'.join(local)}),.*".encode())
        lines = record.read_bytes().splitlines()
        record.write_bytes(b"".join(line + b"\n" for line in lines if not dropped.fullmatch(line)))
        for entry in metadata.PathDistribution(record.parent).entry_points:
            if entry.group.endswith("_scripts") and (launcher := target / f"bin/{entry.name}.exe").exists():
                launcher.unlink()
                launcher.with_name(entry.name).write_bytes(console_script(module=entry.module, function=entry.attr))


def console_script(*, module: str, function: str) -> bytes:
    """Returns the program for an entry point."""
    return _SCRIPT.format(module=module, first=function.partition(".")[0], function=function).encode()
